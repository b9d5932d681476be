"""The snapshots of whole simulated runs: they agree with the report, stay small, and change nothing."""

import copy
import json
from pathlib import Path

import msgspec
import pytest

from quorumquake.checkers.outages.writes import Layout
from quorumquake.checkers.run.write_outages import ALL, writes_by_region
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.feature import Feature
from quorumquake.harness.feature.services import AmendsSnapshots
from quorumquake.harness.features import catalogue
from quorumquake.harness.features.exits import ExitWatch
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.live import feature
from quorumquake.harness.live.snapshots import LIVE, read_snapshot
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.workloads.parts.registry import make_workload
from tests.support.live import Strict, recorded, written

WITH_A_WAIT = """[
  { name = "first", at = "2.13s", for = "25s", kind = "kill", on = "kv1" },
  { with = "first", wait_for = { state = "leaders-left", on = "kv1" }, for = "2s", kind = "pause", on = "kv2" },
]"""
FEW_ACCOUNTS = {"accounts": 24, "regions": 3}
SPECS = {
    "drawn faults": lambda _: make_spec("bank", seed=3, time_limit=15, rate=5),
    "a wait": lambda base: written(base, WITH_A_WAIT, time_limit=30, payments=2),
    "a drill": lambda _: make_spec("payments", FEW_ACCOUNTS, drill="store-dies", failure_time=3, seed=1, payments=2),
}


@pytest.fixture(scope="module")
def watched(tmp_path_factory):
    """The snapshots of each second under the faults of ``tests.support.live``."""
    base = tmp_path_factory.mktemp("watched")
    return recorded(written(base), base)


def with_feature(monkeypatch, added):
    monkeypatch.setattr("quorumquake.harness.run.stored.FEATURES", [*catalogue.FEATURES, added])


def records_in(folder: RunFolder) -> dict[Path, bytes]:
    return {file.relative_to(folder.path): file.read_bytes() for file in folder.path.rglob("*.jsonl")}


@pytest.mark.long
def test_a_drill_shows_its_row_and_when_that_ends(tmp_path):
    snapshots, _ = recorded(SPECS["a drill"](tmp_path), tmp_path)
    during = next(shot for shot in snapshots if any(fault.state == "in force" for fault in shot.faults))
    assert ("baseline" in snapshots[0].stage, "1 of 1" in during.stage) == (True, True)
    assert during.faults[0].until == pytest.approx(during.faults[0].start + 3)
    assert during.now < during.expected_end


@pytest.mark.parametrize("case", SPECS)
@pytest.mark.long
def test_snapshots_change_no_record(tmp_path, case):
    spec = SPECS[case](tmp_path)
    snapshots, folder = recorded(spec, tmp_path / "watched")
    plain = RunFolder.create(tmp_path / "plain", "run", "plain")
    record_run(plan_run(spec), plain)
    assert records_in(folder) == records_in(plain)
    assert snapshots[-1].totals["ok"]
    assert {fault.state for fault in snapshots[-1].faults} - {"failed"} == {"ended"}
    assert not (folder.path / LIVE).exists()


@pytest.mark.long
def test_faults_show_on_their_servers_and_links(watched):
    snapshots, _ = watched
    assert not snapshots[5].faults
    [kill] = snapshots[10].faults
    assert (kill.state, kill.nodes, kill.start, kill.until) == ("in force", ["kv1"], 6, 18)
    assert {node.name: node.ours for node in snapshots[10].nodes if node.ours != "running"} == {"kv1": "killed"}
    kill, cut, pause = snapshots[30].faults
    assert (kill.state, set(cut.links)) == ("ended", {("kv2", "kv3"), ("kv3", "kv2")})
    assert [node.name for node in snapshots[30].nodes if node.ours == "paused"] == pause.nodes


@pytest.mark.long
def test_leaders_leave_a_dead_store(watched):
    before, after = watched[0][5], watched[0][23]
    assert [next(node.leaders for node in each.nodes if node.name == "kv1") for each in (before, after)] == [1, 0]
    moved = {now.leader for then, now in zip(before.regions, after.regions, strict=True) if then.leader == "kv1"}
    assert {mark.node for mark in after.marks if mark.kind == "election"} == moved
    assert {series.node: series.points[-1][1] for series in after.series}["kv1"] == 0


@pytest.mark.long
def test_too_little_ends_with_enough_operations(watched):
    assert [bool(watched[0][second].too_little) for second in (1, 44)] == [True, False]


@pytest.mark.long
def test_regions_without_writes_are_those_of_the_report(watched, tmp_path):
    last, history = watched[0][-1], History.load(watched[1].path)
    workload = make_workload("payments", written(tmp_path).workload_options, "sim")
    layout = Layout(workload.keys_to_write, workload.stored_key, workload.split_keys())
    found = [each for each in writes_by_region(history, layout) if each.region != ALL]
    assert len(found) == len(last.regions) == 5
    assert any(each.outages for each in found)
    for each, region in zip(found, last.regions, strict=True):
        letters = region.writes
        spans = [(outage.begin_ns // SECOND, outage.end_ns // SECOND) for outage in each.outages]
        shown = {second for second, letter in enumerate(letters) if letter == "-"}
        inner = {second for first, last in spans for second in range(first + 1, last)}
        assert inner <= shown <= {second for first, last in spans for second in range(first, last + 1)}
        assert inner


@pytest.mark.long
def test_the_harness_own_reads_count_in_no_figure(tmp_path):
    spec = make_spec(
        "payments", FEW_ACCOUNTS | {"whole_read_every": 2}, seed=1, time_limit=8, payments=10, nemesis="none"
    )
    last = recorded(spec, tmp_path)[0][-1]
    assert (last.totals, set(last.load.ok)) == ({"ok": 120, "failed": 0, "info": 0}, {15})


@pytest.mark.long
def test_a_crash_and_an_anomaly_show_at_once_and_without_secrets(tmp_path, monkeypatch):
    exits = []
    monkeypatch.setattr(ExitWatch, "exits", exits)

    class Trouble(Feature):
        def tick(self, recorded_until):
            if recorded_until >= 2 * SECOND and not exits:
                exits.append(ServerExit(2 * SECOND, "kv4", 1, "crash", ["panic: password=hunter2"]))
                for _ in range(feature.MOST_FINDINGS - 1):
                    self.run.share_anomaly(Anomaly("wrong-total", [], "wrong-total: see https://ann:hunter2@db/"))

    with_feature(monkeypatch, Trouble)
    snapshots, _ = recorded(make_spec("bank", seed=1, time_limit=5, rate=10, nemesis="none"), tmp_path)
    assert not snapshots[1].findings
    for snapshot in snapshots[3:]:
        assert [each.name for each in snapshot.findings[-2:]] == ["wrong-total", "server-crash"]
        assert not snapshot.more_findings
        assert [(mark.kind, mark.node) for mark in snapshot.marks] == [("exit", "kv4")]
        assert [node.name for node in snapshot.nodes if node.ours == "exited"] == ["kv4"]
        assert b"hunter2" not in msgspec.json.encode(snapshot)


@pytest.mark.parametrize("trouble", ["a full disk", "an error"])
@pytest.mark.long
def test_a_snapshot_that_fails_disturbs_no_run(tmp_path, monkeypatch, trouble):
    class Trouble(Feature, AmendsSnapshots):
        def join(self):
            if trouble == "a full disk":
                (self.run.folder.path / f".{LIVE}").mkdir()  # so each write fails
            return trouble == "an error"

        def amend_snapshot(self, snapshot):
            return 1 / 0

    with_feature(monkeypatch, Trouble)
    spec, watcher = make_spec("bank", seed=1, time_limit=4, rate=20, nemesis="none", out=str(tmp_path)), Strict()
    finished = run(plan_run(copy.replace(spec, live=True)), watcher)
    assert (finished.results.valid, finished.results.warnings) == (True, [])
    assert len(watcher.warnings) == (trouble == "an error")
    assert "live" not in json.loads(finished.folder.spec.read_text())


@pytest.mark.parametrize(("work_s", "pause_s"), [(0, 0.2), (0.005, 0.5), (0.1, 1)])
def test_the_machines_clock_limits_the_snapshots_to_a_hundredth_of_a_core(
    tmp_path, monkeypatch, virtual_clock, work_s, pause_s
):
    class Slow(Feature):
        def tick(self, recorded_until):
            virtual_clock.sleep(0.06)

    def write(_, snapshot):
        dates.append(snapshot.written_at)
        virtual_clock.work(work_s)

    dates = []
    with_feature(monkeypatch, Slow)
    monkeypatch.setattr(feature, "write_snapshot", write)
    spec = copy.replace(make_spec("bank", seed=1, time_limit=3, rate=1, nemesis="none"), live=True)
    record_run(plan_run(spec), RunFolder.create(tmp_path, "bank", "quick"))
    assert pause_s <= dates[1] - dates[0] - work_s < pause_s + 0.06


@pytest.mark.parametrize("content", [None, b"", b'{"title": 1}', b"[" * 5000])
def test_a_missing_or_damaged_snapshot_is_none(tmp_path, content):
    if content is not None:
        (tmp_path / LIVE).write_bytes(content)
    assert read_snapshot(tmp_path) is None
