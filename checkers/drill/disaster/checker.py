"""Judges a disaster. A loss is an anomaly only where TiKV promised none; otherwise it is a figure of the drill.

- ``lost-in-sync``: DR Auto-Sync promised to lose nothing, and a transfer is lost or torn.
- ``wrong-recovery-point``: the bank is not its history up to the timestamp of the flashback or the restore.
- ``acknowledged-without-second-site``: a transfer succeeded while PD's state required an unreachable site.
- ``timestamps-went-back``: the rebuilt PD gave out a timestamp that the lost PD had already passed.
- ``recovery-failed``: PD gave the unsafe recovery up, or a region did not serve after it.
"""

from collections.abc import Iterable
from typing import Final

import numpy as np

from quorumquake.checkers.drill.attempts import NamesAccounts, attempts_of
from quorumquake.checkers.drill.disaster.books import Books, Breaches
from quorumquake.checkers.drill.disaster.promise import Promise, forbidden_spans, promise_of, strict_since, strict_until
from quorumquake.checkers.drill.disaster.timestamps import timestamps_of
from quorumquake.checkers.drill.record import DrillRecord
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.payments.audit import audit_of
from quorumquake.harness.core.arrays import Mask
from quorumquake.harness.core.facts import NO_FACTS, Facts
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.text import count, instant, listed, lower_first, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.records.drill.disasters import DISASTERS, SMALL_GAP
from quorumquake.harness.records.drill.entries import Entry

_NAMED: Final = 3  # the most accounts that one anomaly names
_LOST: Final = "the recovery lost or tore {}"
_OFF_POINT: Final = frozendict({
    "missing": _LOST,
    "torn": "the recovery tore {}",
    "extra": "the recovery kept {} that came too late",
})
_SERVE_NS: Final = 120 * SECOND  # after the recovery; a shorter run proves no lasting failure
_TRIES: Final = 10  # so many failed payments prove that a region does not serve


class DisasterChecker:
    """Judges from the history and ``entries`` of ``drill.jsonl``. Each account began with ``balance``."""

    name = "disaster"

    def __init__(self, entries: Iterable[Entry], workload: NamesAccounts, balance: int) -> None:
        self._entries = entries
        self._workload = workload
        self._balance = balance

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return the verdict. It is unknown unless the disaster, its recovery and the audit are all recorded."""
        del context
        record = DrillRecord(self._entries)
        name = next((failure for failure in record.started if failure in DISASTERS), None)
        if name is None or record.struck is None:
            return Verdict(
                self.name, "unknown", note=record.damage or "no disaster took place", shortfall=not record.damage
            )
        judge = _Judge(history, record, name)
        judge.check_acknowledgements()
        judge.check_recovery(self._workload)
        doubt = record.damage
        if DISASTERS[name].is_final:
            doubt = doubt or judge.why_data_is_unknown()
            if not doubt:
                judge.check_data(self._balance)
        return judge.found.verdict(self.name, doubt)


class _Judge:
    def __init__(self, history: History, record: DrillRecord, name: str) -> None:
        self._history = history
        self._record = record
        self._name = name
        self._audit = audit_of(history)
        self._books = Books(history, self._audit)
        self.found = FoundAnomalies()

    def _report(self, name: str, chosen: Mask, what: str, why: str, facts: Facts = NO_FACTS) -> None:
        """Report all chosen transfers as one anomaly, because they have one cause. ``what`` has ``{}`` for them."""
        if not chosen.any():
            return
        books, places = self._books, np.flatnonzero(chosen)
        first = np.unique(places[[0, len(places) // 2, -1]])
        ids = listed([f"T{transfer_id}" for transfer_id in self._audit.ids[first].tolist()])
        transfers = f"{count(len(places), 'transfer')} worth {int(books.amounts[chosen].sum()):,}"
        text = f"{what.format(transfers)}. {why} {'They include' if len(places) > len(first) else 'That is'} {ids}."
        facts |= Facts(keys=tuple(books.sources[first].tolist()))
        self.found.add_stated(name, self._audit.transfers.invoked[first].tolist(), text, facts)

    def check_acknowledgements(self) -> None:
        books = self._books
        is_acknowledged = self._audit.transfers.outcome == OK_CODE
        for begin, end in forbidden_spans(self._record.states, self._record.links):
            within = is_acknowledged & (books.began >= begin) & (books.ended <= end)
            why = f"From {instant(begin)} to {instant(end)}, the sites were apart, and PD's state demanded both."
            self._report("acknowledged-without-second-site", within, "the first site alone acknowledged {}", why)

    def check_recovery(self, workload: NamesAccounts) -> None:
        record = self._record
        for step in record.steps:
            if step.error and step.is_broken_promise:
                text = f"the recovery could not {lower_first(printable(step.what))}. {printable(step.error, 400)}."
                self.found.add_stated("recovery-failed", [], text, Facts(message=step.error))
        if (timestamps := timestamps_of(self._history, record)) and timestamps.went_back:
            text = f"the rebuilt PD began with the timestamp {timestamps.first}. The lost one had given out"
            facts = Facts(timestamps=(timestamps.first, timestamps.replicated))
            self.found.add_stated("timestamps-went-back", [], f"{text} {timestamps.replicated} long before.", facts)
        ended = record.ended.get(self._name)
        if record.recovered and record.snapshots and ended and ended.time - record.recovered.time >= _SERVE_NS:
            self._check_regions_serve(workload, record.recovered.time)

    def _check_regions_serve(self, workload: NamesAccounts, since: int) -> None:
        payments = attempts_of(self._history, "transfer", workload)
        payments = payments.where(payments.start > since)
        region_of = np.array(self._record.snapshots[-1].of_accounts, np.int64)
        if payments.accounts.max(initial=0) >= len(region_of) or not payments.is_ok.any():
            return  # if nothing succeeds, the clients may be at fault
        regions = region_of[payments.accounts]
        for region in np.setdiff1d(regions, regions[payments.is_ok]).tolist():
            if (tries := int((regions[payments.is_unserved] == region).any(axis=1).sum())) >= _TRIES:
                text = f"region {region} took no payment after the recovery. {count(tries, 'payment')} failed there."
                self.found.add_stated("recovery-failed", [], text, Facts(regions=(region,)))

    def why_data_is_unknown(self) -> str:
        if self._record.recovered is None:
            return "the recovery did not finish"
        is_audited = all(page.closed is not None for page in self._audit.pages)
        return self._audit.doubt or ("" if is_audited else "the audit does not fit the recovery")

    def check_data(self, balance: int) -> None:
        assert self._record.recovered is not None
        promise, unvouched = promise_of(self._name, self._record), self._record.recovered.unvouched
        breaches = self._books.breaches(promise, unvouched)
        if promise.keeps == "all":
            self._report_lost_in_sync(breaches.missing | breaches.torn, promise)
        elif promise.keeps == "point":
            why = f"The recovery went back to the timestamp {promise.point}. {promise.sentence}"
            for kind, chosen in breaches._asdict().items():
                is_of_log = kind == "missing" and self._record.recovered.origin == "checkpoint"
                first = self._books.commit_ts[chosen].min(initial=promise.point)
                facts = Facts(kind="announced" if is_of_log else kind, timestamps=(promise.point, int(first)))
                self._report("wrong-recovery-point", chosen, _OFF_POINT[kind], why, facts)
        if promise.keeps != "nothing":
            self._check_balances(promise, breaches, unvouched if promise.keeps == "point" else [], balance)

    def _report_lost_in_sync(self, broken: Mask, promise: Promise) -> None:
        """Report the losses. Those that TiKV's permitted log gap in the state sync explains get their own anomaly."""
        books, record = self._books, self._record
        assert record.struck is not None
        since, allowed = strict_since(record.states), record.struck.allowed_gap
        is_early = np.where(self._audit.is_owed, books.ended, books.began) < since
        is_early &= books.shown_at() > strict_until(record.states)  # the second site had confirmed the older ones
        is_explained = is_early & self._has_small_gap()
        why = f"{promise.sentence} It had entered sync by {instant(since)}, after these transfers"
        gap = f"{why}, while the second site still lacked fewer than {allowed} entries of each of their regions."
        self._report("lost-in-sync", broken & is_explained, _LOST, gap, Facts(kind=SMALL_GAP))
        self._report("lost-in-sync", broken & is_early & ~is_explained, _LOST, f"{why}.")
        self._report("lost-in-sync", broken & ~is_early, _LOST, promise.sentence, Facts(kind="in-sync"))

    def _has_small_gap(self) -> Mask:
        """Mark the transfers for whose regions the second site lacked some entries, but fewer than TiKV allows."""
        struck, books = self._record.struck, self._books
        assert struck is not None
        placement = self._record.regions_at(struck.time)
        highest = max(books.sources.max(initial=0), books.targets.max(initial=0))
        if placement is None or highest >= len(placement.of_accounts):
            return np.zeros(len(books.sources), bool)
        gaps = np.array([struck.gaps.get(region, struck.allowed_gap) for region in placement.of_accounts], np.int64)
        larger = np.maximum(gaps[books.sources], gaps[books.targets])
        return (larger > 0) & (larger < struck.allowed_gap)

    def _check_balances(self, promise: Promise, breaches: Breaches, exempt: list[int], balance: int) -> None:
        """Check the accounts that no reported transfer touches."""
        books, read_ts = self._books, self._history.fields["ts"]
        accounts = len(self._record.snapshots[0].of_accounts) if self._record.snapshots else 0
        reported = breaches.missing | breaches.torn | breaches.extra
        skipped = {*exempt, *books.sources[reported].tolist(), *books.targets[reported].tolist()}
        judged = [account for account in range(0, accounts, 2) if account not in skipped]
        found, right = books.balances(), (balance + books.changes(accounts)).tolist()
        were_open = promise.keeps == "all" or bool(((read_ts > 0) & (read_ts <= promise.point)).any())
        missing = [account for account in judged if account not in found and were_open]
        wrong = [account for account in judged if found.get(account, right[account]) != right[account]]
        for name, chosen, what in (
            ("missing-account", missing, "the audit misses {}"),
            ("wrong-balance", wrong, "the balance contradicts the evidence in {}"),
        ):
            if chosen:
                text = f"{what.format(count(len(chosen), 'account'))} after the recovery, first in account {chosen[0]}."
                self.found.add_stated(name, [], f"{text} {promise.sentence}", Facts(keys=tuple(chosen[:_NAMED])))
