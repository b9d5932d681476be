"""What a search in Docker does with broken rules, without servers."""

import pytest
from msgspec.structs import replace

from quorumquake.harness.campaigns.tally import read_tally, write_tally
from quorumquake.harness.cli.search_folders import drafted_entries, open_anomalies, write_search_report
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.explore.rounds.catalogue import SORTS, sort_of
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.deep_run import summarise_run
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.groups import deserves_folder
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.summary import code_of_search, summarise_search
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.shipped import shipped_findings
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.run import Finished
from tests.support.broken_rules import FORGOTTEN, broken, rules_with
from tests.support.rounds import plan_round
from tests.support.scripted_worker import Scripted
from tests.support.searches import rounds_suite, rounds_text

PARENT = Recipe("scans", 7, ("raft",), {"commit": "async"}, sort="guided")
KNOWN = replace(FORGOTTEN, recognised=shipped_findings()["forgotten-lock"].match([]))
OF_BANK = Round(
    0, Recipe("bank", 1, sort="guided"), ExitCode.UNKNOWN, testing_s=90
)  # so that no round of the bank is due


@pytest.fixture
def no_engine(monkeypatch):
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    with without_engine(lambda _: None):
        yield


def valid_round(number, *found):
    history = History.from_ops(Op(at, 0, 0, type_, "read", None) for at, type_ in enumerate((INVOKE, OK)))
    results = Results(valid=True, exit_code=0, rules=rules_with(*found))
    finished = Finished(None, results, history, ExitCode.VALID, "", False)
    return replace(summarise_run(RoundOrder(number, Recipe("bank", 1, sort="guided"), 90, {}), finished), recipe=PARENT)


def search_after(*found, workload=None, given=None, nemeses=None):
    """Return a search that has drawn a round of each sort, of which one has ended."""
    tally = RoundsTally(1, workload, given or {}, 1, [valid_round(1, *found)], nemeses or usual_nemeses())
    return replace(tally, sorts_drawn={sort.name: 1 for sort in SORTS if not sort.is_urgent})


def drawn(tally, rounds):
    return [draw_next(tally, [OF_BANK]) for _ in range(rounds)]


def test_each_rule_and_cause_is_a_finding_that_fails_nothing(tmp_path):
    tally = search_after(KNOWN, broken("safe-ts"))
    tally.rounds.append(valid_round(2, KNOWN))
    summary = summarise_search(tmp_path, tally, code_of_search(tally))
    assert (summary.exit_code, summary.messages, summary.rule_checks) == (0, 10_000, 2_468)
    assert [(finding.listed().status, finding.rounds) for finding in summary.findings] == [
        ("known", [1, 2]),
        ("new", [1]),
    ]
    assert [case.get("name") for case in rounds_suite(summary).iter("testcase")] == ["explore"]
    assert deserves_folder(tally.rounds[0], [])
    write_tally(tmp_path, tally)
    assert "broken rule safe-ts (forgotten-lock)" in write_search_report(tmp_path).read_text()
    assert drafted_entries(open_anomalies(tmp_path, tmp_path)).count("[[known]]") == 2


@pytest.mark.usefixtures("no_engine")
def test_a_new_rule_gets_three_variants_also_across_a_resume(tmp_path):
    tally = search_after(broken("safe-ts"))
    variants = drawn(tally, 1)
    write_tally(tmp_path, tally)
    tally = read_tally(tmp_path, RoundsTally)
    variants += drawn(tally, 2)
    for recipe in variants:
        spec = plan_round(RoundOrder(2, recipe, 90, {"client": "client-go"}), str(tmp_path)).spec
        assert (spec.seed, spec.commit, spec.read_from, "raft" in spec.nemesis) == (7, "async", "safe-ts", True)
    assert drawn(tally, 9) == drawn(search_after(KNOWN), 9) == drawn(search_after(), 9)


def test_the_variant_of_a_focused_round_is_focused_and_says_why_it_was_drawn(tmp_path, capsys):
    tally = search_after(broken("safe-ts"), workload="register")
    tally.rounds[0].recipe = Recipe("register", 7, ("raft",), theme="raft-kill", sort="focused")
    write_tally(tmp_path, tally)
    order = Rounds(tmp_path, read_tally(tmp_path, RoundsTally), 90, ()).draw(Scripted(None)).args[0]
    assert (order.recipe.sort, order.recipe.theme, order.recipe.seed) == ("focused", "raft-kill", 7)
    said = capsys.readouterr().err
    assert "(only raft-kill)" in said
    assert "broken rule safe-ts" in said


def test_a_rule_gets_only_its_first_variant_before_each_sort_has_had_a_round():
    tally = replace(search_after(broken()), sorts_drawn={"bank": 1, "table": 1, "guided": 1})
    assert [bool(recipe.purpose) for recipe in drawn(tally, 6)] == [True, False, False, False, True, True]


def test_variants_keep_what_the_user_has_fixed():
    tally = search_after(broken(), workload="scans", given={"read-from": "stale"}, nemeses=("raft",))
    assert [replace(recipe, purpose="") for recipe in drawn(tally, 3)] == [PARENT] * 3


def test_a_variant_with_the_bank_does_not_inherit_the_longest_tick():
    tally = search_after(broken("one-lock"))
    tally.rounds[0].recipe = Recipe("scans", 7, ("raft",), {"tick-ms": 1000}, sort="guided")
    ticks = {recipe.workload: recipe.options["tick-ms"] for recipe in drawn(tally, 3)}
    assert ticks == {"bank": 400, "append": 1000}


def test_many_broken_rules_leave_half_of_the_rounds_to_the_search():
    tally = search_after(*(broken(f"rule{number}") for number in range(9)))
    assert sum(recipe.seed == PARENT.seed for recipe in drawn(tally, 19)) == 10


@pytest.mark.parametrize(("again", "words", "variants"), [([broken()], "may be its harm", 1), ([], "no harm", 3)])
def test_an_anomaly_counts_as_harm_only_beside_the_broken_rule(tmp_path, again, words, variants):
    tally = search_after(broken())
    findings = [Finding("stale-read", "", "old"), *valid_round(2, *again).findings]
    tally.rounds.append(Round(2, drawn(tally, 1)[0], ExitCode.ANOMALY, findings))
    drawn(tally, 5)
    assert len(tally.follow_ups["one-vote"]) == variants
    assert words in " ".join(rounds_text(summarise_search(tmp_path, tally, ExitCode.ANOMALY), details=True).split())


@pytest.mark.usefixtures("no_engine")
@pytest.mark.parametrize(
    ("nemesis", "asks", "expected"),
    [("raft", False, "fail"), ("kill", False, None), ("kill", True, "fail"), ("outage", True, None)],
)
def test_only_rounds_that_record_get_the_options(nemesis, asks, expected):
    given = {"client": "client-go", "broken-rules": "fail", "record-messages": asks}
    recipe = Recipe("bank", 1, (nemesis,), sort="outage" if nemesis == "outage" else "guided")
    spec = sort_of(recipe).spec(RoundOrder(1, recipe, 90, given))
    assert (spec.broken_rules, spec.record_messages) == (expected, asks and bool(expected))


def test_the_options_do_not_narrow_the_search_and_fail_needs_a_check():
    tally = search_after(given={"broken-rules": "fail", "record-messages": True, "no-keep-data": True})
    assert drawn(tally, 12) == drawn(search_after(), 12)
    assert code_of_search(tally) == ExitCode.VALID
    tally.rounds[0].rule_checks = 0
    assert code_of_search(tally) == ExitCode.UNKNOWN
