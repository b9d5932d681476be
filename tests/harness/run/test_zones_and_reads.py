"""Zones on the simulated cluster, their options, and what reports and gates say about reads."""

import json
import re
from pathlib import Path

import pytest

from quorumquake.checkers.run.planned_starts import Pace, load_of
from quorumquake.checkers.run.reads import find_reads
from quorumquake.cluster.api.zones import Zones
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.check.pace import pace_of, timing_in
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.gate.command import run_gate
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.reports.statistics.measures import READ_LATENCIES, measure
from quorumquake.reports.statistics.overview import overview

EXAMPLE = Path(__file__).parents[3] / "examples" / "edge-gate.toml"
SHORT, LONG = 'time-limit = "12s"', 'time-limit = "12s"\nepoch-size = 100'
SPLITS = [b"b", b"c", b"d", b"e"]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"zones": "edge"}, "zones must be 2 to 9 names"),
        ({"zones": "a,us-east"}, "zones must be 2 to 9 names"),
        ({"zones": "a,b", "round_trips": "60"}, "round-trips must be times"),
        ({"zones": "a,b", "round_trips": "501ms"}, "at most 500ms"),
        ({"zones": "east,west", "round_trips": "east-wets=5ms"}, "did you mean 'west'"),
        ({"zones": "east,west", "client_zone": "eastt"}, "did you mean 'east'"),
        ({"round_trips": "5ms"}, "--round-trips needs --zones"),
        ({"zones": "a,b,c,d", "nodes": 3}, "4 zones need at least 4 stores, not 3"),
        ({"zones": "a,b", "cluster": "pd://127.0.0.1:1", "client": "client-go"}, "--zones needs --cluster sim or"),
    ],
)
def test_wrong_options_are_refused(options, message):
    with pytest.raises(UsageError, match=message):
        plan_run(make_spec("bank", nemesis="none", **options))


def test_the_loss_of_a_zone_needs_zones_and_is_not_part_of_all():
    with pytest.raises(EnvironmentFailure, match="add --zones"):
        plan_run(make_spec("bank", nemesis="zone-loss"))
    assert make_spec("bank", zones="a,b,c").nemesis == make_spec("bank").nemesis


@pytest.mark.parametrize(("names", "nodes"), [("a,b", 5), ("a,b,c", 5), ("a,b,c,d", 5)])
def test_the_replicas_of_a_region_are_in_as_many_zones_as_possible(names, nodes):
    cluster = SimCluster(Streams(1), nodes, zones=Zones.of(names))
    cluster.run(cluster.start(SPLITS))
    zone_of = {node.name: node.zone for node in cluster.nodes}
    for key in (b"", *SPLITS):
        peers = cluster.faults.region(key).peers
        assert len(set(peers)) == 3
        assert len({zone_of[peer] for peer in peers}) == min(3, len(names.split(",")))


def test_a_stale_read_stays_in_the_zone_of_the_clients_and_others_cross_zones():
    cluster = SimCluster(Streams(1), 3, zones=Zones.of("a,b,c", "61ms,b-c=20ms", "c"))

    async def read(store, ts, read_from):
        began, snapshot = cluster.clock.now(), await store.snapshot(ts, read_from)
        await snapshot.get(b"k")
        return snapshot.read_sources[-1].store, (cluster.clock.now() - began) // (5 * MILLISECOND) * 5

    async def main():
        await cluster.start([])
        store = cluster.store("client")
        ts = await store.current_timestamp()
        await read(store, ts, "stale")  # from now on, the leader tells the others which timestamps they can serve
        for leader, round_trip_ms in ((0, 60), (1, 20)):
            assert (await cluster.faults.lead_from(leader)).verified
            await read(store, ts, "leader")  # finds the leader
            await cluster.clock.sleep_until(cluster.clock.now() + 5 * SECOND)
            assert await read(store, ts, "leader") == (f"kv{leader + 1}", round_trip_ms)
            for _ in range(5):
                assert await read(store, ts, "stale") == ("kv3", 0)
                replica, took_ms = await read(store, ts, "follower")
                assert (replica, took_ms >= round_trip_ms) == ("kv3", True)  # it asks the leader for its index

    cluster.run(main())


def reads_in(history, pace):
    """Return the reads of a history, and its measures."""
    reads = find_reads(history, load_of(history, pace))
    return reads, measure(overview(history), timing_in(history, pace), reads)[0]


def test_staleness_counts_from_the_first_acknowledgement_of_a_commit_that_the_snapshot_lacks():
    def done(began_s, ended_s, **notes):
        return [Op(0, began_s * SECOND, 0, INVOKE, "f"), Op(0, ended_s * SECOND, 0, OK, "f", ext=notes)]

    ops = [
        *done(0, 1, start_ts=1, commit_ts=10),
        *done(1, 2, start_ts=11, commit_ts=30),
        *done(2, 3, start_ts=12, commit_ts=20),
        *done(7, 8, start_ts=10, read_from="stale"),
        *done(8, 11, start_ts=30),
        *done(11, 20, start_ts=1, final=True),
    ]
    reads, measures = reads_in(History.from_ops(ops), Pace(0))
    assert {way: own.stalenesses for way, own in reads.items()} == {"stale": {5 * SECOND: 1}, "leader": {0: 1}}
    assert [measures[name] for name in ("staleness", "stale-read-p99", "leader-read-p50", "read-p50")] == [5, 1, 3, 1]
    assert "follower-read-p99" not in measures


@pytest.mark.long
@pytest.mark.parametrize("options", [{"zones": "east,west,edge"}, {"epoch_size": 150}])
def test_short_and_long_runs_have_the_measures_of_their_reads(tmp_path, options):
    usual = {"seed": 1, "nemesis": "none", "time_limit": 20, "rate": 25, "staleness": "1s"}
    spec = make_spec("bank", read_from="mixed", out=tmp_path, **usual, **options)
    outcome = RunTrial(spec)()
    assert outcome.code == ExitCode.VALID
    folder = Path(outcome.folder)
    assert (len(list(folder.glob("epochs/*/summary.json"))) > 2) == ("epoch_size" in options)
    whole = History.from_ops(op for op in History.load(folder).ops() if not op.is_between_epochs)
    reads, measures = reads_in(whole, pace_of(spec))
    exact = {name: measures[name] for name in (*READ_LATENCIES, "staleness")}
    assert "stale-read-p99" in exact
    assert {name: outcome.measures[name] for name in exact} == pytest.approx(exact, rel=0.01)
    page = (folder / "report.html").read_text()
    rows = re.findall(r'"read from">(\w+)</td>\s*<td data-label="reads" class="number">(\d+)<', page)
    assert {way: int(number) for way, number in rows} == {
        way: sum(own.latencies.values()) for way, own in reads.items()
    }
    assert ("and the clients" in page) == ("zones" in options)


@pytest.mark.long
def test_a_long_run_with_an_older_summary_has_a_report_without_reads(tmp_path):
    options = {"zones": "east,west", "epoch_size": 60, "time_limit": 6, "rate": 25}
    folder = run(plan_run(make_spec("bank", seed=1, nemesis="none", out=tmp_path, **options))).folder
    assert "read from" in folder.report.read_text()
    path = max(folder.path.glob("epochs/*/summary.json"))
    path.write_text(json.dumps({name: it for name, it in json.loads(path.read_text()).items() if name != "reads"}))
    invoke(["report", str(folder.path)])
    assert "read from" not in folder.report.read_text()


@pytest.mark.long
@pytest.mark.parametrize(
    "case",
    [
        (LONG, ("", ""), ExitCode.VALID, "1 valid"),
        (LONG, ('trips = "60ms"', 'trips = "200ms"'), ExitCode.ANOMALY, "stale-read-p95"),
        (SHORT, ('from = "stale"', 'from = "leader"'), ExitCode.UNKNOWN, "no such read was measured"),
        (SHORT, ('["stale-read-p95 < 200ms', '["backup-lag < 1m'), ExitCode.UNKNOWN, "--backups"),
    ],
)
@pytest.mark.usefixtures("runs_here")
def test_the_example_gate_holds_and_can_fail(tmp_path, capsys, case):
    length, change, code, words = case
    shorter = EXAMPLE.read_text().replace('"1-3"', '"1"').replace('time-limit = "60s"', length)
    (tmp_path / "gate.toml").write_text(shorter.replace(*change))
    assert run_gate(tmp_path / "gate.toml", {"out": str(tmp_path)}, None) == code
    assert words in " ".join(capsys.readouterr().out.split())
    assert any(tmp_path.rglob("summary.json")) == ("epoch-size" in length)
