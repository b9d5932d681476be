"""The bank's option ``load=spread``: a blocked region stops only its share of the clients."""

from collections import Counter

import pytest

from quorumquake.harness.core.interfaces import Context
from quorumquake.harness.core.op import FAIL, INVOKE
from quorumquake.harness.core.rng import Streams
from quorumquake.workloads.parts.registry import make_workload, workload_options

CLIENTS = 16
READERS = {4, 9, 14}
BLOCKED = range(10, 20)


def accounts_of(op):
    return {op.value["from"], op.value["to"]} if op.f == "transfer" else set(op.value.get("accounts", range(40)))


def play(load, is_blocked, steps=150):
    """Return the operations that hang, and those that ended. All that are not blocked end after each step."""
    bank = make_workload("bank", workload_options("bank", {"accounts": 40, "load": load}), "sim")
    generator, streams = bank.generator(), Streams(3)
    threads = {thread: thread for thread in range(CLIENTS)}
    hanging, ended = {}, []
    for step in range(steps):
        begun = {}
        while free := tuple(threads.keys() - hanging.keys() - begun.keys()):
            op = generator.next(Context(step, free, threads, streams))
            generator.update(op)
            (hanging if is_blocked(accounts_of(op)) else begun)[op.process] = op
        for op in begun.values():
            generator.update(op.replace(type=FAIL))
        ended += begun.values()
    return list(hanging.values()), ended


def test_a_blocked_region_gets_reads_and_writes_and_the_others_go_on():
    def is_blocked(accounts):
        return not accounts.isdisjoint(BLOCKED)

    assert len(play("uniform", is_blocked)[0]) == CLIENTS
    hanging, ended = play("spread", is_blocked)
    waiting = Counter(op.f for op in hanging if op.process not in READERS)
    assert waiting.keys() == {"read", "transfer"}
    assert waiting.total() <= CLIENTS // 2
    assert {min(account // 10, 3) for op in ended[-100:] for account in accounts_of(op)} == {0, 2, 3}


def test_only_the_readers_read_all_accounts_and_some_transfers_meet():
    _, ended = play("spread", lambda _: False, steps=100)
    assert {op.process for op in ended if op.f == "read" and "accounts" not in op.value} == READERS
    transfers = [op for op in ended if op.f == "transfer"]
    uses = Counter((op.time, account) for op in transfers for account in accounts_of(op))
    assert 0.02 < sum(times > 1 for times in uses.values()) / len(transfers) < 0.5


@pytest.mark.parametrize("accounts", [2, 40])
@pytest.mark.long
def test_partial_reads_beside_opened_accounts_are_no_anomaly(judged, accounts):
    options = {"accounts": accounts, "load": "spread"}
    results, history = judged(workload_options=options, seed=4, nemesis="none", time_limit=5, rate=60)
    invoked = [op for op in history.ops() if op.type == INVOKE]
    assert results.valid is True
    assert any(op.f == "read" and "accounts" in op.value for op in invoked)
    assert any(op.value.get("closes") for op in invoked)


@pytest.mark.long
def test_the_load_finds_a_planted_bug(judged):
    """Conflicts need clients without pauses, as ``--rate auto`` has them."""
    options = {"accounts": 40, "load": "spread"}
    results, _ = judged(workload_options=options, seed=1, bug="skip-write-conflict", rate=0, time_limit="600ms")
    assert results.valid is False
