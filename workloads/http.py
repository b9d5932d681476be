"""Transfers between the accounts of a payment service, over HTTP."""

from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from quorumquake.checkers.invariants import Invariant
from quorumquake.checkers.run.stats import Stats
from quorumquake.checkers.service.gateway import find_forged, find_overload
from quorumquake.checkers.service.money import find_wrong_balances
from quorumquake.checkers.service.outcomes import OUTCOME, outcome_of
from quorumquake.cluster.http.service import SERVICE
from quorumquake.harness.config.public_mapping import secrets_in
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import clients, deferred, fill, phases, repeat, time_limit, until_ok
from quorumquake.harness.core.interfaces import PENDING, Checker, Context, Generator, Pending, WorkloadOption
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.workloads.parts.base import TxnWorkload, read_share
from quorumquake.workloads.parts.http_client import HttpClient
from quorumquake.workloads.parts.http_mapping import PaymentService, read_mapping

NO_MAPPING: Final = "none"
SETTLING_NS: Final = 30 * SECOND  # for transfers that are still pending after the faults
LIMITS: Final = (10, 20, 100)  # changes of the limit of requests, soon after each other, in percent
LIMIT_SERIES_CHANCE: Final = (1, 200)  # that a series of limit changes begins; low, because it throttles the load
LIMIT_STEP_CHANCE: Final = (1, 8)  # that the series goes on, so that a few transfers meet each limit
FORGED_CHANCE: Final = (1, 20)  # low, because a forged transfer should move no money


class Http(TxnWorkload):
    """Transfer money in your own payment service over HTTP (needs --target and --mapping).

    The mapping file says how to use the service, see ``workloads.parts.http_mapping``.
    """

    name = "http"
    claim = "serializable"
    has_transactions = False
    needs = (SERVICE,)
    OPTIONS = (
        read_share(10),
        WorkloadOption("mapping", NO_MAPPING, "the content of the mapping file; use --mapping FILE"),
    )

    def __init__(self, options: Mapping[str, Any], run_id: str) -> None:
        super().__init__(options, run_id)
        if options["mapping"] == NO_MAPPING:
            raise UsageError("the workload http needs --mapping FILE, which says how to use the service")
        self.service = read_mapping(options["mapping"])
        self._secrets = secrets_in(options["mapping"])
        self.trace_seed = ""  # the harness sets it before a run
        self._limits: deque[int] = deque()  # to be set next
        between = "-" if self.service.status else "/"  # its path may have the key as one segment
        self._prefix = f"quorumquake{between}{run_id}{between}"  # of idempotency keys
        self._pending: dict[str, Any] = {}  # accepted transfers without an outcome

    def keys(self) -> Sequence[bytes]:
        """Return the keys that faults can aim at: those that the mapping file lists, or else the default ones."""
        return sorted(key.encode() for key in self.service.keys) or super().keys()

    def split_keys(self) -> Sequence[bytes]:
        """Return every second key of the service as a region border, so that faults can split at the others."""
        return self.keys()[::2] if self.service.keys else []

    async def setup(self, store: Any) -> None:
        """Open the accounts, then try a transfer and a read; raise UsageError if the configured requests are wrong."""
        client = self.client(store)
        service = self.service
        if service.setup:
            for account in service.accounts:
                await client.ask_until_done("setup", service.setup.fill({"account": account}, service.headers))
        first, second, *_ = service.accounts
        values = {"from": first, "to": second, "amount": 1, "key": f"{self._prefix}setup"}
        answer = await client.ask_until_done("transfer", service.transfer.fill(values, service.headers))
        await client.await_outcome(values, answer)
        answer = await client.ask_until_done("read", service.read.fill({}, service.headers))
        try:
            balances = service.read.find(answer)
        except ValueError as error:
            raise UsageError(f"[read] of the mapping: the answer to {service.read.line} {error}") from None
        if missing := [account for account in service.accounts if account not in balances]:
            raise UsageError(f"[read] of the mapping: {service.read.line} returns no account {missing[0]!r}")

    def client(self, store: Any) -> HttpClient:  # pyright: ignore[reportIncompatibleMethodOverride]
        """Make the client of one process."""
        return HttpClient(store, self.service, self._pending, self.trace_seed, self._secrets)

    def next_write(self, draw: Stream) -> tuple[str, dict[str, Any]]:
        """Draw a transfer; seldom one with forged credentials, or a change of the service's rate limit."""
        service = self.service
        if service.limit and service.limit.change:
            if not self._limits and draw.chance(*LIMIT_SERIES_CHANCE):
                self._limits.extend(_percent(service, percent) for percent in LIMITS)
            elif self._limits and draw.chance(*LIMIT_STEP_CHANCE):
                return "limit", {"limit": self._limits.popleft()}
        source, target = draw.sample(service.accounts, 2)
        key = f"{self._prefix}{next(self.unique)}"
        value = {"from": source, "to": target, "amount": draw.between(1, service.most), "key": key}
        if service.forged and draw.chance(*FORGED_CHANCE):
            return "forged", {**value, "forged": draw.below(len(service.forged))}
        return "transfer", value

    def observe(self, op: Op) -> None:
        """If ``op`` may have failed to restore the service's full rate limit, queue that change again."""
        if op.f == "limit" and op.type in (FAIL, INFO) and op.value["limit"] == _percent(self.service, LIMITS[-1]):
            self._limits.append(op.value["limit"])

    def generator(self) -> Generator:
        """Return the generator of the main phase: one successful read first, then concurrent operations."""
        return phases(clients(until_ok(repeat("read", None))), super().generator())

    def final_generator(self) -> Generator:
        """Return the generator that asks for the outcomes of pending transfers, and then reads the balances."""
        settling = time_limit(deferred(lambda: Settling(self._pending.values())), SETTLING_NS)
        return phases(settling, super().final_generator())

    def final_operations(self) -> Sequence[tuple[str, Any]]:
        """Return three final reads, because a handler whose client gave up may still move money."""
        return [("read", None)] * 3

    def checkers(self) -> Sequence[Checker]:
        """Return the checkers of this workload's history."""
        service = self.service
        is_open = self.service.may_decline_later
        money = partial(
            find_wrong_balances,
            snapshot=service.read.snapshot,
            overdraft=service.overdraft,
            may_decline_later=is_open,
        )
        invariants = [
            Invariant("money", money, finds_all=False),
            Invariant("credentials", partial(find_forged, may_decline_later=is_open)),
        ]
        if service.limit:
            invariants.append(Invariant("limit", partial(find_overload, limit=service.limit.requests), finds_all=False))
        return (*invariants, Stats())


def _percent(service: PaymentService, percent: int) -> int:
    """Return this percentage of the service's rate limit; at least 1."""
    assert service.limit
    return max(1, service.limit.requests * percent // 100)


class Settling:
    """Asks for the outcome of each accepted transfer, again and again, until all are known."""

    def __init__(self, pending: Iterable[Any]) -> None:
        self._left = deque(pending)
        self._open: dict[int | str, Any] = {}  # by process

    def next(self, ctx: Context) -> Op | Pending | None:
        """Return an operation that asks for the outcome of the next pending transfer; None once all are known."""
        if not self._left:
            return PENDING if self._open else None
        op = fill(ctx, OUTCOME, self._left[0])
        if isinstance(op, Op):
            self._open[op.process] = self._left.popleft()
        return op

    def update(self, op: Op) -> None:
        """Queue a transfer again if the completed query has not revealed its outcome."""
        if op.type != INVOKE and op.process in self._open:
            transfer = self._open.pop(op.process)
            if outcome_of(op) is None:
                self._left.append(transfer)
