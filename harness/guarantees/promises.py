"""The promises of a payment system on TiKV, each with the workloads that test it."""

from typing import Any, Final

import msgspec

from quorumquake.nemesis.fault import Wording
from quorumquake.workloads.escrow import CoordinatorCrashed

# Faults that a workload causes itself, on any cluster, by the error with which its history records them.
WORKLOAD_FAULTS: Final[frozendict[str, Wording]] = frozendict({
    CoordinatorCrashed.word: ("crashed coordinator", "crashed coordinators")
})


class Guarantee(msgspec.Struct, frozen=True):
    """A promise that ``quorumquake guarantees`` tests, with the workloads and faults that test it.

    Attributes:
        name: its name in ``--only``.
        promise: the guarantee, in the words of a payments team.
        attempt: what clients do, with or without faults.
        broken: what would break the promise.
        workloads: the workloads that test it, each with its options.
        nemesis: the faults; None: all faults that the cluster can have.
        stores: how many TiKV stores it needs at least.
        faults: kinds of faults, also from ``WORKLOAD_FAULTS``. If there are any, a run must verify one of them.
        options: further options of its runs, as fields of ``RunOptions``.
        risk: what its test can do to a cluster. On a user's own cluster, the test runs only if ``--only`` names it.
    """

    name: str
    promise: str
    attempt: str
    broken: str
    workloads: tuple[tuple[str, dict[str, Any]], ...]
    nemesis: tuple[str, ...] | None = None
    stores: int = 1
    faults: tuple[str, ...] = ()
    options: dict[str, Any] = {}
    risk: str = ""


GUARANTEES: Final = (
    Guarantee(
        "transfers",
        "A transfer is atomic across regions.",
        "Clients move money between accounts in different regions, and read all accounts in four ways.",
        "The total of all accounts changes, or a read sees half a transfer.",
        (("bank", {}),),
    ),
    Guarantee(
        "deductions",
        "A deduction never overdraws an account.",
        "Many clients withdraw from a few accounts that are nearly empty.",
        "A balance is negative, or a deduction is lost.",
        (("withdraw", {}),),
    ),
    Guarantee(
        "two-phase-payments",
        "A frozen payment ends although its coordinator crashes.",
        "Coordinators crash or pause between the two phases, and other processes cancel what they left behind.",
        "Money stays frozen for ever, or a payment is both confirmed and cancelled.",
        (("escrow", {}),),
        faults=(CoordinatorCrashed.word,),
    ),
    Guarantee(
        "one-execution",
        "A payment order is executed once, however often and by whomever it is sent.",
        "Several clients send the same orders again and again, first those without an answer.",
        "An order is paid twice or lost, or a repetition gets another answer.",
        (("idempotent", {}), ("idempotent", {"lock": "ttl"})),
    ),
    Guarantee(
        "audit-log",
        "The audit log has every change, in order, and none that did not happen.",
        "Clients post orders by double entry, and compare the log with the balances.",
        "The log and the balances differ.",
        (("ledger", {"accounts": 32}),),  # with fewer, most orders conflict on a slow cluster
    ),
    Guarantee(
        "old-snapshots",
        "A snapshot at a timestamp shows one moment, and the same one later.",
        "Clients read all accounts at old timestamps again and again, during transfers and garbage collection.",
        "A snapshot changes, or its total is wrong.",
        (("time-travel", {}),),
    ),
    Guarantee(
        "timestamps",
        "Timestamps grow.",
        "Several clients take timestamps at the same time.",
        "A timestamp is not above one that was returned before.",
        (("tso", {}),),
        ("pd", "clock", "pause", "partition"),
    ),
    Guarantee(
        "acknowledged-writes",
        "An acknowledged write survives the loss of a minority.",
        "Clients write registers, lists and a set, and read them.",
        "A write is lost, or a read is stale.",
        (("register", {}), ("append", {}), ("set", {})),
        faults=("kill",),
    ),
    Guarantee(
        "bulk-writes",
        "Single, batch and concurrent batch writes differ in speed, not in safety.",
        "Clients write rows in all three ways, and again if they get no answer.",
        "An acknowledged row is missing, or a row is there twice.",
        (("ingest", {}),),
    ),
    Guarantee(
        "local-caches",
        "A local cache beside a pessimistic lock stays correct.",
        "Clients sell pieces of a few items under locks, and each process caches the stock.",
        "A piece is sold twice.",
        (("cache", {}),),
    ),
    Guarantee(
        "consistency-levels",
        "A consistency level is what its name says.",
        "Clients read the same data from leaders, from followers, at old timestamps and from local copies.",
        "A leader or a follower returns old data, or a local copy shows an effect without its cause.",
        (("levels", {}),),
    ),
    Guarantee(
        "replicas",
        "All replicas hold the same data.",
        "Clients change many keys. At the end, all keys are read from each replica in turn.",
        "A key has another value on another replica.",
        (("replicas", {}),),
    ),
    Guarantee(
        "recovery",
        "Recovery is complete and quick.",
        "Clients go on working after the last fault, until the cluster is as fast as before and has all replicas.",
        "It takes longer than --max-recovery (60 s by default).",
        (("recovery", {}),),
        faults=("kill", "pause", "partition"),
    ),
    Guarantee(
        "placement",
        "Data stays where placement rules put it.",
        "Each region must have one replica in each of three zones. Clients ask PD again and again where they are.",
        "A zone has no replica of a region.",
        (("placement", {}),),
        stores=4,
    ),
    Guarantee(
        "snapshot-copies",
        "A snapshot can be copied.",
        "Clients read all accounts at one timestamp, and write them below another prefix, during transfers.",
        "The total or the hash of a copy differs.",
        (("backup", {}),),
    ),
    Guarantee(
        "backups",
        "TiKV's full and incremental backups can be restored.",
        "TiKV backs all accounts up during transfers, and restores them into another range. No log backup runs.",
        "A backup, or a replica of the restored range, differs from the commits.",
        (("bank", {}),),
        options={"backups": True, "no_log_backup": True},  # the log has known bugs, which say nothing about this
    ),
    Guarantee(
        "change-feed",
        "A copy that follows the change feed equals the cluster.",
        "A subscriber follows all accounts during transfers, and subscribes again after each error.",
        "The feed loses or invents a write, or has a wrong old value.",
        (("bank", {}),),
        options={"change_feed": True},
        risk="A subscriber makes stores of some releases panic, and holds back garbage collection.",
    ),
)
# Only a deep run reaches what can break these promises, so they need ``--deep``, or their name in ``--only``.
DEEP_GUARANTEES: Final = (
    Guarantee(
        "deletions",
        "A deleted key stays deleted, and a scan returns every other key.",
        "Clients delete keys, insert them again and scan both ways.",
        "A deleted key returns, or a scan skips a key.",
        (("scans", {}),),
    ),
)
