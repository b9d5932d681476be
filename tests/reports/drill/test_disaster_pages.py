"""What the screens and pages say about disasters that were recorded on a real TiKV."""

import contextlib
import html
import io
import json
import re
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from quorumquake.checkers.incidents.coincidences import fault_sentence
from quorumquake.checkers.incidents.node_names import node_names
from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.explore.rounds.deep_run import summarise_run
from quorumquake.harness.explore.rounds.summary import summarise_search
from quorumquake.harness.explore.rounds.tally import Recipe, RoundsTally
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import AcceptedAnomaly, Results
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.explore.rounds_views import rounds_document
from quorumquake.reports.story.names import stored_key_name
from quorumquake.reports.timeline.scene import Scene
from quorumquake.reports.words.verdicts import headline
from tests.checkers.drill.recorded_runs import Recorded
from tests.support.searches import rounds_page
from tests.support.suites import annotate_github, runs_details, runs_junit, runs_screen

LOSS = "26 acknowledged transfers worth 1,415 lost, which TiKV permits after this disaster"
LOSSY = Results(
    stage="judged",
    valid=True,
    exit_code=0,
    verdicts=[Verdict("audit", True, details={"lost": 26, "lost_money": 1415}), Verdict("disaster", True)],
)


def printed(*words):
    with contextlib.redirect_stdout(io.StringIO()) as out:
        code = invoke(list(map(str, words)))
    return code, " ".join(out.getvalue().split())


def words_of(page):
    return " ".join(html.unescape(re.sub(r"(?s)<(style|script|svg)\b.*?</\1>|<[^>]+>", " ", page)).split())


def reported(name, base):
    run = Recorded(name, base)
    run.check()
    for folder in (run.folder, base):
        printed("report", folder)
    run.page, run.index = ((path).read_text() for path in (run.folder / "report.html", base / "index.html"))
    return run


@pytest.fixture(scope="module")
def flashback(tmp_path_factory):
    return reported("flashback", tmp_path_factory.mktemp("runs"))


@pytest.fixture(scope="module")
def early_sync(tmp_path_factory):
    return reported("early-sync", tmp_path_factory.mktemp("runs"))


@pytest.mark.long
def test_every_screen_and_page_of_a_valid_run_names_its_permitted_loss(flashback):
    for options in ((), ("--details",)):
        code, screen = printed("check", flashback.folder, *options)
        assert (code, f"{LOSS} (exit code 0)" in screen) == (ExitCode.VALID, True)
    assert json.loads(printed("check", flashback.folder, "--format", "json")[1])["permitted_loss"] == LOSS
    assert printed("list", "runs", "--out", flashback.folder.parent)[1].endswith(f"valid; {LOSS}")
    assert LOSS in re.findall("<h1>(.*)</h1>", flashback.page)[0]
    assert 'href="#drill"' in flashback.page
    assert "<h1>Valid: 1 run; 1 run lost transfers, which TiKV permits</h1>" in flashback.index
    assert LOSS in flashback.index.partition("<tbody>")[2]


def test_the_outputs_on_many_runs_name_a_permitted_loss(tmp_path, monkeypatch):
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "summary.md"))
    outcomes = {"seed 1": RunOutcome(ExitCode.VALID, "", headline(LOSSY), "", assumed=[LOSS], permitted_loss=LOSS)}
    annotate_github(outcomes)
    assert LOSS in runs_junit(outcomes).decode()
    screens = runs_screen(outcomes, "payments"), runs_details(outcomes)
    for text in (*screens, (tmp_path / "summary.md").read_text().replace("\\", "")):
        assert "1 run lost transfers" in text.splitlines()[0]
        assert LOSS in " ".join(text.split())


def test_a_search_names_the_permitted_loss_of_a_round(tmp_path):
    history = History.from_ops([Op(0, 0, 0, INVOKE, "read", None), Op(1, 1, 0, OK, "read", 1)])
    finished = SimpleNamespace(results=LOSSY, history=history, code=ExitCode.VALID)
    tally = RoundsTally(1, None, {})
    tally.rounds.append(summarise_run(SimpleNamespace(number=1, recipe=Recipe("payments", 1, sort="guided")), finished))
    summary = summarise_search(tmp_path, tally, ExitCode.VALID)
    assert "1 run lost transfers, which TiKV permits" in rounds_document(summary).headline
    assert f"valid; {LOSS}" in rounds_page(summary)


def test_only_a_loss_that_breaks_no_promise_is_called_permitted():
    audit, _ = LOSSY.verdicts
    assert LOSS in headline(replace(LOSSY, valid="unknown"))
    accepted = AcceptedAnomaly("lost-in-sync", "", "a bug", "", count=1, anomalies=[Anomaly("lost-in-sync", [], "")])
    for changes in (
        {"verdicts": [audit, Verdict("disaster", False, counts={"lost-in-sync": 1})]},
        {"verdicts": [audit, Verdict("disaster", "unknown")]},
        {"verdicts": [audit]},
        {"known": [accepted]},
    ):
        assert replace(LOSSY, **changes).permitted_loss() == ""


def test_a_torn_transfer_counts_although_it_was_not_acknowledged():
    drill = Verdict("drill", True, details={"table": {"rows": [{"aftermath": {"torn": {"count": 2}}}]}})
    assert "; 2 transfers torn, which TiKV" in headline(replace(LOSSY, verdicts=[drill, Verdict("disaster", True)]))


@pytest.mark.long
def test_the_two_figures_for_the_outage_of_writes_are_reconciled(early_sync):
    sentence = "Writes were already down for 8.02 s before the disaster, and for 47.5 s in all."
    for text in (words_of(early_sync.page), printed("check", early_sync.folder)[1]):
        assert sentence in text


@pytest.mark.long
def test_lost_servers_keep_their_number_and_their_names(early_sync):
    for page in (early_sync.page, early_sync.index):
        assert "3 x pingcap/pd:v8.5.8 and 4 x pingcap/tikv:v8.5.8" in page
    folder = RunFolder(early_sync.folder)
    names = node_names(json.loads(folder.spec.read_text())["description"], early_sync.history())
    assert names == {node.host_port: node.name for node in ClusterLayout.of("run", read_spec(folder).docker).nodes}


@pytest.mark.long
def test_the_faults_of_a_disaster_are_stated_as_they_were(early_sync):
    assert "faults: first-site-lost" in early_sync.index
    page = words_of(early_sync.page)
    assert "Our faults 4 nodes were lost at 77.6 s." in page
    assert "Some links to the side with pd3, kv3 and kv4 were cut from 39.4 s" in page
    assert "pd3, kv3 and kv4 were cut off" not in page


def test_a_cut_between_the_stores_says_so():
    fault = InjectedFault("site-link", 0, 10**9, True, True, ["kv3", "kv4"], {"what": "stores"}, {}, True)
    assert fault_sentence(fault) == "kv3 and kv4 were cut off from the other stores from 0.0 s to 1.0 s."


@pytest.mark.long
def test_the_models_say_that_they_ignore_the_lost_transfers(early_sync, flashback):
    promise = words_of(early_sync.page.partition('id="promise"')[2].partition("<table")[0])
    assert "They ignore its cost: 75 acknowledged transfers worth 3,487 lost" in promise
    assert "strict-serializable, apart from the lost transfers" in printed("check", flashback.folder)[1]


@pytest.mark.long
def test_the_timeline_names_the_incident_of_a_loss(early_sync):
    (incident,) = Scene(early_sync.history(), early_sync.results, None).describe_incidents({})
    assert incident["kind"] == "loss in the state sync"


@pytest.mark.long
def test_a_known_bug_without_an_upstream_report_links_to_ours(early_sync):
    assert '(<a href="#bug-early-sync">our report</a>)' in early_sync.page
    assert "## What happens" in early_sync.page.partition('id="bug-early-sync"')[2].partition("</details>")[0]
    assert "docs/findings.md" not in words_of(early_sync.page)


def test_the_id_of_a_payment_is_no_account():
    assert stored_key_name(b"qq/payments/0a57/00001154") == "account 1154"
    assert stored_key_name(b"qq/payments/0a57/00001154/409") == "the entry of T409 at account 1154"
