"""What a run reached: in its folder, on the terminal and in the report, and as the requirement of a gate."""

import asyncio
import json
import re
import xml.etree.ElementTree as ET
from types import SimpleNamespace

import pytest

from quorumquake.cluster.facilities import Facilities
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.features.reach import ReachWatch, _Elections, read_reach
from quorumquake.harness.gate.limits import Requirement, unmet
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.leaders import LEADERS
from quorumquake.harness.records.reach import ROWS, Reach
from quorumquake.harness.records.results import Results
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.model import Document, Level
from quorumquake.reports.document.screen import plain_text
from quorumquake.reports.sections.reach import reach_section
from quorumquake.reports.words.reach import missed_line
from tests.compat.conftest import call
from tests.harness.features.alone import alone, during_run

NOTHING = Reach(dict.fromkeys(ROWS), "no store answered")


def table(**counts: int | None) -> Reach:
    return Reach({**dict.fromkeys(ROWS, 1), **counts}, "no such series")


def test_only_a_valid_verdict_names_what_was_not_seen_and_what_was_not_measured():
    reach = table(merges=0, flushes=None, splits=0)
    assert re.search(
        "splits, merges.*not measured.*flushes", missed_line(Results(valid=True, reach=reach)), re.IGNORECASE
    )
    assert missed_line(Results(valid=False, reach=reach)) == missed_line(Results(valid=True, reach=table())) == ""


def test_the_table_fits_a_terminal_and_says_how_far_to_trust_it():
    reach = Reach({**dict.fromkeys(ROWS, 9_999), "merges": None}, "no such series", ["kv2"], shared=True)
    text = plain_text(Document("", ExitCode.VALID, [reach_section(reach)]), Level.DETAILS)
    assert max(map(len, text.splitlines())) <= 80
    assert re.search("merges +not measured", text)
    assert all(words in " ".join(text.split()) for words in ("no such series", "kv2", "other users"))


def watch(folder: RunFolder, read, verified=None) -> list[str]:
    async def nothing():
        pass

    async def main():
        meter = SimpleNamespace(every_s=60.0, begin=nothing, close=nothing, read=read)
        cluster = SimpleNamespace(facilities=lambda: Facilities(meter=meter))
        nemesis = SimpleNamespace(verified=verified or {})
        async with during_run(alone(ReachWatch, cluster=cluster, folder=folder, nemesis=nemesis, warnings=warnings)):
            pass

    warnings = []
    asyncio.run(main())
    return warnings


def test_without_metrics_the_elections_are_the_changes_of_leaders_of_regions(tmp_path):
    folder = RunFolder(tmp_path)
    terms = [("pd", "pd1"), ("pd", "pd2"), *(("region 2", node) for node in ("kv1", None, "kv1", "kv2", "kv1"))]
    LEADERS.path(folder).write_text("".join(json.dumps({"time": 0, "what": a, "node": b}) + "\n" for a, b in terms))
    assert watch(folder, lambda: asyncio.sleep(0, NOTHING)) == []
    assert read_reach(folder.reach).counts == {**NOTHING.counts, "elections": 2}


@pytest.mark.parametrize(("counted", "shown"), [(0, 1), (3, 3), (None, None)])
def test_a_verified_split_counts_although_its_store_was_killed_before_it_was_read(tmp_path, counted, shown):
    folder = RunFolder(tmp_path)
    watch(folder, lambda: asyncio.sleep(0, table(splits=counted, merges=0)), {"split": 1, "pd-transfer": 5})
    assert read_reach(folder.reach).counts == table(splits=shown, merges=0).counts


def test_each_change_of_leaders_is_read_once(tmp_path):
    folder = RunFolder(tmp_path)
    lines = [json.dumps({"time": 0, "what": "region 2", "node": f"kv{number}"}) + "\n" for number in range(3)]
    elections = _Elections(LEADERS.path(folder))
    LEADERS.path(folder).write_text(lines[0] + lines[1])
    assert elections.complete(NOTHING).counts["elections"] == 1
    LEADERS.path(folder).write_text("?" * len(lines[0] + lines[1]) + lines[2])
    assert elections.complete(NOTHING).counts["elections"] == 2


def test_a_failure_of_the_meter_is_only_a_warning(tmp_path):
    (warning,) = watch(RunFolder(tmp_path), lambda: 1 / 0)
    assert "reach.json" in warning


def outcome(reach: Reach) -> RunOutcome:
    return RunOutcome(ExitCode.VALID, "", "", "", reach=reach)


def test_the_runs_of_a_release_meet_a_requirement_together_and_for_no_other_release():
    required = [Requirement.read("flushes >= 5"), Requirement.read("long values")]
    old, new = [outcome(table(flushes=2)), outcome(table(flushes=3))], [outcome(table(flushes=4)), outcome(NOTHING)]
    found = unmet(required, {"v1": old, "v2": new})
    assert {name: (each.code, each.missing) for name, each in found.items()} == {
        "require, v2": (ExitCode.UNKNOWN, ["flushes: 4 seen, 5 required"])
    }


@pytest.mark.parametrize("run", [outcome(NOTHING), RunOutcome(ExitCode.VALID, "", "", "")])
def test_what_was_not_measured_meets_no_requirement(run):
    assert "not measured" in unmet([Requirement.read("flushes")], {"": [run]})["require"].summary


@pytest.mark.parametrize("text", ["", "flush", "flushes >= 0", "flushes < 3", "flushes >= many"])
def test_a_wrong_requirement_is_refused(text):
    with pytest.raises(UsageError, match=r"flushes|elections"):
        Requirement.read(text)


@pytest.mark.long
def test_a_simulated_run_counts_what_its_faults_did_and_a_check_says_the_same(tmp_path):
    done = call("run", "bank", "--seed", "7", "--time-limit", "30", "--out", tmp_path, "--details")
    folder = RunFolder.open(tmp_path / "latest")
    counts = json.loads(folder.results.read_text())["reach"]["counts"]
    assert all(f"{counts[f'{kind}s']} {kind}," in done.out for kind in ("split", "merge"))  # the verified faults
    assert all(counts[row] for row in ("elections", "flushes", "snapshots-with-data", "locks-resolved"))
    line = missed_line(read_results(folder))
    assert "long values" in line
    assert all(line in " ".join(text.split()) for text in (done.out, call("check", folder.path, "--details").out))
    assert line in folder.report.read_text()
    folder.reach.write_text("[]")
    assert "reach.json" in call("check", folder.path).err


@pytest.mark.long
@pytest.mark.parametrize(("row", "code"), [("locks-resolved", ExitCode.VALID), ("elections", ExitCode.UNKNOWN)])
@pytest.mark.usefixtures("runs_here")
def test_a_gate_is_unknown_without_what_it_requires(tmp_path, monkeypatch, row, code):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "gate.toml").write_text(f"""
        workloads = ["bank"]
        nemesis = ["none"]
        seeds = "1"
        require = ["{row}"]
        options = {{ cluster = "sim", time-limit = "5s" }}
    """)
    done = call("gate", "gate.toml", "--junit", "junit.xml", "--details")
    assert done.code == code
    errors = [each.text for each in ET.parse(tmp_path / "junit.xml").iterfind("testcase/error")]
    assert ["elections" in error.lower() for error in errors] == [True] * (code == ExitCode.UNKNOWN)
