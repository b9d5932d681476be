"""The index has gates, drills and searches with their own verdicts, and is never better than the worst of them."""

import re

import msgspec
import pytest

from quorumquake.harness.campaigns.tally import write_tally
from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.reports.gate.result import GATES, SUFFIX, GateEntry, GateResult
from tests.reports import made
from tests.reports.drill import made as made_drills

VALID = Results(stage="judged", valid=True, exit_code=0)
HOSTILE = "<img src=x>"


def stored_run(base, results=VALID, workload="bank", **spec):
    folder = RunFolder.create(base, workload, "seed1")
    folder.write_json(folder.spec, made.spec(**spec))
    folder.write_json(folder.results, results)
    folder.report.touch()
    return folder.path


def store_gate(base, gate):
    (base / GATES).mkdir(exist_ok=True)
    (base / GATES / f"20270105T120000Z{SUFFIX}").write_bytes(msgspec.json.encode(gate))


def index_of(folder):
    """Return the colour, the headline, the verdicts of the rows, and the page."""
    assert invoke(["report", str(folder)]) == 0
    page = (folder / "index.html").read_text()
    assert HOSTILE not in page
    tone, title = re.findall(r'(?s)<main class="(\w+)">.*<h1>(.*)</h1>', page)[0]
    return tone, title, re.findall(r'data-verdict="([\w ]+)"', page), page


def test_a_broken_limit_of_a_gate_turns_the_index_red(tmp_path):
    slow, _ = stored_run(tmp_path), stored_run(tmp_path)
    entry = GateEntry(HOSTILE, "broken limit", "A limit was broken", "p99 was 3 s", str(slow.relative_to(tmp_path)))
    store_gate(tmp_path, GateResult("gate.toml", 1, HOSTILE, limits=["p99 < 1s"], entries=[entry]))
    tone, title, verdicts, page = index_of(tmp_path)
    assert (tone, title) == ("invalid", "Not valid: 1 gate with a broken limit; 1 of 2 runs valid")
    assert verdicts == ["broken limit", "broken limit", "valid"]
    assert "P99 was 3 s." in page
    assert index_of(slow.parent)[:2] == ("invalid", "Not valid: a limit was broken in 1 of 2 runs")


def test_the_index_counts_the_runs_of_a_gate_once(tmp_path):
    stored_run(tmp_path), stored_run(tmp_path)
    store_gate(tmp_path, GateResult("gate.toml", 0, "2 runs: 2 valid"))
    _, _, verdicts, page = index_of(tmp_path)
    assert verdicts == ["valid"] * 3
    assert re.findall(r"valid.*<dd>(\d+)", page) == ["2"]


@pytest.mark.long
def test_the_index_that_a_red_gate_names_is_red(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    runs = 'workloads = ["bank"]\nnemesis = ["none"]\nseeds = "1"\nlimits = ["p99 < 1ms"]'
    (tmp_path / "gate.toml").write_text(f'{runs}\n[options]\ncluster = "sim"\ntime-limit = "3s"')
    assert invoke(["gate", "gate.toml"]) == ExitCode.ANOMALY
    tone, _, verdicts, page = index_of(tmp_path / "runs")
    assert (tone, verdicts) == ("invalid", ["broken limit", "broken limit"])
    assert "p99 &lt; 1ms" in page


def test_a_gate_that_is_unfinished_or_damaged_is_not_valid(tmp_path):
    store_gate(tmp_path, GateResult("gate.toml", 3, "The gate has not ended"))
    assert index_of(tmp_path)[::2] == ("unknown", ["unknown"])
    stored_run(tmp_path)
    store_gate(tmp_path, [])
    assert index_of(tmp_path)[::2] == ("unknown", ["damaged", "valid"])


@pytest.mark.long
def test_a_drill_is_linked_with_its_own_verdict_and_its_failures(tmp_path):
    drill = tmp_path / "drill" / "one"
    stored_run(drill, nemesis=[], drill=["store-dies"])
    result = made_drills.result([made_drills.table(made_drills.row())], ExitCode.ANOMALY, headline=HOSTILE)
    (drill / "drill.json").write_bytes(msgspec.json.encode(result))
    (drill / "report.html").touch()
    tone, title, verdicts, page = index_of(tmp_path)
    assert (tone, title) == ("invalid", "Not valid: 1 drill with a broken limit; 1 of 1 run valid")
    assert verdicts == ["broken limit", "valid"]
    assert 'href="drill/one/report.html"' in page
    assert page.count("faults: store-dies") == 2


@pytest.mark.long
def test_a_search_is_linked_although_it_has_kept_no_run(tmp_path):
    search = tmp_path / "explore" / "20270105T120000Z-seed1"
    search.mkdir(parents=True)
    ended = Round(1, Recipe("bank", 1, sort="guided"), ExitCode.ANOMALY, [Finding("lost-update", "", "It was lost.")])
    write_tally(search, RoundsTally(1, None, {}, rounds=[ended]))
    assert invoke(["report", str(search)]) == 0
    tone, _, verdicts, page = index_of(tmp_path)
    assert (tone, verdicts) == ("invalid", ["anomaly"])
    assert f'href="explore/{search.name}/report.html"' in page


@pytest.mark.long
def test_a_round_that_its_search_forgives_does_not_spoil_the_index(tmp_path):
    search = tmp_path / "explore" / "20270105T120000Z-seed1"
    stored_run(search, Results(stage="judged"))
    write_tally(
        search, RoundsTally(1, None, {}, rounds=[Round(1, Recipe("bank", 1, sort="guided"), ExitCode.VALID, [])])
    )
    assert index_of(tmp_path)[:2] == ("valid", "Valid: 1 search; 1 more run unknown and forgiven")


@pytest.mark.parametrize("lesser", ["server-crash", "stalled-region"])
def test_lost_data_comes_before_a_crash_or_a_stall(tmp_path, lesser):
    for workload, name in (("append", lesser), ("bank", "lost-update")):
        verdict = Verdict("any", False, [Anomaly(name, [], "It happened.")])
        stored_run(tmp_path, Results(1, "judged", False, 1, verdicts=[verdict]), workload)
    assert re.findall(r'href="(\w+)/', index_of(tmp_path)[3].partition("<tbody>")[2]) == ["bank", "append"]


def test_the_faults_of_a_scenario_are_named(tmp_path):
    stored_run(tmp_path, nemesis=[], faults=[{"kind": "kill"}, {"kind": "kill"}])
    assert "faults: kill<" in index_of(tmp_path)[3]
