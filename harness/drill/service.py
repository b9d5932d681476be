"""Decides during a drill whether the payments succeed as they did in the baseline."""

import math
from collections import Counter, deque
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from quorumquake.checkers.drill.attempts import NamesAccounts
from quorumquake.checkers.outages.detector import SHORTEST
from quorumquake.cluster.api.drill import SeenRegion
from quorumquake.harness.core.op import DUE, INVOKE, OK, Op
from quorumquake.harness.core.time import SECOND

WINDOW_NS: Final = 10 * SECOND  # as long as a heartbeat of a store, so PD's view is then newer than the repair
_NEAR: Final = 0.8
_BUSY: Final = 10  # successes of a region in the window, with which the next one comes at once
_DEVIATIONS: Final = 2  # the accounts are drawn at random, so the count of a region scatters


class Payment(NamedTuple):
    """A transfer that has ended. The times are those of the history."""

    ended: int
    due: int
    accounts: Sequence[int]
    is_ok: bool


class ServiceLevel:
    """Counts the recent successes of each account, and those of the baseline."""

    def __init__(self) -> None:
        self._recent: deque[Payment] = deque()
        self._troubled: dict[int, int] = {}  # by account: when its last failed or blocked payment ended
        self._served: dict[int, int] = {}  # by account: when its last success was due
        self._usual: Counter[int] = Counter()
        self._baseline_ns = WINDOW_NS

    def observe(self, op: Op, workload: NamesAccounts) -> None:
        """Take an entry of a client, and count it if it completes a payment."""
        if op.f == "transfer" and op.type != INVOKE:
            self.note(Payment(op.time, op.value[DUE], workload.keys_used_by(op)[0], op.type == OK))

    def note(self, payment: Payment) -> None:
        """Count a payment."""
        self._recent.append(payment)
        if not payment.is_ok or payment.ended - payment.due >= SHORTEST:
            self._troubled |= dict.fromkeys(payment.accounts, payment.ended)
        if payment.is_ok:
            self._served |= dict.fromkeys(payment.accounts, payment.due)
        while self._recent[0].ended < payment.ended - WINDOW_NS:
            self._recent.popleft()

    def set_baseline(self, accounts: Iterable[int], length_ns: int) -> None:
        """Replace the baseline by one in which these accounts had their successes. Without any, all rates pass."""
        self._usual = Counter(accounts)
        self._baseline_ns = length_ns

    def why_not_back(self, regions: Sequence[SeenRegion], since: int, now: int) -> str:
        """Return why service is below the baseline; empty if it is back. Ignore payments due before ``since``."""
        if now - since < WINDOW_NS:
            return "the payments were not watched for long enough"
        ok: Counter[int] = Counter()
        failed: Counter[int] = Counter()
        for payment in self._recent:
            if payment.due >= since and payment.ended >= now - WINDOW_NS:
                (ok if payment.is_ok else failed).update(payment.accounts)

        def is_short(accounts: range) -> bool:
            usual, found, errors = (_sum_of(counts, accounts) for counts in (self._usual, ok, failed))
            expected = usual * WINDOW_NS / self._baseline_ns
            return found < _NEAR * expected - _DEVIATIONS * math.sqrt(expected) or (errors > 0 and not found)

        if short := next((region for region in regions if is_short(region.keys)), None):
            return f"fewer payments succeed in region {short.id} than in the baseline"
        # At a low rate, a row could end before any payment has shown that a region's outage is over.
        for region in regions:
            if _sum_of(ok, region.keys) < _BUSY and _last(self._troubled, region.keys) > _last(
                self._served, region.keys
            ):
                return f"no payment has shown yet that region {region.id} serves again"
        is_low = bool(regions) and is_short(range(regions[-1].keys.stop))
        return "fewer payments succeed than in the baseline" if is_low else ""


def _last(times: Mapping[int, int], accounts: range) -> int:
    return max((time for account, time in times.items() if account in accounts), default=0)


def _sum_of(counts: Counter[int], accounts: range) -> int:
    return sum(count for account, count in counts.items() if account in accounts)
