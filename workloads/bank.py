"""The bank: money moves between accounts, and none may appear or vanish.

Every transfer reads and writes both accounts in one transaction. An optimistic one reads at its start_ts and writes all
it read, so that a conflict is noticed at prewrite; a pessimistic one locks what it reads. Both are therefore strictly
serializable on a store with snapshot isolation.
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from quorumquake.checkers.bank.balance import TotalBalance
from quorumquake.checkers.bank.half_commits import HalfCommits
from quorumquake.checkers.bank.readback import acknowledged_transfers
from quorumquake.checkers.bank.strict_serializability import StrictSerializability
from quorumquake.checkers.kinds import BANK
from quorumquake.checkers.run.stats import Stats
from quorumquake.checkers.streaming.bank import StreamingBank
from quorumquake.cluster.api import Store
from quorumquake.harness.config.option_types import MIXED
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import later
from quorumquake.harness.core.interfaces import PENDING, Checker, Context, Generator, Pending, WorkloadOption
from quorumquake.harness.core.op import INVOKE, NEMESIS, OK, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.bank_client import BankClient, open_accounts
from quorumquake.workloads.parts.bank_record import AccountKeys, RecordCodec, initial_record
from quorumquake.workloads.parts.base import TxnWorkload, accounts_option, read_share
from quorumquake.workloads.parts.epochs import InEpochs
from quorumquake.workloads.parts.hot_account import FEWEST_ACCOUNTS, HOT_NEEDS, HotAccount
from quorumquake.workloads.parts.modes import PLAIN
from quorumquake.workloads.parts.readback import ReadbackGenerator
from quorumquake.workloads.parts.spread_load import SPREAD, UNIFORM, SpreadOperations, Traffic
from quorumquake.workloads.parts.temporary_accounts import TemporaryAccounts

TEMPORARY: Final = 8  # accounts that are opened and closed during a run
VIAS: Final = ("batch_get", "scan", "snapshot", "old-snapshot")  # how all accounts are read
# The ways to read for each value of the option ``scans``.
VIAS_BY_SCANS: Final = frozendict({"forward": VIAS, "both": (*VIAS, "reverse-scan"), "reverse": ("reverse-scan",)})
FINAL_VIAS: Final = ("batch_get", "scan", "snapshot")
FINAL_ATTEMPTS: Final = 30
STRAGGLER_NS: Final = 20 * SECOND  # after the first successful final read, in which other threads may try again
RETRY_NS: Final = 500 * MILLISECOND
OPEN_OR_CLOSE_CHANCE: Final = (1, 10)  # that a transfer creates or deletes a key; most must contend for existing ones
IN_LAST_REGION_CHANCE: Final = (4, 10)  # the same for ``load=spread``, where one of four regions has such transfers


class Accounts(TxnWorkload):
    """The base of workloads whose accounts are the bank's records, and whose histories have the bank's checkers."""

    claim = "strict-serializable"
    kind = BANK
    _layout: AccountKeys
    _codec: RecordCodec

    def stored_key(self, key: Any, epoch: int) -> bytes | None:
        """Return the key of an account in an epoch; None if there is no such account."""
        return self._layout.key_in_epoch(key, epoch) if key in range(len(self._layout.keys)) else None

    def keys_used_by(self, op: Op) -> tuple[list[Any], list[Any]]:
        """Return the accounts that an operation wrote, and those that it asked for."""
        if op.f == "transfer":
            return [op.value["from"], op.value["to"]], [record[0] for record in op.value.get("read", ())]
        return [], op.value["accounts"] if "accounts" in op.value else list(range(len(self._layout.keys)))

    def in_mode(self, f: str, value: dict[str, Any], modes: Mapping[str, Any]) -> tuple[str, dict[str, Any]]:
        """Return the operation with its drawn mode in its value: how a transfer locks, or that a read is stale."""
        if f == "transfer":
            return f, {**value, "mode": modes.get("locks", PLAIN["locks"])}
        return f, {**value, "via": "stale"} if modes.get("read_from") == "stale" else value

    def readback_generator(self, history: History, share: float, anomalies: Sequence[Anomaly]) -> ReadbackGenerator:
        """Return a generator of reads that verify that acknowledged transfers are stored at their commit timestamps.

        It checks the fraction ``share`` of them, or all if there are anomalies.
        """

        def describe(transfer: Op) -> dict[str, Any] | None:
            value = transfer.value
            if value["commit_ts"] < self.oldest_ts():
                return None
            accounts = sorted(record[0] for record in value["write"])
            return {"id": next(self.unique), "of": value["id"], "ts": value["commit_ts"], "accounts": accounts}

        return ReadbackGenerator(history, acknowledged_transfers(history).tolist(), describe, share, anomalies)


class Bank(Accounts, InEpochs):
    """Transfer money between accounts, and read all of them: the total stays the same."""

    name = "bank"
    usual_locks = MIXED
    OPTIONS = (
        accounts_option(8),
        WorkloadOption("total", 800, "the money in all accounts together", minimum=1),
        WorkloadOption("max_transfer", 5, "the largest amount moved at once", minimum=1),
        read_share(),
        WorkloadOption("scans", "forward", "the direction of scans", tuple(VIAS_BY_SCANS)),
        WorkloadOption("lock_runs", 0, "the longest run of lock and rollback records on one account", minimum=0),
        WorkloadOption("load", UNIFORM, "how operations choose their accounts", (UNIFORM, SPREAD)),
    )

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        most = self.options["max_transfer"]
        total = self.options["total"]
        if most > total:
            raise UsageError(f"max_transfer is {most}, but all accounts have only {total} together")
        permanent = self.options["accounts"]
        temporary = range(permanent, permanent + TEMPORARY)
        self._layout = AccountKeys(run_id, temporary.stop)
        self._codec = RecordCodec(run_id)
        scans = self.options.get("scans", "forward")
        self._vias = VIAS_BY_SCANS[scans]
        self._temporary = TemporaryAccounts(temporary)
        longest_run = self.options.get("lock_runs", 0)
        if longest_run and permanent < FEWEST_ACCOUNTS:
            raise UsageError(
                f"lock_runs reserves one account, so accounts must be at least {FEWEST_ACCOUNTS}, not {permanent}"
            )
        self._ordinary = permanent - 1 if longest_run else permanent  # the accounts that any transfer may use
        self._hot = HotAccount(self._ordinary, longest_run) if longest_run else None
        self._traffic = Traffic(permanent) if self.options.get("load") == SPREAD else None
        self.driver_needs = ("scan-reverse",) if scans == "reverse" else ()
        self.driver_needs += HOT_NEEDS if longest_run else ()
        self.driver_wishes = (
            ("snapshot", "scan", "scan-reverse", *HOT_NEEDS) if scans == "both" else ("snapshot", "scan")
        )

    def keys(self) -> Sequence[bytes]:
        """Return the keys of the accounts."""
        return self._layout.keys

    def split_keys(self) -> Sequence[bytes]:
        """Return the keys at which regions are split before the run."""
        if self._traffic:
            return [self._layout.keys[account] for account in self._traffic.borders]
        return self._layout.split_keys()

    async def setup(self, store: Store) -> None:
        """Write the initial balances, and return once a read shows all accounts."""
        await open_accounts(store, self._layout, self._codec, dict(enumerate(self.set_up())))

    def set_up(self) -> list[int]:
        """Return the first balance of each account."""
        share, rest = divmod(self.options["total"], self.options["accounts"])
        return [share + (account < rest) for account in range(self.options["accounts"])]

    def closing_reads(self) -> list[Any]:
        """Return the arguments of the read that ends an epoch (a part of a long run): a batch get of all accounts."""
        return [{"via": "batch_get", "final": True}]

    def attempt(self, value: Any) -> Any:
        """Return a copy of a read's arguments with a new unique ``id``, so that each attempt has its own."""
        return {"id": next(self.unique), **value}

    def weight(self) -> int:
        """Return how many times as many accounts a read has as by default; at least 1."""
        return len(self._layout.keys) // (2 * TEMPORARY) or 1

    def client(self, store: Store) -> BankClient:
        """Make the client of one process."""
        return BankClient(store, self._layout, self._codec)

    def generator(self) -> Generator:
        """Return the transfers and the reads of the main phase."""
        return SpreadOperations(self, self._next_partial_read) if self._traffic else super().generator()

    def _next_partial_read(self, draw: Stream) -> tuple[str, dict[str, Any]]:
        assert self._traffic is not None
        return "read", {"id": next(self.unique), "via": "batch_get", "accounts": self._traffic.draw_read(draw)}

    def next_read(self, draw: Stream) -> tuple[str, dict[str, Any]]:
        """Draw a read of all accounts, with a random method of reading."""
        return "read", {"id": next(self.unique), "via": draw.choice(self._vias)}

    def next_write(self, draw: Stream) -> tuple[str, dict[str, Any]]:
        """Draw a transfer between two accounts. Some transfers open or close an account."""
        number = next(self.unique)
        amount = draw.between(1, self.options["max_transfer"])
        other = self._draw_other_side(draw)
        if other is not None and (change := self._temporary.draw_change(draw, other, amount)):
            return "transfer", {"id": number, **change}
        accounts = self._accounts_to_draw(draw)
        source, target = self._traffic.draw_pair(draw, accounts) if self._traffic else draw.sample(accounts, 2)
        transfer = {"id": number, "from": source, "to": target, "amount": amount}
        return "transfer", self._hot.involve(transfer, draw) if self._hot else transfer

    def _draw_other_side(self, draw: Stream) -> int | None:
        """Draw the permanent account of a transfer that opens or closes an account; None for a usual transfer."""
        if self._traffic is None:
            return draw.below(self._ordinary) if draw.chance(*OPEN_OR_CLOSE_CHANCE) else None
        first, other = self._traffic.draw_pair(draw, range(self._ordinary))
        return other if self._traffic.is_in_last_region(first) and draw.chance(*IN_LAST_REGION_CHANCE) else None

    def _accounts_to_draw(self, draw: Stream) -> Sequence[int]:  # noqa: ARG002
        return [*range(self._ordinary), *self._temporary.open]

    def observe(self, op: Op) -> None:
        """Update the tracked state of the open operations, the hot account and the temporary accounts."""
        if self._traffic:
            self._traffic.observe(op)
        if op.f == "transfer" and self._hot:
            self._hot.observe(op)
        if op.f == "transfer" and op.type != INVOKE:
            self._temporary.observe(op)

    def independent(self, f: str, value: dict[str, Any]) -> dict[str, Any]:  # noqa: ARG002
        """Return an operation's value in a form that works if others are left out, as when a run shrinks.

        It closes no account, and it opens an account as if for the first time.
        """
        value = {name: field for name, field in value.items() if name != "closes"}
        return {**value, "last": initial_record(value["to"], 0).row()} if "last" in value else value

    def final_generator(self) -> Generator:
        """Return reads of all accounts by every thread."""
        return FinalBankReads(self.unique)

    def streaming(self) -> StreamingBank:
        """Return a checker that checks the history during the run, in small blocks, to detect an anomaly early."""
        return StreamingBank(block=256, keep=4096)

    def checkers(self) -> Sequence[Checker]:
        """Return the checkers. The first one is reported first: a cycle says more than a wrong sum."""
        balance = TotalBalance(self.options["accounts"], self.options["total"])
        return (StrictSerializability(), balance, HalfCommits(), Stats())


class FinalBankReads:
    """Every thread reads all accounts until a read succeeds, with a pause between attempts, or gives up.

    One successful read is enough for the verdict, and each attempt can take a whole timeout. So the other threads give
    up soon after that read. ``further`` returns fields that replace those of the next read.
    """

    def __init__(self, ids: Iterator[int], further: Callable[[], dict[str, Any]] = dict) -> None:
        self._ids = ids
        self._further = further
        self._attempts: dict[int | str, int] = {}  # by thread
        self._not_before: dict[int | str, int] = {}  # by thread: when it may try again
        self._thread_of: dict[int | str, int | str] = {}  # by process, of open reads
        self._finished: set[int | str] = set()
        self._give_up_at = math.inf

    def next(self, ctx: Context) -> Op | Pending | None:
        """Return a read for the first free thread that needs one and whose pause is over."""
        if all(thread in self._finished or thread == NEMESIS for thread in ctx.processes):
            return None
        waiting = [thread for thread in ctx.free if thread != NEMESIS and thread not in self._finished]
        if not waiting:
            return PENDING
        thread = min(waiting, key=lambda waiting: self._not_before.get(waiting, 0))
        due = self._not_before.get(thread, 0)
        return self._read(ctx, thread) if due <= ctx.time else later(ctx, due)

    def _read(self, ctx: Context, thread: int | str) -> Op:
        attempt = self._attempts.get(thread, 0)
        self._attempts[thread] = attempt + 1
        self._thread_of[ctx.processes[thread]] = thread
        via = FINAL_VIAS[(int(thread) + attempt) % len(FINAL_VIAS)]
        value = {"id": next(self._ids), "via": via, "final": True} | self._further()
        return Op(-1, ctx.time, ctx.processes[thread], INVOKE, "read", value)

    def update(self, op: Op) -> None:
        """Note which threads are done, and when the others may try again."""
        if op.type == INVOKE or op.process not in self._thread_of:
            return
        thread = self._thread_of.pop(op.process)
        self._not_before[thread] = op.time + RETRY_NS
        if op.type == OK:
            self._give_up_at = min(self._give_up_at, op.time + STRAGGLER_NS)
        if op.type == OK or self._attempts[thread] >= FINAL_ATTEMPTS or op.time >= self._give_up_at:
            self._finished.add(thread)
