"""A run whose transactions never overlapped says nothing on isolation."""

import dataclasses

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.checkers.run.coverage import operations_overlapped, transactions_overlapped
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge

RARE = {"seed": 1, "nemesis": "none", "rate": 3, "time_limit": 20, "concurrency": 2}


def all_at_once(*completions):
    """All operations are invoked before the first one completes. Each completion is a type and notes."""
    ops = [Op(0, 0, process, "invoke", "read", None) for process in range(len(completions))]
    ops += [Op(0, 0, process, kind, "read", None, ext=notes) for process, (kind, notes) in enumerate(completions)]
    return History.from_ops([op.replace(index=at, time=at) for at, op in enumerate(ops)], PlainEncoder())


@pytest.mark.parametrize(
    ("times", "overlap"),
    [
        ([[10, 20], [21, 30], [30, 40]], False),  # they waited for the only connection
        ([[10, 20], [19, 500]], True),  # the second one waited for a lock
        ([[10, 20], [15]], True),  # and then lost
        ([[10], [15, 20]], False),  # the first one had lost its connection
        ([[at, at + 1] for at in range(0, 1000, 2)] + [[2000, 2002], [2001, 2003]], True),
    ],
)
def test_only_the_time_inside_of_transactions_counts(times, overlap):
    assert transactions_overlapped(all_at_once(*(("ok", {"open_us": each}) for each in times))) is overlap


@given(st.lists(st.tuples(st.integers(0, 40), st.integers(0, 6)), max_size=6))
def test_overlap_is_found_exactly_if_one_begins_within_another(drawn):
    times = [[begin, begin + length] for begin, length in drawn]
    history = all_at_once(("ok", {"earlier": [{"open_us": each} for each in times]}))
    assert transactions_overlapped(history) is any(a < c < b for a, b in times for c, _ in times)


@pytest.mark.parametrize(
    ("other", "overlap"), [(("ok", None), True), (("fail", {"start_ts": 5}), True), (("fail", None), False)]
)
def test_an_operation_that_never_began_a_transaction_overlaps_nothing(other, overlap):
    history = all_at_once(("ok", None), other)
    assert operations_overlapped(history, history.n) is overlap


def test_a_new_run_without_overlap_is_unknown_and_an_old_one_stays_valid():
    plan = plan_run(make_spec("counter", **RARE))
    history = simulate_run(plan)
    results = judge(history, plan.spec)
    assert results.valid == "unknown"
    assert "no two transactions overlapped" in " ".join(verdict.note for verdict in results.verdicts)
    for kept in ({"needs_overlap": False}, {"concurrency": 1}, {"faults": ()}):  # an old folder, and so on
        spec = dataclasses.replace(plan.spec, **kept)
        assert judge(history, spec if "needs_overlap" in kept else plan_run(spec).spec).valid is True
