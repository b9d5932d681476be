"""Tables and figures in the folded sections of a report."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorumquake.checkers.stats import Outage
from quorumquake.harness.core.text import count, duration, instant, period, printable
from quorumquake.harness.history.history import History
from quorumquake.reports import fault_wording
from quorumquake.reports.fault_wording import fault_names
from quorumquake.reports.leaders import LeaderMove, Term, leaders_words
from quorumquake.reports.plots import balance_figure, leader_figure
from quorumquake.reports.statistics import Frame, Overview, balances

_OUTAGES: Final = 20
_MOVES: Final = 60  # changes of leaders
_ERRORS_READ: Final = 20_000
_ERRORS: Final = 12  # kinds of errors
BRIEF: Final = 220  # characters of a value in a table


def outage_rows(outages: Sequence[Outage]) -> list[tuple[str, str, str]]:
    """Return the longest outages in the order of time: when, how long, and the faults at that time."""
    longest = sorted(outages, key=lambda outage: -outage.length)[:_OUTAGES]
    return [
        (period(each.begin, each.end), duration(each.length), fault_wording.outage_faults(each))
        for each in sorted(longest, key=lambda outage: outage.begin)
    ]


def kind_rows(kinds: Mapping[str, Mapping[str, Any]]) -> list[list[str]]:
    """Return for each kind of operation its outcomes and the latencies of the successful ones."""
    rows: list[list[str]] = []
    for name, found in kinds.items():
        counts = [found[outcome] for outcome in ("ok", "fail", "info")]
        latencies = found["latency_ns"].get("ok", {})
        quantiles = [duration(latencies[each]) if latencies else "-" for each in ("p50", "p95", "p99", "max")]
        rows.append([name, *(f"{count:,}" for count in (sum(counts), *counts)), *quantiles])
    return rows


def error_rows(history: History, done: Frame) -> list[tuple[str, str, str, str]]:
    """Return the most frequent errors with their operation, outcome and number. Reads only the first ones."""
    counts: Counter[tuple[str, str, str]] = Counter()
    for position in done.index[done["outcome"] != "ok"][:_ERRORS_READ]:
        op = history.op(position)
        counts["none" if op.error_word is None else printable(op.error_word, BRIEF), op.f, op.type] += 1
    frequent = sorted(counts.items(), key=lambda item: (-item[1], item[0]))[:_ERRORS]
    return [(*error, f"{times:,}") for error, times in frequent]


def leaders_section(terms: Mapping[str, Sequence[Term]], moves: Sequence[LeaderMove], seen: Overview) -> dict[str, Any]:
    """Return the figure of the leaders, and their changes."""
    figure, left_out = leader_figure(terms, seen.causes, seen.duration_ns) if terms else ("", 0)
    words = f"{count(len(moves), 'leader change')}: {leaders_words(moves)}." if moves else "No leader changed."
    return {
        "leaders": figure,
        "leaders_note": words + (f" {count(left_out, 'other region')} not drawn." if left_out else ""),
        "moves": [
            (
                instant(move.at),
                "PD" if move.group == "pd" else move.group,
                move.source,
                move.target or "none",
                "until the end" if move.without_leader is None else duration(move.without_leader),
                fault_names(move.faults) or "none",
            )
            for move in moves[:_MOVES]
        ],
        "moves_left_out": max(len(moves) - _MOVES, 0),
    }


def balances_section(spec: Mapping[str, Any], history: History, seen: Overview, begin: int) -> dict[str, Any]:
    """Return the figure of what the reads of a bank saw, and a sentence on it."""
    found = balances(history)
    if found is None:
        return {"balances": "", "balances_note": ""}
    options = spec.get("workload_options")
    total = options.get("total") if isinstance(options, Mapping) else None
    total = total if type(total) is int else None
    note = f"{count(len(found.totals), 'read')} of all accounts succeeded."
    if total is not None:
        wrong = int((found.totals != total).sum())
        note += f" {wrong:,} of them saw another total than {total:,}." if wrong else f" All saw a total of {total:,}."
    if found.left_out:
        note += f" {count(found.left_out, 'account')} not drawn."
    return {"balances": balance_figure(found, total, seen.causes, seen.duration_ns, begin), "balances_note": note}
