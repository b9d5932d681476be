"""The table of a simulated drill, in whose second row an outage of writes and a loss are planted."""

import msgspec
import pytest
from msgspec.structs import replace

from quorumquake.checkers.drill import failure_times
from quorumquake.checkers.drill.checker import DrillChecker
from quorumquake.harness.core.op import OK
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.own_rows import own_row
from quorumquake.harness.history.faults import read_faults
from quorumquake.harness.history.history import History
from quorumquake.harness.records.drill.entries import DRILL, Begin, Ended, Event, Regions, Skipped, Started
from quorumquake.harness.records.drill.table import DRILL_CHECKER, Table, Transfers, table_of
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.workloads.payments import Payments
from tests.checkers.drill.saboteur import sabotage

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("planted drill")]

ROWS = ("slow-network", "slow-syncs", "pd-dies")
OPTIONS = {"accounts": 400, "regions": 4, "deadline": 3}
OUTAGE_S = 7
WORKLOAD = Payments(OPTIONS, "test")


@pytest.fixture(scope="module")
def drill(tmp_path_factory):
    out = str(tmp_path_factory.mktemp("drill"))
    spec = make_spec("payments", OPTIONS, drill=ROWS, failure_time=12, payments=12, seed=1, out=out)
    with sabotage("start-disk-latency", blocks=(0, OUTAGE_S), drops=(9, 10)):
        return run(plan_run(spec))


@pytest.fixture
def entries(drill):
    return list(DRILL.read(drill.folder))


def check(entries, history):
    verdict = DrillChecker(entries, WORKLOAD).check(history, None)
    return verdict, msgspec.convert(verdict.details.get("table"), Table | None)


def start_of(history, f):
    return next(op.time for op in history.nemesis_ops() if op.f == f)


def test_an_outage_of_one_region_and_of_writes_only_is_measured_within_a_second(drill):
    slow, planted, _ = table_of(drill.results).rows
    down = planted.down
    assert (down.state, down.regions, planted.reads_down.state) == ("failover", 1, "none")
    assert OUTAGE_S - 1 <= down.seconds.least <= OUTAGE_S <= down.seconds.most <= OUTAGE_S + 1
    assert [second.at for second in planted.curve if second.regions_down] == list(range(OUTAGE_S))
    assert planted.service.failed == sum(second.due - second.ok for second in planted.curve) > 0
    assert (slow.down.state, slow.service.failed) == ("none", 0)
    assert slow.service.p99 > 10 * table_of(drill.results).baseline.p99


def test_a_loss_that_keeps_the_total_is_in_its_row_with_its_exact_sum(drill):
    history, table = drill.history, table_of(drill.results)
    began = start_of(history, "start-disk-latency")
    acknowledged = (op for op in history.ops() if op.f == "transfer" and op.type == OK)
    dropped = [op.value for op in acknowledged if op.time > began and "committed_by" not in op.ext]
    lost = Transfers(
        len(dropped), sum(transfer["amount"] for transfer in dropped), sorted(transfer["id"] for transfer in dropped)
    )
    assert lost.count >= 10
    assert [table.lost, *(row.lost for row in table.rows)] == [lost, Transfers(), lost, Transfers()]
    assert table.rows[1].in_doubt.count > table.rows[1].committed.count == 0
    assert drill.results.valid is False
    assert [verdict.valid for verdict in drill.results.verdicts if verdict.checker == DRILL_CHECKER] == [True]


def test_without_a_whole_audit_losses_are_unknown(drill, entries):
    history = History.from_ops((op for op in drill.history.ops() if not op.is_final), WORKLOAD.encoder())
    _, table = check(entries, history)
    assert {table.lost, *(row.lost for row in table.rows), *(row.committed for row in table.rows)} == {None}
    assert table.rows[1].in_doubt.count


def test_an_unverified_fault_has_no_figures_and_its_losses_are_only_in_the_total(drill, entries):
    ops = list(drill.history.ops())
    [op for op in ops if op.f == "start-disk-latency"][-1].value["evidence"]["verified"] = False
    verdict, table = check(entries, History.from_ops(ops, WORKLOAD.encoder()))
    assert (verdict.valid, [row.state for row in table.rows]) == ("unknown", ["measured", "unknown", "measured"])
    assert table.rows[1].down is table.rows[1].service is None
    assert table.lost.count > sum(row.lost.count for row in table.rows if row.lost) == 0


def test_a_record_that_is_cut_or_damaged_is_unknown(drill, entries):
    lines = DRILL.path(drill.folder).read_bytes().splitlines(keepends=True)
    last = max(at for at, entry in enumerate(entries) if isinstance(entry, Ended))
    wrong = [
        [],
        entries[:last],
        DRILL.parse([*lines, b"nonsense\n"]),
        [*entries, entries[last]],
        [entry for entry in entries if not isinstance(entry, Regions)],
        [replace(entry, payments=0) if isinstance(entry, Begin) else entry for entry in entries],
        [replace(entry, payments=9e5) if isinstance(entry, Begin) else entry for entry in entries],
        [replace(entry, of_accounts=[1]) if isinstance(entry, Regions) else entry for entry in entries],
        [replace(entry, fault_ids=[99]) if isinstance(entry, Started) else entry for entry in entries],
    ]
    assert {check(damaged, drill.history)[0].valid for damaged in wrong} == {"unknown"}
    assert [row.state for row in check(entries[:last], drill.history)[1].rows] == ["measured", "measured", "unknown"]


@pytest.mark.parametrize(("is_spoilt", "valid"), [(False, True), (True, "unknown")])
def test_only_a_spoilt_row_makes_the_verdict_unknown(drill, entries, is_spoilt, valid):
    others = [entry for entry in entries if getattr(entry, "failure", "") != ROWS[-1]]
    assert check([*others, Skipped(0, ROWS[-1], "no", is_spoilt)], drill.history)[0].valid == valid


REAL = {
    "raftstore.raft-base-tick-interval": "500ms",
    "raftstore.raft-election-timeout-ticks": "10",
    "raftstore.inspect-interval": "20ms",
}


@pytest.mark.parametrize(
    ("failure", "moves_s", "evicts_s", "named"),
    [
        ("store-dies", 7, None, ["raftstore.raft-base-tick-interval"]),
        ("store-dies", 2, None, []),
        ("store-dies", 11.5, None, []),
        ("store-freezes", 7, 4.5, []),
        ("starved-cpu", 7, None, []),
        ("disk-hangs", 7, 4.5, ["raftstore.inspect-interval"]),
        ("disk-hangs", 7, 1, []),
    ],
)
def test_a_setting_is_named_only_if_the_wait_and_the_event_fit(
    drill, entries, monkeypatch, *, failure, moves_s, evicts_s, named
):
    kind = own_row(failure).faults[0].kind
    monkeypatch.setattr(
        failure_times, "read_faults", lambda *given: [replace(fault, kind=kind) for fault in read_faults(*given)]
    )
    began, (node,) = start_of(drill.history, "start-disk-latency"), table_of(drill.results).rows[1].nodes

    def between_looks(seconds):
        return began + round(seconds * SECOND), began + round((seconds - 0.25) * SECOND)

    made = [
        Begin(0, [failure], 12, REAL),
        Regions(0, 0, [1] * OPTIONS["accounts"], {1: node}),
        Regions(*between_looks(moves_s), [1] * OPTIONS["accounts"], {1: "another"}),
        *([Event(*between_looks(evicts_s), "evicted", node)] if evicts_s else []),
        *(replace(entry, failure=failure) for entry in entries if getattr(entry, "failure", "") == ROWS[1]),
    ]
    steps = check(made, drill.history)[1].rows[0].steps
    assert [step.setting.split()[0] for step in steps if step.setting] == named
    (moved,) = (step.at for step in steps if "new leader" in step.what)
    assert moved.least < moves_s <= moved.most < moved.least + 0.5
