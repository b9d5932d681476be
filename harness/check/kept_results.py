"""Decides whether a new check may replace stored results unasked. It must lose no failure and no figure."""

from typing import Any, Final

import msgspec

from quorumquake.harness.records.results import Results

_MEASURED: Final = ("costs", "reach", "rules", "leaks", "advisory")  # fields of ``Results``


def has_other_history(stored: Results, sha256: str) -> bool:
    """Return whether the stored results are about another history than the one with this digest."""
    return stored.history_sha256 not in ("", sha256)


def why_kept(stored: Results, new: Results) -> str:
    """Return why a new check replaces the stored results only on request, as a clause; empty if it just does."""
    if stored.schema_version > new.schema_version:
        return "a newer version of quorumquake has written the stored one"
    if new.terms != stored.terms:
        return "the run has other options"
    if stored.stage != "judged":
        return ""
    if has_other_history(stored, new.history_sha256):
        return "the history has changed since the stored verdict"
    return _loss(stored, new)


def _loss(stored: Results, new: Results) -> str:
    if new.valid == "unknown" and stored.valid != "unknown":
        return "this check has decided less than the stored one"  # it had less time, or a record is gone
    if not _failures(stored) <= _failures(new):
        return "the stored one has a failure that this check does not show"
    if not keeps_figures(_measured(stored), _measured(new)):
        return "the stored one has figures that this check does not confirm"
    return ""


def _failures(results: Results) -> set[tuple[str, object]]:
    """Return what has failed: the run, its checkers, their anomalies, and the harness."""
    return {
        *([("verdict", False)] if results.valid is False else ()),
        *(("checker", each.checker) for each in results.verdicts if each.valid is False),
        *(("anomaly", each.name) for each in (*results.anomalies(), *results.accepted(), *results.only_reported())),
        *([("exit code", results.exit_code)] if results.failure and results.exit_code else ()),
    }


def _measured(results: Results) -> dict[str, Any]:
    of_checkers = {each.checker: each.details for each in results.verdicts}
    of_run = {name: value for name in _MEASURED if (value := getattr(results, name))}
    return {"checkers": of_checkers, "counts": results.counts(), **of_run}


def keeps_figures(stored: Any, new: Any) -> bool:
    """Return whether each number in ``stored`` is at the same place in ``new``. Both are anything that JSON holds."""
    before, now = (dict(_numbers(msgspec.json.decode(msgspec.json.encode(each)))) for each in (stored, new))
    return before.items() <= now.items()


def _numbers(value: Any, place: tuple[str | int, ...] = ()) -> list[tuple[tuple[str | int, ...], float]]:
    if isinstance(value, dict | list):
        parts = value.items() if isinstance(value, dict) else enumerate(value)
        return [found for key, part in parts for found in _numbers(part, (*place, key))]
    return [(place, value)] if type(value) in (int, float) else []
