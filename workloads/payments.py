"""Payments: a bank with many accounts, whose transfers arrive at a fixed rate and each leave evidence.

A transfer writes one entry beside each of its accounts, in the same transaction. At the end an audit reads all entries
and balances at one timestamp, so it can name each transfer that is lost.

A forced recovery may lose transfers. So the payments before a disaster use the even accounts, and those after it the
odd ones. The bank's checkers judge both, and only the judge of the disaster sees what is left of the even accounts.
"""

import copy
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final, Literal

from quorumquake.checkers.bank.balance import TotalBalance
from quorumquake.checkers.bank.half_commits import HalfCommits
from quorumquake.checkers.bank.strict_serializability import StrictSerializability
from quorumquake.checkers.payments.checker import AuditChecker
from quorumquake.checkers.run.stats import Stats
from quorumquake.checkers.streaming.payments import StreamingPayments
from quorumquake.cluster.api import TIMESTAMPS, Store
from quorumquake.cluster.api.errors import BelowSafePoint, TooOld
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import NextOp, Wrapper, is_taken, later
from quorumquake.harness.core.interfaces import PENDING, Checker, Context, Generator, WorkloadOption
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.harness.core.op import INVOKE, OK, READ, UNCOUNTED, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.history import History
from quorumquake.workloads.bank import Accounts
from quorumquake.workloads.parts.bank_client import open_accounts
from quorumquake.workloads.parts.bank_record import AccountKeys, RecordCodec
from quorumquake.workloads.parts.base import accounts_option
from quorumquake.workloads.parts.fixed_rate import WRITES_PER_READ, FixedRate, clients_for, is_reader
from quorumquake.workloads.parts.payment_client import GRACE_S, PaymentClient
from quorumquake.workloads.parts.readback import ReadbackGenerator

USUAL_RATE: Final = 20.0  # payments a second
BALANCE: Final = 1_000_000_000  # of each account at first: ten million of the largest debits
LARGEST_AMOUNT: Final = 100
LONGEST_DEADLINE_S: Final = 8  # no client library waits longer for one call
MOST_ACCOUNTS: Final = 100_000  # the set-up must write them within its time limit
READBACK_CLIENTS: Final = 10

# The audit gives up a page after so long and so many attempts. No lock expires while PD's timestamps stand still.
AUDIT_PATIENCE_NS: Final = 60 * SECOND
AUDIT_ATTEMPTS: Final = 30
AUDIT_STARTS: Final = 3
RETRY_NS: Final = 500 * MILLISECOND


class Payments(Accounts):
    """Transfer money between many accounts at a fixed rate, and find each transfer in a final audit.

    Attributes:
        rate: the payments a second; the harness sets it before the run.
    """

    name = "payments"
    needs = (TIMESTAMPS,)
    driver_needs = ("scan",)
    OPTIONS = (
        accounts_option(2000),
        WorkloadOption("regions", 20, "over how many regions the accounts are spread", minimum=1),
        WorkloadOption("deadline", 3, "after how many seconds a payment or a read gives up", minimum=1),
        WorkloadOption("whole_read_every", 0, "the seconds between two reads of all accounts; 0 means never"),
    )

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        accounts, regions, deadline = (self.options[name] for name in ("accounts", "regions", "deadline"))
        if accounts > MOST_ACCOUNTS:
            raise UsageError(f"accounts must be at most {MOST_ACCOUNTS}, not {accounts}")
        if accounts < 2 * regions:
            raise UsageError(f"{regions} regions need {2 * regions} accounts, not {accounts}: change one of the two")
        if deadline > LONGEST_DEADLINE_S:
            raise UsageError(f"deadline is in seconds, and must be at most {LONGEST_DEADLINE_S}, not {deadline}")
        self.rate = LoadRate(USUAL_RATE)
        self._layout = AccountKeys(run_id, accounts, workload=self.name)
        self._codec = RecordCodec(run_id)
        self._rounds = self._all_rounds = Rounds(accounts, regions)
        self._books: Literal["open", "lost", "reopened"] = "open"

    def expect_disaster(self) -> None:
        """Keep the odd accounts for the time after the disaster."""
        self._rounds = self._all_rounds.half(0)

    def close_books(self) -> None:
        """Note that the disaster has come. Without ``reopen_books``, there is nothing to audit or to read back."""
        self._books = "lost"

    async def reopen(self, store: Store) -> None:
        """Write the initial balances of the odd accounts that the recovery has lost."""
        odd = range(1, len(self._layout.keys), 2)
        await open_accounts(store, self._layout, self._codec, dict.fromkeys(odd, BALANCE))

    def reopen_books(self) -> None:
        """Go on with the odd accounts, after a client process has called ``reopen``."""
        self._rounds = self._all_rounds.half(1)
        self._books = "reopened"

    def clients_needed(self, rate: float) -> int:
        """Return with how many clients all operations begin in time, even if each one waits until its deadline."""
        return clients_for(rate, self.options["deadline"] + GRACE_S)

    def keys(self) -> Sequence[bytes]:
        """Return the key of the first account of each region."""
        return [self._layout.keys[accounts.start] for accounts in self._all_rounds.regions]

    def split_keys(self) -> Sequence[bytes]:
        """Return the keys at which regions are split before the run."""
        return self.keys()[1:]

    def account_keys(self) -> Sequence[bytes]:
        """Return the keys of all accounts, in order."""
        return self._layout.keys

    async def setup(self, store: Store) -> None:
        """Write the initial balances, and return once a read shows all accounts."""
        await open_accounts(store, self._layout, self._codec, dict.fromkeys(range(len(self._layout.keys)), BALANCE))

    def client(self, store: Store) -> PaymentClient:
        """Make the client of one process."""
        return PaymentClient(store, self._layout, self._codec, self.options["deadline"])

    def generator(self) -> Generator:
        """Return the payments and the reads. A disaster may lose accounts, so its run never reads them all."""
        load = FixedRate(self, self.rate, "transfer", self._draw_payment, self._draw_read)
        every_s = self.options.get("whole_read_every", 0) if self._rounds is self._all_rounds else 0
        return WholeReads(load, every_s * SECOND, self.unique) if every_s else load

    def _draw_payment(self, number: int, draw: Stream, modes: Mapping[str, Any]) -> dict[str, Any]:
        accounts = self._rounds.accounts(number)
        if modes.get("commit") == "one-phase":  # that works only within a region
            first = draw.choice(accounts)
            accounts = first, self._rounds.opposite(first)
        source, target = draw.sample(accounts, 2)
        return {"id": next(self.unique), "from": source, "to": target, "amount": draw.between(1, LARGEST_AMOUNT)}

    def _draw_read(self, number: int, _draw: Stream, _modes: Mapping[str, Any]) -> dict[str, Any]:
        accounts = self._rounds.accounts(number, speed=WRITES_PER_READ, is_ahead=True)
        return {"id": next(self.unique), "via": "batch_get", "accounts": sorted(accounts)}

    def independent(self, f: str, value: dict[str, Any]) -> dict[str, Any]:  # noqa: ARG002
        """Return an operation's value without the timestamp of an audit, which means nothing in another run."""
        return {name: field for name, field in value.items() if name != "ts"}

    def final_generator(self) -> AuditPages:
        """Return the pages of the audit."""
        return AuditPages(self.unique, lambda: self._books)

    def readback_generator(self, history: History, share: float, anomalies: Sequence[Anomaly]) -> ReadbackGenerator:
        """Return the bank's readbacks, which show whether tikv-client has dropped a write. A few clients suffice."""
        is_open = self._books == "open"
        readbacks = super().readback_generator(history, share if is_open else 0, anomalies if is_open else ())
        readbacks.clients = READBACK_CLIENTS
        return readbacks

    def streaming(self) -> StreamingPayments:
        """Return a checker that checks the history during the run."""
        accounts = self.options["accounts"]
        return StreamingPayments(accounts, accounts * BALANCE)

    def checkers(self) -> Sequence[Checker]:
        """Return the checker of the audit, and those of the bank."""
        accounts = self.options["accounts"]
        balance = TotalBalance(accounts, accounts * BALANCE)
        return (AuditChecker(accounts, BALANCE), StrictSerializability(), balance, HalfCommits(), Stats())


class Rounds:
    """Chooses accounts so that each region has its turn at even intervals, and each account as rarely as possible.

    An operation joins a region with an even number and one with an odd number. Both go round, and the pairs change with
    each round: otherwise a region would seem down for as long as its partner is.

    Attributes:
        regions: the accounts of each region.
    """

    def __init__(self, accounts: int, regions: int) -> None:
        self.regions = [
            range(accounts * number // regions, accounts * (number + 1) // regions) for number in range(regions)
        ]

    def half(self, parity: int) -> Rounds:
        """Return the rounds of only the even accounts (0), or the odd ones (1)."""
        half = copy.copy(self)
        half.regions = [accounts[(accounts.start + parity) % 2 :: 2] for accounts in self.regions]
        return half

    def accounts(self, number: int, *, speed: int = 1, is_ahead: bool = False) -> tuple[int, int]:
        """Return the two accounts of the operation with this number.

        Args:
            number: its place in its series.
            speed: how many accounts of a region the series advances in each round.
            is_ahead: take accounts that payments will reach soon, and on which they have left no lock for long.
        """

        def account_in(regions: Sequence[range], shift: int) -> int:
            turn, place = divmod(number, len(regions))
            accounts = regions[(place - shift * turn) % len(regions)]
            return accounts[(speed * turn + is_ahead * (len(accounts) // 4)) % len(accounts)]

        even, odd = self.regions[::2], self.regions[1::2]
        first = account_in(even, 0)
        # If the numbers of regions differ, the pairs change without a shift.
        return first, account_in(odd, int(len(even) == len(odd))) if odd else self.opposite(first)

    def opposite(self, account: int) -> int:
        """Return the account of the same region whose turn is farthest from that of ``account``."""
        accounts = next(region for region in self.regions if account in region)
        return accounts[(accounts.index(account) + len(accounts) // 2) % len(accounts)]


class AuditPages:
    """Reads one page after the other, all at the timestamp of the first. It repeats a page that fails, or gives up."""

    def __init__(self, ids: Iterator[int], books: Callable[[], str] = lambda: "open") -> None:
        self._ids = ids
        self._books = books
        self._page: dict[str, Any] | None = {"start": ""}  # the next one; None: the audit is over
        self._starts = 1
        self._open: int | str | None = None  # the process that reads a page
        self._failures: list[int] = []  # the times of those in a row
        self._not_before = 0

    def next(self, ctx: Context) -> NextOp:
        """Return the next page for the client that has read the last one; after a failure, for another client."""
        if self._page is None or self._books() == "lost":
            return None
        if self._open is not None or not ctx.free:
            return PENDING
        if ctx.time < self._not_before:
            return later(ctx, self._not_before)
        self._open = ctx.processes[ctx.free[0 if self._failures else -1]]
        value = {"id": next(self._ids), "via": "scan", "accounts": [], "final": True, **self._page}
        value |= {"closed": []} if self._books() == "reopened" else {}
        return Op(-1, ctx.time, self._open, INVOKE, READ, value)

    def update(self, op: Op) -> None:
        """Go on after a page, or plan its repetition."""
        if op.type == INVOKE or op.process != self._open:
            return
        self._open = None
        if op.type == OK:
            self._failures = []
            self._page = None if op.value["next"] is None else {"start": op.value["next"], "ts": op.value["ts"]}
            return
        self._failures.append(op.time)
        self._not_before = op.time + RETRY_NS
        if op.error_word in (TooOld.word, BelowSafePoint.word):  # garbage collection has passed the timestamp
            self._starts += 1
            self._page = {"start": ""}
        is_hopeless = len(self._failures) >= AUDIT_ATTEMPTS and op.time - self._failures[0] >= AUDIT_PATIENCE_NS
        if is_hopeless or self._starts > AUDIT_STARTS:
            self._page = None


class WholeReads(Wrapper):
    """Adds a read of all accounts every ``every_ns``, one at a time. The last client that reads carries it out.

    Such a read directly follows an operation of the load. So it delays none, and needs no timer of its own.
    Only these reads can show a wrong total before the audit.
    """

    def __init__(self, load: Generator, every_ns: int, ids: Iterator[int]) -> None:
        super().__init__(load)
        self._every_ns = self._due = every_ns
        self._ids = ids
        self._last_begun = 0  # the time of the latest operation of the load

    def next(self, ctx: Context) -> NextOp:
        """Return the operation of the load if it has one now, and else the read if that is due."""
        answer = self.inner.next(ctx)
        if is_taken(answer, ctx):
            self._last_begun = ctx.time
        elif self._last_begun >= self._due:
            reader = next(filter(is_reader, reversed(list(ctx.processes))), None)
            if reader is not None and reader in ctx.free:
                self._due = (ctx.time // self._every_ns + 1) * self._every_ns
                value = {"id": next(self._ids), "via": "batch_get", UNCOUNTED: True}
                return Op(-1, ctx.time, ctx.processes[reader], INVOKE, READ, value)
        return answer
