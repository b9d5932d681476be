"""The checker of backups. It keeps the whole record in memory, because an outcome can come long after its commit."""

from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, Final

from msgspec import UNSET

from quorumquake.checkers.backups.copies import CopyCheck
from quorumquake.checkers.backups.log import LogCheck
from quorumquake.checkers.backups.versions import Versions
from quorumquake.checkers.commits import balance_in, thinned
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.invariants import MEASURED
from quorumquake.harness.config.capabilities.backups import BACKUP_LAG
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.record import Entries, UnusableRecord
from quorumquake.harness.core.text import count, instant, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.records import backups
from quorumquake.harness.records.commits import Began, Complete, Stuck

NAME: Final = "tikv-backups"
_LISTED: Final = 20  # restores, failures, pauses and removals in the results


class BackupChecker:
    """Checks TiKV's log backup, backups, restores and ingests. For the bank it also counts the money."""

    name = NAME

    def __init__(self, entries: Entries[backups.Entry], *, is_bank: bool = False, has_log: bool = True) -> None:
        self._entries = entries
        self._is_bank = is_bank
        self._has_log = has_log

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Return the verdict. It is unknown if the record is damaged, because a lost line can look like an anomaly."""
        del history, context
        try:
            return judge(list(self._entries), is_bank=self._is_bank, has_log=self._has_log)
        except UnusableRecord as error:
            return Verdict(NAME, "unknown", note=str(error))
        except ValueError as error:  # from the text of a value
            return Verdict(NAME, "unknown", note=f"{backups.BACKUPS.name} is damaged: {error}")


def _all[T](kind: type[T], entries: Iterable[object]) -> list[T]:
    return [entry for entry in entries if isinstance(entry, kind)]


def judge(entries: Sequence[backups.Entry], *, is_bank: bool = False, has_log: bool = True) -> Verdict:
    """Return the verdict on a record."""
    stuck = next((printable(entry.sentence, 500) for entry in _all(Stuck, entries)), "")
    if not (began := _all(Began, entries)):
        return Verdict(NAME, "unknown", note=stuck or "the coordinator of the backups never began")
    found = FoundAnomalies()
    versions = Versions(began[0], entries)
    if versions.is_ambiguous:
        return Verdict(NAME, "unknown", note="two transactions have the same start_ts, so their writes are unclear")
    log = LogCheck(versions, entries, found)
    copies = CopyCheck(versions, found)
    for summed in _all(backups.Summed, entries):
        copies.check_sums(summed)
    for restored in _all(backups.Restored, entries):
        copies.check_restore(restored, log.missing)
    for read in _all(backups.Found, entries):
        copies.check_ingests(_all(backups.Ingested, entries), read)
    doubt = stuck or _why_incomplete(entries, versions, log if has_log else None, copies)
    details = _details(entries, versions, log, copies, is_bank=is_bank) | ({} if has_log else {"lags_ns": []})
    if not doubt and not found.counts:
        details[MEASURED] = _summary(details)
    has_too_little = copies.unjudged or all(has_log and write.commit_ts > log.checkpoint for write in versions.writes)
    shortfall = bool(has_too_little and not stuck and _all(Complete, entries))
    measures = {BACKUP_LAG: max(lag for _, lag in log.lags) / SECOND} if has_log and log.lags else UNSET
    return found.verdict(NAME, doubt, details=details, shortfall=shortfall, measures=measures)


def _why_incomplete(
    entries: Sequence[backups.Entry], versions: Versions, log: LogCheck | None, copies: CopyCheck
) -> str:
    if not _all(Complete, entries) or not copies.judged["restore"]:
        return "the record of the backups ends before its last restore"
    if copies.unjudged:
        return f"{count(copies.unjudged, 'backup or restore', 'backups or restores')} depended on an unknown commit"
    if not versions.writes:
        return "no transaction committed, so the backups had nothing to save"
    if log is None:
        return ""
    due = sum(write.commit_ts <= log.checkpoint for write in versions.writes)
    return "" if 0 < due <= log.judged else "the checkpoints of the log backup did not cover all commits"


def _details(
    entries: Sequence[backups.Entry], versions: Versions, log: LogCheck, copies: CopyCheck, *, is_bank: bool
) -> dict[str, Any]:
    failures = _all(backups.Failed, entries)
    restores = sorted(_all(backups.Restored, entries), key=lambda restored: restored.ts)
    return {
        "writes": len(versions.writes),
        "judged_writes": log.judged,
        "missing_writes": len(log.missing),
        "stored_later": log.stored_later(),
        "checkpoints": len(_all(backups.Announced, entries)),
        "judged": dict(copies.judged),
        "failed": dict(Counter(failure.what for failure in failures)),
        "ingests": dict(Counter(ingest.outcome for ingest in _all(backups.Ingested, entries))),
        "errors": [[failure.time_ns, failure.what, printable(failure.error, 300)] for failure in failures[:_LISTED]],
        "pauses": [[pause.time_ns, printable(pause.reason, 300)] for pause in _all(backups.Paused, entries)[:_LISTED]],
        "removals_ns": [removal.time_ns for removal in _all(backups.Removed, entries)[:_LISTED]],
        "restores": [_restore(restored, log, is_bank=is_bank) for restored in restores[-_LISTED:]],
        "lags_ns": thinned(log.lags, 0),
    }


def _restore(restored: backups.Restored, log: LogCheck, *, is_bank: bool) -> dict[str, int]:
    """Return the figures of a restore, from the first replica of each region."""
    values = {key: value for view in reversed(restored.views) for key, value in view.values.items()}
    balances = [balance for balance in map(balance_in, values.values()) if balance is not None]
    money = {"accounts": len(balances), "total": sum(balances)} if is_bank else {}
    return {"ts": restored.ts, "time_ns": log.time_of(restored.ts), "keys": len(values), **money}


def restore_text(restore: dict[str, int]) -> str:
    """Return what a restore gave; for the bank, in money."""
    when = f"restored to {instant(restore['time_ns'])}"
    if "total" in restore:
        return f"{when}: {count(restore['accounts'], 'account')} with a total of {restore['total']:,}"
    return f"{when}: {count(restore['keys'], 'key')}"


def _summary(details: dict[str, Any]) -> str:
    of_log = f"the log backup has {count(details['judged_writes'], 'write')}; " if details["checkpoints"] else ""
    return of_log + restore_text(details["restores"][-1])
