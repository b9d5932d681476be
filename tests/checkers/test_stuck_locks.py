"""Locks that tikv-client never gets past are a finding about the client, and change no verdict."""

import pytest

from quorumquake.checkers.client_library import StuckLocks
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import FAIL, INVOKE, Op, lock_held
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.stored import judge
from quorumquake.workloads.parts.registry import make_workload


def failures(*locks):
    """Operations that gave up at a time in s, because a transaction held the lock on a key."""
    ops = []
    for at_s, transaction, key in locks:
        error = ["lock-timeout", lock_held(transaction, key)]
        ops += [Op(0, (at_s - 13) * SECOND, 0, INVOKE, "add", 1), Op(0, at_s * SECOND, 0, FAIL, "add", 1, error)]
    return ops


@pytest.mark.parametrize(
    ("locks", "note"),
    [
        ([(20, 7, b"a"), (40, 7, b"a"), (120, 7, b"a")], "lock never released: a from 20 s to 120 s (3 operations"),
        ([(20, 7, b"a"), (40, 7, b"a")], ""),  # its time to live is not over
        ([(20, 7, b"a"), (60, 8, b"a"), (120, 9, b"a")], ""),  # many transactions want this key
        ([(20, 7, b"a"), (120, 7, b"b")], ""),
    ],
)
def test_the_same_lock_after_a_minute_was_never_released(locks, note):
    verdict = StuckLocks().check(History.from_ops(failures(*locks)), CheckContext())
    assert verdict.valid is True
    assert verdict.note.startswith(note)
    assert bool(verdict.note) == bool(note)


@pytest.mark.parametrize("cluster", ["sim", "pd://127.0.0.1:1"])
def test_runs_on_real_clusters_are_searched_for_such_locks(cluster):
    spec = make_spec("set", cluster=cluster, nemesis="none", seed=1)
    encoder = make_workload("set", spec.workload_options, "test").encoder()
    results = judge(History.from_ops(failures((20, 7, b"a"), (120, 7, b"a")), encoder), spec)
    assert any("lock never released: a" in verdict.note for verdict in results.verdicts) == (cluster != "sim")
