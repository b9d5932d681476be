"""The parts of a snapshot, from entries that are written by hand, and its figures for Prometheus."""

import pickle
from types import SimpleNamespace

import msgspec
import pytest
from prometheus_client.parser import text_string_to_metric_families

from quorumquake.checkers.outages.writes import Layout
from quorumquake.cluster import api
from quorumquake.cluster.api.drill import SeenStores
from quorumquake.harness.core.op import HEAL_ALL, NEMESIS, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.live.faults import RecentFaults
from quorumquake.harness.live.load import RecentLoad
from quorumquake.harness.live.metrics import exposition
from quorumquake.harness.live.servers import RecentServers
from quorumquake.harness.live.writes import MOST_REGIONS
from quorumquake.harness.records.borders import BorderChange
from quorumquake.harness.records.drill.entries import Regions
from quorumquake.harness.records.live import WINDOW_S, Fault, Load, Region, Snapshot
from quorumquake.harness.records.series import Sample, Server
from quorumquake.harness.watch.watch import ClusterWatch
from quorumquake.nemesis.active_faults import ActiveFault
from quorumquake.nemesis.effects import Dead
from quorumquake.nemesis.schedule import Schedule


def ns(seconds: float) -> int:
    return round(seconds * SECOND)


def load_of(*calls, regions=2) -> RecentLoad:
    """Each call is a start, an end or None, a region or None, and an error or None."""
    split_keys = [bytes([region]) for region in range(1, regions)]
    load = RecentLoad(Layout(lambda op: op.value["keys"], lambda key, _: bytes([key]), split_keys))
    ops = []
    for process, (start, end, region, error) in enumerate(calls):
        value = {"keys": [] if region is None else [region]}
        ops.append(Op(0, ns(start), process, "invoke", "write", value))
        ops += [Op(0, ns(end), process, "fail" if error else "ok", "write", value, error)] if end else []
    for op in sorted(ops, key=lambda op: op.time):
        load.observe(op)
    return load


@pytest.mark.parametrize(
    ("calls", "now", "letters"),
    [
        ([(1.2, None, 0, None)], 2.1, ["+.", ".."]),
        ([(1.2, None, 0, None)], 2.3, ["+-", ".."]),
        ([(1.2, 4.5, 0, "timeout")], 6, ["+----.", "......"]),
        ([(1.2, 4.5, 0, "conflict")], 6, ["+.....", "......"]),
        ([(1.2, 4.5, 0, None)], 6, ["+---+.", "......"]),
        ([(1.2, None, 0, None), (3.1, 3.2, 0, None)], 6, ["+--+..", "......"]),
        ([(1.2, 5.5, 0, "timeout"), (3.1, 3.2, 0, None)], 6, ["+--+..", "......"]),
        ([(1.2, None, None, None)], 3, ["+--", ".--"]),
        ([(1.2, 4.5, None, "timeout"), (3.1, 3.2, 1, None)], 5, ["+---.", ".--+."]),
    ],
)
def test_the_letters_of_a_region(calls, now, letters):
    assert list(load_of((0.1, 0.2, 0, None), *calls).window(ns(now))[1].values()) == letters


def test_a_latency_counts_from_when_the_operation_was_due():
    load = RecentLoad(None)
    load.observe(Op(0, ns(0.3), 0, "invoke", "transfer", {"due": ns(0.1)}))
    load.observe(Op(1, ns(0.35), 0, "ok", "transfer", {"due": ns(0.1)}))
    assert load.window(ns(2)) == (Load(0, [1, 0], [0, 0], [0, 0], [250.0, None]), {})


def test_of_too_many_regions_those_without_writes_stay():
    _, writes = load_of((0.1, 1.9, 200, "unavailable"), (0.1, None, 201, None), regions=250).window(ns(3))
    assert (len(writes), writes[200], writes[201]) == (MOST_REGIONS, "--.", "---")


def test_a_region_is_down_while_a_part_that_has_split_off_is():
    layout = Layout(lambda op: [op.value], lambda key, _: bytes([key]), [])
    load = RecentLoad(layout, lambda: [BorderChange(0, ns(1), [bytes([5])], [])])
    for tick in range(40 * 4):
        for key in (1, 7):
            op = Op(0, ns(tick / 4), key, "invoke", "write", key)
            load.observe(op)
            load.observe(
                op.replace(type="fail", error="unavailable") if key == 1 and 40 <= tick < 140 else op.replace(type="ok")
            )
        letters = load.window(ns(tick / 4))[1]
    assert letters == {0: "+" * 11 + "-" * 23 + "+" * 5}
    assert len(load._writes._ended) < 100


def test_the_load_keeps_only_the_window():
    def after(seconds: int) -> tuple[int, Load]:
        load = load_of(*((second, second + 0.5, 0, None) for second in range(seconds)))
        return len(pickle.dumps(load._seconds)), load.window(ns(seconds))[0]

    (early, _), (late, figures) = after(2 * WINDOW_S), after(3 * WINDOW_S)
    assert (late, figures.first, figures.ok) == (early, 2 * WINDOW_S, [1] * WINDOW_S)


def test_thirty_busy_servers_fit_into_a_small_snapshot():
    servers = RecentServers(SimpleNamespace(), None)
    for second in range(0, 3 * WINDOW_S, 2):
        server = Server(leaders=123, lag=9000 if second == 700 else 1, slow=1, cpu=0.123, memory=1_234_567_890)
        servers.add(Sample(0, ns(second), {f"kv{number}": server for number in range(30)}, idle=0.25))
        servers.on_change(Regions(ns(second), 0, [], {region: f"kv{(region + second) % 30}" for region in range(30)}))
    series, marks = servers.series(ns(3 * WINDOW_S)), servers.marks(ns(3 * WINDOW_S))
    assert len(msgspec.json.encode([series, marks])) < 130_000
    lag = next(each.points for each in series if each.measure == "lag")
    assert (max(value for _, value in lag), lag[-1][0], lag[0][0] >= 2 * WINDOW_S) == (9000, 3 * WINDOW_S - 2, True)


def test_the_view_of_pd_stands_beside_ours_and_gets_old():
    watch = ClusterWatch()
    watch.lookout = SimpleNamespace(members=["pd1"])
    nodes = [api.Node(name, "tikv") for name in ("kv1", "kv2", "kv3")]
    servers = RecentServers(SimpleNamespace(nodes=nodes, deterministic=False), watch)
    watch.stores = SeenStores({"kv1": "Up", "kv2": "Disconnected", "kv3": "Up", "other": "Down"})
    for second in (1, 2):
        servers.look(ns(second))
    found = servers.nodes([ActiveFault(1, "kill", ["kv1"], [Dead("kv1")])], [], {})
    assert [(node.name, node.ours, node.differs, node.seen) for node in found] == [
        ("kv1", "killed", True, 1),
        ("kv2", "running", True, 1),
        ("kv3", "running", False, 1),
        ("pd1", "", False, 1),
        ("other", "", False, 1),
    ]


def nemesis(faults: RecentFaults, time: float, f: str, *, done=False, error=None) -> list[str]:
    """Give an entry about a fault of kv1, and return the states of all faults."""
    value = {"id": 1, **({"targets": ["kv1"], "evidence": {"verified": not error}} if done else {})}
    faults.observe(Op(0, ns(time), NEMESIS, "info", f, {} if f == HEAL_ALL else value, error))
    return [fault.state for fault in faults.shown(ns(time), [])]


def test_the_states_of_a_fault():
    faults = RecentFaults(Schedule(()))
    assert nemesis(faults, 1, "start-kill") == ["starting"]
    assert nemesis(faults, 2, "start-kill", done=True, error="not now") == ["failed"]
    assert nemesis(faults, 3, "start-kill") == ["starting"]
    assert nemesis(faults, 4, "start-kill", done=True) == ["in force"]
    assert nemesis(faults, 5, "stop-kill") == ["healing"]
    assert nemesis(faults, 6, "stop-kill", done=True, error="not now") == ["in force"]
    assert nemesis(faults, 7, HEAL_ALL) == ["healing"]
    assert nemesis(faults, 8, HEAL_ALL, done=True) == ["ended"]
    assert nemesis(faults, 9 + WINDOW_S, "rolling-restart") == ["in force"]


@pytest.mark.parametrize(("kind", "is_found"), [("pause", True), ("disk-stall", False), ("log-damage", False)])
def test_an_exit_is_a_finding_unless_a_fault_excuses_it(kind, is_found):
    faults = RecentFaults(Schedule(()))
    line = "[FATAL] fail-fast: disk probe timed out"
    nemesis(faults, 1, f"start-{kind}")
    assert bool(faults.anomalies([ServerExit(ns(1.5), "kv1", 1, "crash", ["panic: a bug"])], ns(1.8))) == is_found
    nemesis(faults, 2, f"start-{kind}", done=True)
    assert not faults.anomalies([ServerExit(ns(70), "kv1", 1, "other", [line])], ns(71))
    nemesis(faults, 80, f"stop-{kind}")
    nemesis(faults, 81, f"stop-{kind}", done=True)
    assert not faults.shown(ns(1000), [])
    late = faults.anomalies([ServerExit(ns(999), "kv1", 1, "crash", ["panic: a bug"])], ns(1000))
    assert bool(late) == (kind != "log-damage")  # that fault exceeds what TiKV promises to survive


def test_the_figures_for_prometheus():
    snapshot = Snapshot(
        written_at=1000,
        title="a title of the user",
        run='odd "name"',
        now=100,
        totals={"ok": 7},
        load=Load(p99_ms=[900.0, *[None] * 20, 12.0, None]),
        regions=[Region(1, "kv1", "+--."), Region(2, "kv1", "--+."), Region(3, "kv1", "....")],
        faults=[
            Fault(1, "kill", "", "ended", 10, 20, nodes=["kv1", "kv2"]),
            Fault(2, "kill", "", "in force", 90, nodes=["kv1"]),
            Fault(3, "pause", "", "failed", 95, 95, nodes=["kv3"]),
        ],
    )
    text = exposition([snapshot, snapshot]).decode()
    samples = [sample for family in text_string_to_metric_families(text) for sample in family.samples]
    assert len({(each.name, *each.labels.items()) for each in samples}) == len(samples)
    found = {
        (each.name.removeprefix("quorumquake_"), *each.labels.values()): each.value
        for each in samples
        if each.labels.pop("run") == snapshot.run
    }
    assert found == {
        ("snapshot_timestamp_seconds",): 1000,
        ("elapsed_seconds",): 100,
        ("operations_total", "ok"): 7,
        ("latency_p99_seconds",): 0.012,
        ("fault", "kill", "kv1"): 1,
        ("fault", "kill", "kv2"): 0,
        ("fault_start_timestamp_seconds", "kill", "kv1"): 990,
        ("fault_start_timestamp_seconds", "kill", "kv2"): 910,
        ("regions_without_writes",): 1,
        ("anomalies",): 0,
    }
