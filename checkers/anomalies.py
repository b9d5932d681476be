"""The table of all anomalies: what each one means, which checkers report it, and which models it rules out.

A new anomaly needs an entry here and nowhere else: reports, ``quorumquake list anomalies`` and
``docs/anomalies.md`` are made from this table.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from quorumquake.checkers.models import (
    CAUSAL,
    EVENTUAL,
    GRID,
    LINEARIZABLE,
    MONOTONIC_READS,
    MONOTONIC_WRITES,
    ORDERS,
    READ_ATOMIC,
    READ_COMMITTED,
    READ_UNCOMMITTED,
    READ_YOUR_WRITES,
    SEQUENTIAL,
    SESSION_READ_ATOMIC,
    SNAPSHOT_ISOLATION,
    STRONG_READ_ATOMIC,
    STRONG_SNAPSHOT_ISOLATION,
    STRONG_TRANSACTIONAL_CAUSAL,
    TRANSACTIONAL_CAUSAL,
    WRITES_FOLLOW_READS,
    stronger,
)


class Description(NamedTuple):
    """An anomaly.

    Attributes:
        checkers: the names of the checkers that report it.
        heading: its name in words.
        sentence: what happened.
        breaks: the weakest consistency model that it rules out; None if there is none, or not always the same.
        fails_with: for a finding that is only reported by default, the option whose value ``fail`` changes that.
        timed: whether it rests on a deadline, so that it proves nothing on a crowded machine.
        is_stall: whether its incident is a stall.
    """

    checkers: str
    heading: str
    sentence: str
    breaks: str | None = None
    fails_with: str = ""
    timed: bool = False
    is_stall: bool = False


_TXNS: Final = "strict-serializability, list-append, rw-register"
_INFERRED: Final = "list-append, rw-register"
_DATED: Final = "strict-serializability, snapshots"  # compare what was read with the timestamps of TiKV

# The cycles of dependencies, with the row of ``checkers.models.GRID`` that forbids them.
_CYCLES: Final = frozendict({
    "G0": (0, "Dirty write", "Transactions overwrote each other's writes in a cycle."),
    "G1c": (1, "Cyclic information flow", "Transactions read each other's writes in a cycle."),
    "G-single": (2, "Read skew", "A transaction saw only a part of what another one wrote."),
    "G-nonadjacent": (2, "Long fork", "Two transactions saw the same writes in opposite orders."),
    "G2-item": (3, "Write skew", "Transactions read what the others then changed, and all of them committed."),
})
_WITH_ORDER: Final = frozendict({
    "process": "The contradiction depends on the order in which one process ran two of them.",
    "realtime": "The contradiction depends on real time: one of them ended before another one began.",
})
_WITH_OWN_WORDS: Final = frozendict({
    "G-single-process": (
        "Session read backwards",
        "A process missed a write that it had already seen or made itself.",
    ),
    "G-single-realtime": ("Stale read", "A transaction missed a write that was committed before it began."),
})


def _cycles() -> dict[str, Description]:
    """Return the description of each cycle anomaly by its name, such as ``G0``, ``G0-process`` or ``G0-realtime``."""
    found = {}
    for column, order in enumerate(ORDERS):
        for cycle, (row, heading, sentence) in _CYCLES.items():
            name = f"{cycle}-{order}" if order else cycle
            words = _WITH_OWN_WORDS.get(name, (heading, f"{sentence} {_WITH_ORDER[order]}" if order else sentence))
            found[name] = Description(_TXNS, f"{words[0]} ({name})", words[1], GRID[row][column])
    return found


_OF_TRANSACTIONS: Final = frozendict({
    "lost-update": Description(f"{_TXNS}, schema", "Lost update",
        "Several transactions replaced the same version of a record, so all of their updates but one are lost.",
        SNAPSHOT_ISOLATION),
    "G1a": Description(f"{_TXNS}, snapshots, scans, schema", "Aborted read (G1a)",
        "A transaction read a value that an aborted transaction had written.", READ_COMMITTED),
    "G1b": Description(_INFERRED, "Intermediate read (G1b)",
        "A transaction read a value that its writer replaced before it committed.", READ_COMMITTED),
    "garbage-read": Description(f"{_TXNS}, scans", "Garbage read",
        "A transaction read a value that was never written.", READ_UNCOMMITTED),
    **_cycles(),
    "no-version-order": Description(_TXNS, "No possible order of writes",
        "No order of the writes to each record explains what the transactions read."),
    "fractured-read": Description(_TXNS, "Fractured read",
        "A transaction saw a part of what another one wrote, but missed the rest.", READ_ATOMIC),
    "fractured-read-process": Description(_TXNS, "Own earlier write missed (fractured-read-process)",
        "A transaction missed a write that its process had made in an earlier transaction.", SESSION_READ_ATOMIC),
    "fractured-read-realtime": Description(_TXNS, "Committed write missed (fractured-read-realtime)",
        "A transaction missed a write that was committed before it began.", STRONG_READ_ATOMIC),
    "causality-violation": Description(_TXNS, "Causality violation",
        "A transaction saw a write, but missed one on which that depends.", TRANSACTIONAL_CAUSAL),
    "causality-violation-realtime": Description(_TXNS, "Causality violation (causality-violation-realtime)",
        "A transaction saw a write, but missed one that had committed before that write or a cause of it began.",
        STRONG_TRANSACTIONAL_CAUSAL),
    "internal": Description(_INFERRED, "Internal contradiction",
        "A transaction did not see its own earlier reads or writes.", READ_ATOMIC),
    "duplicate-elements": Description("list-append", "Duplicate elements",
        "A list contains an element twice that was appended once.", READ_UNCOMMITTED),
    "incompatible-order": Description("list-append", "Incompatible orders",
        "Transactions read the elements of a list in orders that contradict each other or the order of the appends.",
        READ_COMMITTED),
    "dirty-update": Description("list-append", "Dirty update",
        "A transaction committed a write on top of a write that was aborted.", READ_COMMITTED),
    "cyclic-versions": Description("rw-register", "Cyclic versions (cyclic-versions)",
        "The versions of a record replaced each other in a cycle, which is impossible.", READ_UNCOMMITTED),
    "future-read": Description(f"{_TXNS}, snapshots, scans", "Future read",
        "A transaction read a value that was only written later.", READ_COMMITTED),
    "stale-read": Description(f"{_DATED}, scans", "Stale read",
        "A read missed data that was committed before its timestamp.", STRONG_SNAPSHOT_ISOLATION),
    "missed-commit": Description("freshness", "Stale read (missed-commit)",
        "A transaction read a version that is older than a write that was acknowledged before it began."),
    "commit-order": Description(_DATED, "Wrong order of commit timestamps",
        "A transaction replaced a version that was not the latest before its own commit timestamp.",
        STRONG_SNAPSHOT_ISOLATION),
    "duplicate-commit-ts": Description(_DATED, "Duplicate commit timestamp",
        "Two versions of one key have the same commit timestamp.", STRONG_SNAPSHOT_ISOLATION),
    "commit-before-start": Description(_DATED, "Commit before start",
        "A transaction committed at a timestamp that is not above the one at which it read.",
        STRONG_SNAPSHOT_ISOLATION),
})  # fmt: skip
_OF_ACCOUNTS: Final = frozendict({
    "wrong-total": Description("balance, totals, backups, escrow, money, old-snapshots, schema", "Wrong total",
        "The balances in one read do not add up to the total: money appeared or vanished.", SNAPSHOT_ISOLATION),
    "negative-balance": Description("balance, totals, money", "Negative balance",
        "An account was overdrawn, although every transfer checks the balance."),
    "missing-account": Description("balance, disaster, totals, money", "Missing account",
        "A read did not return an account that it asked for."),
    "impossible-balances": Description("totals", "Impossible balances",
        "A read shows a transfer twice, a failed or a later one, or a change that no transfer explains.",
        SNAPSHOT_ISOLATION),
    "lost-or-repeated-transfer": Description("totals", "Lost or repeated transfer",
        "A read after the last transfer does not hold each acknowledged transfer exactly once.",
        STRONG_SNAPSHOT_ISOLATION),
    "stale-balances": Description("totals", "Stale balances",
        "A read does not hold each transfer that was acknowledged before it began exactly once.",
        STRONG_SNAPSHOT_ISOLATION),
    "unexpected-account": Description("balance", "Unexpected account",
        "A read returned an account that was never created."),
    "corrupt": Description("balance", "Corrupt record",
        "The database returned a damaged record: its checksum or its form is wrong."),
    "wrong-arithmetic": Description("balance", "Wrong arithmetic",
        "A transfer wrote balances that do not follow from those that it read."),
    "wrong-transfer": Description("balance", "Wrong transfer",
        "A transfer moved another amount or direction than was requested."),
    "wrong-refusal": Description("balance", "Wrong refusal",
        "A transfer failed for lack of money although the balance that it read was enough."),
    "half-commit": Description("client-anomaly", "Half commit",
        "A transaction was reported as committed, but a part of it, or all, is missing."),
    "false-failure": Description("client-errors", "False failure",
        "The client library reported that a commit had failed, but the transaction took effect."),
    "repeated-write": Description("client-errors", "Repeated write",
        "The client library sent a raw write again: it took effect twice, or a swap was reported as not swapped."),
})  # fmt: skip
_OF_REGISTERS: Final = frozendict({
    "own-write-missed": Description("registers", "Own write missed",
        "A process did not see its own write.", READ_YOUR_WRITES),
    "non-monotonic-read": Description("registers", "Session read backwards (non-monotonic-read)",
        "A process read an older value than it had read before.", MONOTONIC_READS),
    "non-monotonic-write": Description("registers", "Writes out of order (non-monotonic-write)",
        "A process saw a write, but missed an earlier write of the same writer.", MONOTONIC_WRITES),
    "cause-missed": Description("registers", "Cause missed",
        "A process saw a write, but missed what its writer had read before.", WRITES_FOLLOW_READS),
    "ThinAirRead": Description("registers, linearizability", "Value out of thin air (ThinAirRead)",
        "A read returned a value that no operation wrote, or only a failed one.", CAUSAL),
    "CyclicCO": Description("registers, linearizability", "Cyclic causes (CyclicCO)",
        "Operations caused each other in a cycle, which is impossible.", CAUSAL),
    "WriteCOInitRead": Description("registers", "Initial value (WriteCOInitRead)",
        "A read returned the initial value although it depends on a write to the same record.", CAUSAL),
    "WriteCORead": Description("registers", "Overwritten value (WriteCORead)",
        "A read returned a value although it depends on a later write to the same record.", CAUSAL),
    "double-cas": Description("registers, linearizability", "Double cas",
        "Two compare-and-sets replaced the same value, which was written only once.", SEQUENTIAL),
    "non-sequential": Description("registers", "Not sequential",
        "No order of all operations keeps the order of each process and fits the results.", SEQUENTIAL),
    "not-converged": Description("registers", "Not converged",
        "The final reads of a record returned different values.", EVENTUAL),
    "stale-final-read": Description("registers", "Stale final read",
        "A final read returned an overwritten value.", EVENTUAL),
    "non-linearizable": Description("registers, linearizability, set", "Not linearizable",
        "No order of the operations on a record fits both their results and their times.", LINEARIZABLE),
})  # fmt: skip
_OF_COLLECTIONS: Final = frozendict({
    "lost": Description("set, queue", "Lost element",
        "An element that was acknowledged or already read has disappeared."),
    "duplicated": Description("set, queue, timestamps", "Duplicated element",
        "An element was returned more often than it was added, or a timestamp was given twice."),
    "unexpected": Description("set, queue, rows", "Unexpected element",
        "An element was returned that no operation had added by then, or only a failed one."),
    "out-of-order": Description("queue, timestamps", "Out of order",
        "Two elements of a queue, or two timestamps, were returned in the wrong order."),
    "out-of-bounds": Description("counter", "Out of bounds",
        "A read of a counter returned a value that no possible set of adds explains."),
    "acquired-while-held": Description("lock", "Acquired while held",
        "A process acquired a lock that another process, or it itself, held.", LINEARIZABLE),
    "released-while-free": Description("lock", "Released while free",
        "A process released a lock that no process held.", LINEARIZABLE),
})  # fmt: skip
_OF_PAYMENTS: Final = frozendict({
    "overdrawn": Description("balances", "Overdrawn account",
        "An account was below zero, although every withdrawal checks the balance."),
    "wrong-balance": Description("audit, balances, disaster, money, old-snapshots", "Wrong balance",
        "The balance of an account does not follow from what was paid in and out."),
    "frozen-for-ever": Description("escrow", "Money frozen for ever", "A payment was neither confirmed nor cancelled."),
    "two-outcomes": Description("escrow", "Confirmed and cancelled", "A payment was both confirmed and cancelled."),
    "wrong-frozen": Description("escrow", "Wrong frozen amount",
        "The frozen money of an account does not fit its open payments."),
    "other-answer": Description("payments", "Another answer",
        "A repeated order got another answer than the first time."),
    "paid-twice": Description("payments", "Paid twice", "An order was paid more than once."),
    "lost-payment": Description("payments, escrow", "Lost payment", "An order was acknowledged, but never paid."),
    "executed-twice": Description("money", "Transfer executed twice",
        "The service carried out a repeated request again."),
    "lost-transfer": Description("audit, money", "Lost transfer",
        "A transfer was acknowledged, but it was not carried out, or has disappeared."),
    "half-transfer": Description("audit", "Half transfer",
        "The audit found the debit of a transfer without its credit, or the reverse."),
    "unexpected-evidence": Description("audit", "Unexpected evidence",
        "The audit found a debit, a credit or a key that no transfer had written."),
    "refused-but-executed": Description("audit, money, escrow, payments", "Refused, but executed",
        "A transfer or a payment was reported as failed, but it was carried out."),
    "forged-credentials": Description("credentials", "Forged credentials accepted",
        "The service carried out a payment with forged credentials."),
    "limit-exceeded": Description("limit", "Limit exceeded",
        "The gateway accepted more requests in a second than its limit allows."),
    "log-of-failed-order": Description("audit-log", "Record of a failed order",
        "The log has a record of an order that failed."),
    "missing-record": Description("audit-log", "Missing record",
        "An order took effect, but the log has no record of it."),
    "log-out-of-order": Description("audit-log", "Log out of order",
        "The records of the log are not in the order of the orders."),
    "log-differs": Description("audit-log", "Log and balances differ", "A balance is not what the log says."),
    "single-entry": Description("audit-log", "Single entry", "A record of the log has only one side of a payment."),
})  # fmt: skip
_OF_DATA: Final = frozendict({
    "lost-key": Description("audit-log, backups, balances, escrow, old-snapshots, payments, scans, stock",
        "Lost key", "A key was absent, although it was committed and never deleted."),
    "returned-key": Description("scans", "Deleted key returned",
        "A read returned a key with a value that had been deleted before.", STRONG_SNAPSHOT_ISOLATION),
    "skipped-key": Description("scans", "Skipped key",
        "A scan left out a key of its range, although the key existed.", STRONG_SNAPSHOT_ISOLATION),
    "wrong-scan": Description("scans", "Wrong scan",
        "A scan returned keys outside of its range, in the wrong order, twice, or more than its limit."),
    "wrong-rows": Description("table", "Wrong rows",
        "The coprocessor returned other rows of a table than the transfers imply at its timestamp."),
    "wrong-index": Description("table", "Wrong index",
        "The coprocessor returned other entries of an index, or rows for them, than the transfers imply."),
    "wrong-sum": Description("table", "Wrong sum",
        "The coprocessor returned another sum or count of a range than the transfers imply at its timestamp."),
    "stale-cache": Description("table", "Stale hit of the cache",
        "A store confirmed a cached answer of the coprocessor that was wrong at the new timestamp."),
    "damaged-answer": Description("table", "Damaged answer",
        "An answer of the coprocessor cannot be decoded, or has a row that no transfer wrote."),
    "lost-value": Description("values", "Lost long value",
        "A read found a version, but not its value, although garbage collection had not passed its timestamp."),
    "damaged-value": Description("values", "Damaged long value",
        "A read returned a value whose padding is not the one that was written."),
    "inconsistent-data": Description("tidb", "Inconsistent data",
        "TiDB answered with an error that says that a row and an index, or a row and its own reads, disagree."),
    "old-data-changed": Description("old-data", "Old data changed",
        "A key of an earlier epoch of a long run was lost or has changed, although nothing wrote it."),
    "cold-key-changed": Description("cold-keys", "Cold key changed",
        "A key beside the workload was lost, has changed, has come back, or was read with an outdated value."),
    "surviving-lock": Description("settling", "Surviving lock",
        "After the faults, an expired lock stayed although a store acknowledged its removal again and again."),
    "lost-row": Description("rows", "Lost row", "A row was acknowledged, but a later read does not have it."),
    "doubled-row": Description("rows", "Doubled row", "A row was written once, but it is there twice."),
    "sold-twice": Description("stock", "Sold twice", "The same piece was sold to two customers."),
    "oversold": Description("stock", "Oversold", "More was sold than was in stock."),
    "wrong-stock": Description("stock", "Wrong stock",
        "The final stock does not follow from the sales and deliveries."),
    "changed-snapshot": Description("old-snapshots", "Changed snapshot",
        "Two reads at the same timestamp returned different data."),
    "wrong-backup": Description("backups", "Torn backup", "A backup does not show one moment: its total is wrong."),
    "wrong-restore": Description("backups", "Wrong restored copy", "The restored copy differs from the backup."),
    "wrong-replica": Description("changes", "Wrong data on a replica",
        "On one replica, a key does not have the value that follows from the acknowledged changes."),
    "replicas-differ": Description("replicas", "Replicas differ",
        "A key has another value on another replica, at the same timestamp."),
})  # fmt: skip
_OF_FEED: Final = frozendict({
    "feed-missing-write": Description("change-feed", "Write missing from the feed",
        "The resolved timestamp of the change feed passed a committed write that the feed had not sent."),
    "feed-phantom-write": Description("change-feed", "Uncommitted write in the feed",
        "The change feed sent a write as committed that was rolled back or never written."),
    "feed-wrong-write": Description("change-feed", "Wrong write in the feed",
        "The change feed sent a write with another value or commit timestamp than it had."),
    "feed-wrong-old-value": Description("change-feed", "Wrong old value in the feed",
        "The change feed sent an old value that is not the version before the write."),
    "feed-wrong-copy": Description("change-feed", "Copy differs from a snapshot",
        "A copy that applied the change feed differs from what a read returned at the same timestamp."),
    "feed-wrong-total": Description("change-feed", "Wrong total in the copy",
        "A copy that applied the change feed up to a resolved timestamp has too much or too little money."),
})  # fmt: skip
_OF_BACKUPS: Final = frozendict({
    "log-backup-missing-write": Description("tikv-backups", "Write missing from the log backup",
        "A store announced a checkpoint, and the files of the log backup lacked an earlier commit."),
    "log-backup-phantom-write": Description("tikv-backups", "Uncommitted write in the log backup",
        "The log backup has a commit of a write that was rolled back or never written."),
    "log-backup-wrong-write": Description("tikv-backups", "Wrong write in the log backup",
        "The log backup has a write with another value or commit timestamp than it had."),
    "log-backup-damaged-file": Description("tikv-backups", "Damaged file in the log backup",
        "A file of the log backup is shorter than its metadata says, or has another hash."),
    "backup-differs": Description("tikv-backups", "Backup differs from the commits",
        "A full or incremental backup succeeded with another checksum, count or size than the commits give."),
    "wrong-checksum": Description("tikv-backups", "Wrong checksum",
        "The coprocessor returned another checksum, count or size than the commits give."),
    "restore-differs": Description("tikv-backups", "Restored data differs from the commits",
        "After a restore to a point in time, a replica has other values than the commits had left at that point."),
    "ingest-differs": Description("tikv-backups", "Wrong result of an ingest",
        "A replica lacks an ingested key, has only a part of a request, or has a key of a refused one."),
    "stalled-checkpoint": Description("tikv-backups", "Stalled log backup",
        "After the faults, the checkpoint did not advance within its bound, although nothing held it back.",
        timed=True, is_stall=True),
})  # fmt: skip
_OF_PROGRAMS: Final = frozendict({
    "uncommitted-read": Description("fuzz, weak-reads", "Read of an uncommitted value",
        "A call returned a value that no transaction had committed."),
    "wrong-snapshot": Description("fuzz", "Wrong snapshot",
        "A read did not return the newest version at its timestamp."),
    "stale-snapshot": Description("fuzz", "Stale snapshot",
        "A snapshot that was taken after a commit had returned lies before that commit."),
    "outdated-answer": Description("fuzz, weak-reads", "Outdated answer",
        "A lock, or a get at the highest timestamp, missed a commit that came before it."),
    "missed-conflict": Description("fuzz", "Missed conflict",
        "A transaction committed, although another one had written a key that it wrote or locked."),
    "duplicate-insert": Description("fuzz", "Duplicate insert", "An insert of a key that existed was committed."),
    "wrong-retry": Description("fuzz", "Wrong answer to a repeated request",
        "A request was repeated after its answer was lost, and got an answer that it could not have got at first."),
    "lost-lock": Description("fuzz", "Broken rule: lost lock",
        "A pessimistic lock vanished without a request, an expiry, a restart, or a change of its leader or region.",
        fails_with="broken-rules"),
    "stuck-call": Description("fuzz", "Call that does not return",
        "A call repeatedly stayed open, although it had no live transaction or lock to wait for.", timed=True),
    "wrong-record": Description("fuzz", "Wrong record",
        "A record is missing, differs from what its transaction sent, or has no transaction."),
    "torn-commit": Description("fuzz", "Torn commit",
        "A transaction committed only some of its keys, or at several timestamps."),
    "wrong-outcome": Description("fuzz", "Wrong outcome",
        "The store reported a commit or a rollback of a transaction, but its records show another outcome."),
    "wrong-timestamp": Description("fuzz", "Wrong commit timestamp",
        "The store chose a commit timestamp below the client's minimum, or above PD's next timestamp."),
    "missed-assertion": Description("fuzz", "Missed assertion",
        "A transaction committed, although its assertion that a key exists or is absent was false."),
    "wrong-error": Description("fuzz", "False error",
        "The store refused a request without a cause, or for a lock, a record or a key that was not in its way."),
    "wrong-lock": Description("fuzz", "Wrong lock",
        "The store showed, missed or ended a lock in a way that contradicts its earlier answers."),
    "feed-missing-rollback": Description("fuzz", "Rollback missing in the change feed",
        "A subscription got a prewrite, but not its rollback."),
    "feed-passed-lock": Description("fuzz", "Resolved timestamp beyond a lock",
        "A resolved timestamp passed a lock whose transaction could still commit below it."),
    "lock-stays": Description("fuzz", "Lock that cannot be resolved",
        "A lock was still there after the garbage collection had resolved it by force."),
    "feed-stalled": Description("fuzz", "Stalled change feed",
        "A subscription repeatedly did not send a row, advance its resolved timestamp, or end with its region.",
        timed=True),
    "wrong-raw-answer": Description("fuzz", "Wrong answer of RawKV",
        "A raw call of the only client did not return what that client had written."),
    "change": Description("fuzz", "Change between two builds",
        "Two builds repeatedly gave different answers to the same requests, and both kept TiKV's guarantees.",
        fails_with="changes"),
})  # fmt: skip
_OF_DRIVERS: Final = frozendict({
    "driver-failure": Description("client-library", "Driver failed",
        "The driver of the client library crashed, hung or broke the driver protocol."),
    "unresolved-lock": Description("client-library", "Expired lock not resolved",
        "The client library failed at an expired lock, although the stores answered all its requests."),
    "wrong-result": Description("client-library", "Wrong result of the library",
        "The client library returned a value or a timestamp that the cluster had not given it."),
    "wrong-write": Description("client-library", "Wrong write of the library",
        "The client library left out a write, or sent one that the application had not asked for."),
    "protocol-breach": Description("client-library", "Breach of the commit protocol",
        "The client library sent a request that can break the atomicity or the isolation of a transaction."),
    "client-damage": Description("client-library", "Damage by the library",
        "A checker found an anomaly that a proven mistake of the client library can explain."),
})  # fmt: skip
_OF_CLUSTER: Final = frozendict({
    "server-crash": Description("servers", "Server crashed",
        "A server crashed, although it must survive all faults of this run."),
    "statement-panic": Description("panics", "Statement panicked",
        "TiDB recovered from a panic in a statement. The server went on, and the client got an error."),
    "unreadable-data": Description("servers", "Server cannot start from its data",
        "After a fault of its disk was healed, a server gave up each start because of its own files."),
    "broken-rule": Description("rules", "Broken rule",
        "The messages between the stores break a rule of Raft or of transactions, whether or not a client saw harm.",
        fails_with="broken-rules"),
    "leaked-snapshots": Description("leaks", "Leaked snapshots of RocksDB",
        "An idle store keeps a snapshot of its engine, so compactions cannot drop old data.",
        fails_with="leaks", timed=True),
    "leaked-requests": Description("leaks", "Leaked requests",
        "An idle store keeps commands in its scheduler, or requests that wait for a lock.",
        fails_with="leaks", timed=True),
    "leaked-subscriptions": Description("leaks", "Leaked subscriptions",
        "After all subscribers have ended, a store keeps connections, regions or buffers of the change feed.",
        fails_with="leaks", timed=True),
    "leaked-files": Description("leaks", "Leaked files",
        "An idle store keeps files of Raft snapshots or of imports that nothing can use any more.",
        fails_with="leaks", timed=True),
    "leaked-replicas": Description("leaks", "Leaked replicas",
        "An idle store keeps a replica that its region has removed, or the data of a destroyed one.",
        fails_with="leaks", timed=True),
    "lost-in-sync": Description("disaster", "Loss in the state sync",
        "DR Auto-Sync guaranteed no loss, and a transfer did not survive the loss of the first site whole."),
    "wrong-recovery-point": Description("disaster", "Wrong recovery point",
        "After a flashback or a restore, the bank is not its history up to that timestamp."),
    "acknowledged-without-second-site": Description("disaster", "Acknowledged without the second site",
        "A transfer succeeded while the two sites were apart, and PD's state demanded both."),
    "timestamps-went-back": Description("disaster", "Timestamps went back",
        "A PD that was rebuilt from one member gave out a timestamp that the lost members had long passed."),
    "recovery-failed": Description("disaster", "Recovery failed",
        "PD gave an unsafe recovery up, or a region did not serve after it.", timed=True),
    "verify-failed": Description("program", "Your check failed",
        "The command of --verify passed before the faults, and failed after the healing."),
    "upgrade-failed": Description("upgrade", "Upgrade failed",
        "A node panics whenever it starts with the new release."),
    "slow-recovery": Description("recovery", "Slow recovery", "The cluster needed too long after the last fault.",
        timed=True),
    "misplaced-replica": Description("placement", "Misplaced replica",
        "A replica was in a zone that the placement rules forbid."),
})  # fmt: skip

_OF_STALLS: Final = frozendict({
    "stalled-region": Description("progress, takeover", "Stalled region",
        "A region did not serve within the bound, although its majority was healthy and connected.",
        timed=True, is_stall=True),
    "stalled-key": Description("progress", "Stalled key",
        "A key could not be read and locked within the bound, although its region served and no live lock held it.",
        timed=True, is_stall=True),
    "stalled-replica": Description("progress", "Stalled replica",
        "After the faults, a replica applied nothing although it was behind, or served no read, within the bound.",
        timed=True, is_stall=True),
    "stalled-timestamps": Description("progress, takeover", "Stalled timestamps",
        "PD gave no current timestamp within the bound, although its majority was healthy and connected.",
        timed=True, is_stall=True),
    "stalled-resolved-ts": Description("progress", "Stalled resolved timestamp",
        "A region took writes, but its resolved timestamp stood still for the bound, and no live lock held it back.",
        timed=True, is_stall=True),
    "stalled-agreement": Description("progress", "Members that disagree",
        "While nothing wrote, replicas or PD did not agree on a leader, an epoch or the log within the deadline.",
        timed=True, is_stall=True),
    "stalled-read": Description("progress", "Stalled read",
        "While nothing wrote, a replica that agreed with its leader served no read within the bound.",
        timed=True, is_stall=True),
    "stalled-safe-ts": Description("progress", "Stalled safe timestamp",
        "While nothing wrote, a replica's safe timestamp did not advance to the oldest lock or the present in time.",
        timed=True, is_stall=True),
    "stalled-library": Description("progress", "Stalled client library",
        "The client library kept failing to write a key, while an unchanged leader served direct requests for it.",
        timed=True, is_stall=True),
    "diverged-records": Description("progress, storm", "Diverged records",
        "Two replicas had applied the same Raft log, but had different records above the safe point."),
    "serving-removed-replica": Description("storm", "Removed replica that serves",
        "A replica served a read at a new timestamp after it was removed, or after its region was merged away."),
})  # fmt: skip

_OF_SCHEMA: Final = frozendict({
    "rows-differ": Description("schema", "Rows differ",
        "A read of a table missed rows that acknowledged writes had left, or returned others."),
    "ways-differ": Description("schema", "Ways to a row differ",
        "At one snapshot, an index, a lookup or an added column gave another answer than a scan of the table."),
    "wrong-count": Description("schema", "Wrong count of rows",
        "A write affected more or fewer rows than its transaction had read for it."),
    "false-duplicate": Description("schema", "False duplicate",
        "A write or a schema change failed with a duplicate key, although no other row had that key."),
    "repeated-id": Description("schema", "Repeated ID",
        "TiDB generated an ID that it had already given to a committed row."),
    "broken-constraint": Description("schema", "Broken constraint",
        "A write passed, or a table has rows, that a unique index, NOT NULL or CHECK forbids."),
    "wrong-schema": Description("schema", "Wrong schema",
        "A table's definition is not what the successful statements made it, or a failed one left a trace."),
    "stalled-job": Description("schema", "Stalled job",
        "The job of a schema change did not end, long after the last fault and the last load.", timed=True),
})  # fmt: skip

GROUPS: Final[Mapping[str, Mapping[str, Description]]] = frozendict({
    "Transactions": _OF_TRANSACTIONS,
    "Accounts": _OF_ACCOUNTS,
    "Registers": _OF_REGISTERS,
    "Sets, counters, queues, timestamps and locks": _OF_COLLECTIONS,
    "Payments": _OF_PAYMENTS,
    "Stored data": _OF_DATA,
    "Schema changes": _OF_SCHEMA,
    "The change feed": _OF_FEED,
    "TiKV's backups": _OF_BACKUPS,
    "Stalls and replicas": _OF_STALLS,
    "Programs of fuzz": _OF_PROGRAMS,
    "Libraries behind a driver": _OF_DRIVERS,
    "The cluster": _OF_CLUSTER,
})
ANOMALIES: Final[Mapping[str, Description]] = frozendict({
    name: entry for table in GROUPS.values() for name, entry in table.items()
})

# Reports list anomalies in the order of the table, those that rule out a model first.
_RANK: Final = frozendict({name: rank for rank, (name, entry) in enumerate(ANOMALIES.items()) if entry.breaks})


def anomaly_names() -> list[str]:
    """Return the names of all anomalies that quorumquake reports. Workloads of users can report others."""
    return list(ANOMALIES)


def rules_out(anomaly: str) -> list[str]:
    """Return the models that an anomaly rules out, the weakest first; there may be none."""
    model = ANOMALIES[anomaly].breaks if anomaly in ANOMALIES else None
    return stronger(model) if model else []


def failing_option(anomaly: str) -> str:
    """Return the option that makes an advisory finding fail a run; empty for all other anomalies."""
    return ANOMALIES[anomaly].fails_with if anomaly in ANOMALIES else ""


def rests_on_time(anomaly: str) -> bool:
    """Return whether a crowded machine can cause this anomaly in a sound cluster."""
    return anomaly in ANOMALIES and ANOMALIES[anomaly].timed


def rank(anomaly: str) -> int:
    """Return the place of an anomaly in a list that starts with the gravest."""
    return _RANK.get(anomaly, len(ANOMALIES))
