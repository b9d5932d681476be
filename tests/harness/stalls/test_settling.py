"""The wait for regions and locks after the faults, against scripted answers of PD and the stores."""

import asyncio
import itertools

import msgspec
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.stalls import settling
from quorumquake.harness.core.op import INFO, NEMESIS, SETTLE, Op
from quorumquake.harness.core.stored_keys import decode_key, encode_key
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.records.stalls.settling import LockId, SettleResult, SurvivingLock, SweptLock
from quorumquake.harness.stalls.locks import LockProbe
from quorumquake.harness.stalls.steps import wait_until_settled

PATIENCE_S = 90
LOCK = LockId('"k"', "Put", 77, 0)


@given(st.binary(max_size=30), st.binary(max_size=9))
def test_a_key_is_decoded_whatever_follows_it(key, rest):
    assert decode_key(encode_key(key) + rest) == key


def verdict_of(*completions):
    ops = [Op(0, 0, NEMESIS, INFO, SETTLE, value) for value in ({}, *completions)]
    checker = Invariant(settling.NAME, settling.find_stuck_locks, settling.describe_settling)
    return checker.check(History.from_ops(ops, PlainEncoder()), None)


def recorded(survivors, unsettled):
    result = SettleResult(regions=1, replicas=3, resolved=0, alive=0, survivors=survivors, unsettled=unsettled)
    return msgspec.to_builtins(result)


@pytest.mark.parametrize(
    ("outcomes", "sweep_s", "valid"),
    [
        (["gone"], 0, True),
        (["alive"], 0, True),
        (["survived"] * 10 + ["gone"], 0, True),  # many late requests in a short time
        (["survived"] * 3 + ["gone"], 20, True),  # a few on a slow machine
        (["survived", "failed"], 0, "unknown"),
        (["survived"], 0, False),
    ],
)
def test_only_a_lock_that_survives_often_and_for_long_is_an_anomaly(outcomes, sweep_s, valid):
    script = itertools.cycle(outcomes)

    async def sweep():
        await asyncio.sleep(0.5 + sweep_s)
        return [SweptLock(LOCK, next(script))]

    locks = LockProbe(sweep)
    unsettled = VirtualLoop().run_until_complete(wait_until_settled(locks.look, PATIENCE_S))
    assert verdict_of(recorded(locks.survivors(), unsettled)).valid == valid


def test_the_wait_goes_on_while_it_makes_progress():
    counts = iter([3, 3, 2, 2, 1, 1, 0])

    async def look():
        await asyncio.sleep(PATIENCE_S * 0.9)
        return ["slow"] * next(counts)

    assert VirtualLoop().run_until_complete(wait_until_settled(look, PATIENCE_S)) == []


def test_an_obstacle_is_in_the_verdict_and_hides_no_stuck_lock():
    assert "kv5 lags" in verdict_of(recorded([], ["kv5 lags"])).note
    assert verdict_of(recorded([SurvivingLock(LOCK, 20, 10_000)], ["kv5 lags"])).valid is False


@pytest.mark.parametrize("completions", [[], [{}], [{"regions": "many"}]])
def test_a_wait_without_a_result_is_unknown(completions):
    assert verdict_of(*completions).valid == "unknown"
