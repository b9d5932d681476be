"""The numbers that steer which programs the fuzzer draws."""

from collections.abc import Mapping
from typing import Final, NamedTuple

from quorumquake.harness.records.fuzz.steps import COMMITS, LOCKS, MOST_TXNS, SOURCES, WRITES

DEFAULT_MODE: Final = ""  # a read from the leader, a two-phase commit, or a lock that returns no values


def weighted(weights: Mapping[str | tuple[str, ...], int]) -> tuple[str, ...]:
    """Return each choice as many times as its weight, so that a uniform draw from the result follows the weights.

    A tuple gives its weight to each of its choices. The weights of a choice that is named twice add up.
    """
    choices: list[str] = []
    for group, weight in weights.items():
        members = (group,) if isinstance(group, str) else group
        choices += members * weight
    return tuple(choices)


class FuzzWeights(NamedTuple):
    """How often the fuzzer draws each choice. Another number, or another order, gives a seed other programs."""

    # A conflict needs two transactions. Small programs run and shrink quickly.
    txns: range = range(2, MOST_TXNS + 1)
    calls_per_txn: range = range(2, 7)
    # Near half, so that the two kinds of transactions often meet each other.
    pessimistic_percent: int = 45
    # Programs with a split, a merge or a change of leader. Rare, because such a step waits for PD.
    server_order_percent: int = 4
    # The chance that the next step belongs to the same transaction; each program draws one of these. With many
    # switches, most transactions end in a conflict.
    same_txn_percents: tuple[int, ...] = (50, 80, 95)
    # Calls that keep the key of the previous call: two calls on one key meet in client-go's buffer.
    same_key_percent: int = 35
    # Programs whose keys have old records, and how many runs of them. Each run costs ten writes.
    history_percent: int = 20
    histories: range = range(1, 4)
    # The chance of each kind of argument of --extremes. Half of the programs have none, because they cost time.
    edge_percent: int = 10
    # The chance that --change-feed follows a written key from the first step. A later scan meets open locks.
    early_subscription_percent: int = 60

    # An optimistic transaction mostly writes, because its locks send nothing before the commit.
    optimistic_calls: tuple[str, ...] = weighted({WRITES: 4, "read": 3, "lock": 1})
    # Only a pessimistic transaction has all kinds of locks, so they make up half of its calls.
    pessimistic_calls: tuple[str, ...] = weighted({WRITES: 1, "put": 2, "read": 2, LOCKS: 2})
    # Scans with an open end are rare, because they also pass over the keys of other programs.
    read_calls: tuple[str, ...] = weighted({
        "get": 16,
        "batch-get": 8,
        ("scan", "reverse-scan"): 4,
        ("open-scan", "open-reverse-scan"): 1,
    })
    # Reads inside and outside of transactions prefer the leader, as applications do.
    txn_read_modes: tuple[str, ...] = weighted({DEFAULT_MODE: 2, "follower": 1})
    snapshot_read_modes: tuple[str, ...] = weighted({SOURCES: 1, DEFAULT_MODE: 3, "highest": 1})
    # Most locks return values, which gives the model an answer to check.
    lock_modes: tuple[str, ...] = weighted({DEFAULT_MODE: 1, "values": 2})
    # Locks that draw a second key, so that one key can be locked while the other is refused.
    second_lock_key_percent: int = 25
    # Pessimistic transactions that take a fair lock before each put and delete, as TiDB does by default.
    fair_txn_percent: int = 35

    # Writes whose statement is rolled back. Rare, because that concerns only client-go's buffer.
    undone_write_percent: int = 8
    # Pessimistic calls that first lock their key in a statement that is rolled back, as when TiDB retries one.
    undone_lock_percent: int = 20
    # Rollbacks of such a lock that arrive only after the call, which then meets its own transaction's lock.
    late_undo_percent: int = 65

    # Transactions that end in a rollback. Rare, because most promises are about commits.
    rollback_percent: int = 8
    # Async commit comes most often, because there other clients work out the outcome from the locks.
    commit_modes: tuple[str, ...] = weighted({COMMITS: 1, DEFAULT_MODE: 1, "async": 2, "one-phase": 1})

    # Reads and lock requests that get a fault. Few are abandoned, so that most transactions reach their commit.
    call_fault_percent: int = 25
    call_faults: tuple[str, ...] = weighted({"lose": 6, "hold": 3, "abandon": 1})
    # Commits that get a fault. Most are held or abandoned, because only then do other calls meet their locks.
    commit_fault_percent: int = 85
    commit_faults: tuple[str, ...] = weighted({"hold": 4, "abandon": 3, "lose": 1})
    # Faults of commits that hit the commit or rollback request, when the locks are in place. The others hit a prewrite.
    decision_fault_percent: int = 60
    # The chance for each key of a held call that a reader reads it meanwhile, and so may meet its lock.
    read_while_held_percent: int = 75
    # Transactions whose locks expire at once. That matters most if one is held or abandoned, so others meet its locks.
    short_lifetime_percent: int = 20
    short_lifetime_if_stopped_percent: int = 65
    # Transactions whose requests arrive again after their end, and the chance of each kind of request then. Often
    # several kinds come, because one late request leaves a lock and only the next one does harm with it.
    repeat_percent: int = 35
    repeated_kind_percent: int = 65


WEIGHTS: Final = FuzzWeights()
