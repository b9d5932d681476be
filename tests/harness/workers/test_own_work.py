"""Which operations of a run with a driver the pinned client-go carries out."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from quorumquake.harness.config.library_facts import LibraryFacts
from quorumquake.harness.core.op import AGAIN, EPOCH, FAIL, FINAL, INVOKE, OK, READBACK, SET_UP, Op
from quorumquake.harness.workers.own_work import FINAL_PATIENCE_NS, DividedStore, OwnWork, Turn


def invocation(f="read", ext=None):
    return Op(0, 0, 0, INVOKE, f, ext=ext)


def test_set_ups_and_old_reads_are_the_harnesss():
    ops = [invocation(SET_UP), invocation(READBACK), invocation(ext={AGAIN: 0}), invocation()]
    assert [OwnWork().includes(op, 0) for op in ops] == [True, True, True, False]


def test_the_harness_takes_final_reads_over_only_after_the_driver_had_time():
    work = OwnWork()
    final = invocation(ext={FINAL: True})
    work.observe(invocation(), invocation().replace(type=FAIL), 0)
    work.observe(final, final.replace(type=OK), 0)
    work.observe(final, final.replace(type=FAIL), 1)
    work.observe(final, final.replace(type=FAIL), 2)
    assert not work.includes(final, FINAL_PATIENCE_NS)
    later = [final, invocation(), invocation(ext={FINAL: True, EPOCH: 1})]
    assert [work.includes(op, FINAL_PATIENCE_NS + 1) for op in later] == [True, False, False]


@pytest.mark.parametrize(
    ("call", "can", "is_of_harness"),
    [("begin", (), False), ("snapshot", ("snapshot",), False), ("snapshot", (), True), ("collect_garbage", (), True)],
)
def test_a_call_that_the_driver_lacks_makes_the_operation_the_harnesss(call, can, is_of_harness):
    of_driver, of_harness, turn = AsyncMock(), AsyncMock(), Turn()
    asyncio.run(getattr(DividedStore(of_driver, of_harness, turn, LibraryFacts("mine", can=can)), call)(1))
    assert turn.is_of_harness == bool(of_harness.mock_calls) == (not of_driver.mock_calls) == is_of_harness
