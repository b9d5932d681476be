"""Tables and figures in the folded sections of a report."""

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final

import numpy as np

from quorumquake.checkers.run.stats import Outage, by_kind
from quorumquake.harness.core.text import count, duration, instant, period, printable
from quorumquake.harness.history.columns import INVOKE_CODE
from quorumquake.harness.history.faults import InjectedFault, in_force
from quorumquake.harness.history.history import History
from quorumquake.harness.records.leaders import LeaderChange
from quorumquake.reports.figures.plots import balance_figure, leader_figure, performance_figure
from quorumquake.reports.pages.render import BRIEF
from quorumquake.reports.servers.leaders import LeaderMove, Term, leader_moves, leader_terms, leaders_words
from quorumquake.reports.statistics.overview import Frame, Overview, balances, begin_of_epoch, completed
from quorumquake.reports.words.faults import fault_names, outage_faults
from quorumquake.reports.words.operations import OpView, views

_OUTAGES: Final = 20
_MOVES: Final = 60  # changes of leaders
_ERRORS_READ: Final = 20_000
_ERRORS: Final = 12  # kinds of errors
_STEPS: Final = 300

Step = tuple[int, str, str, str]  # the time in ns, who, what happened, the faults in force


def statistics_sections(
    spec: Mapping[str, Any], history: History, seen: Overview, leaders: Sequence[LeaderChange]
) -> dict[str, Any]:
    """Return the template values of the figures and tables that summarize a whole history."""
    done = completed(history)
    begin = begin_of_epoch(history)
    timed = bool(seen.operations and seen.duration_ns)  # some formats record no times
    terms = leader_terms(leaders)
    moves = leader_moves(terms, seen.causes)
    return {
        "length_ns": seen.duration_ns - begin,
        "all_steps": list_steps(history, seen.causes, moves) if spec.get("operations") else [],
        "performance": performance_figure(done, seen.causes, seen.duration_ns, begin) if timed else "",
        "kinds": kind_rows(by_kind(history)),
        "errors": error_rows(history, done),
        **leaders_section(terms, moves, seen),
        **balances_section(spec, history, seen, begin),
    }


def outage_rows(outages: Sequence[Outage]) -> list[tuple[str, str, str]]:
    """Return the longest outages in the order of time: when, how long, and the faults at that time."""
    longest = sorted(outages, key=lambda outage: -outage.length)[:_OUTAGES]
    return [
        (period(outage.begin, outage.end), duration(outage.length), outage_faults(outage))
        for outage in sorted(longest, key=lambda outage: outage.begin)
    ]


def kind_rows(kinds: Mapping[str, Mapping[str, Any]]) -> list[list[str]]:
    """Return a table row per kind of operation: name, total, ok, fail, info, and the ok p50, p95, p99 and maximum."""
    rows: list[list[str]] = []
    for name, found in kinds.items():
        counts = [found[outcome] for outcome in ("ok", "fail", "info")]
        latencies = found["latency_ns"].get("ok", {})
        quantiles = [duration(latencies[quantile]) if latencies else "-" for quantile in ("p50", "p95", "p99", "max")]
        rows.append([name, *(f"{count:,}" for count in (sum(counts), *counts)), *quantiles])
    return rows


def error_rows(history: History, done: Frame) -> list[tuple[str, str, str, str]]:
    """Return (error, operation name, outcome, count) for the most frequent errors of the operations in ``done``.

    Only the first ``_ERRORS_READ`` unsuccessful operations count.
    """
    counts: Counter[tuple[str, str, str]] = Counter()
    for position in done.index[done["outcome"] != "ok"][:_ERRORS_READ]:
        op = history.op(position)
        counts["none" if op.error_word is None else printable(op.error_word, BRIEF), op.f, op.type] += 1
    frequent = sorted(counts.items(), key=lambda item: (-item[1], item[0]))[:_ERRORS]
    return [(*error, f"{times:,}") for error, times in frequent]


def leaders_section(terms: Mapping[str, Sequence[Term]], moves: Sequence[LeaderMove], seen: Overview) -> dict[str, Any]:
    """Return the template values of the report's section on leaders: the figure, a note and the table of changes."""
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
    """Return the figure of a bank's balances from the time ``begin`` (ns) on, and a note on the totals.

    The keys are ``balances`` and ``balances_note``. Both values are empty if no balances were read.
    """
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


def list_steps(history: History, faults: Sequence[InjectedFault], moves: Sequence[LeaderMove]) -> list[tuple[str, ...]]:
    """Return the operations, faults and leader changes of a short run: when, who, what, and the faults in force."""
    invocations = np.flatnonzero((history.process >= 0) & (history.type == INVOKE_CODE)).tolist()
    steps = [_operation(op, faults) for op in views(history, invocations).values()]
    steps += [step for fault in faults for step in _fault(fault, faults)]
    steps += [
        (
            move.at,
            "PD" if move.group == "pd" else move.group,
            f"{move.target} leads now, {move.source} led before" if move.target else f"{move.source} leads no more",
            _faults_at(faults, move.at, move.at),
        )
        for move in moves
    ]
    rows = [(instant(time), *rest) for time, *rest in sorted(steps, key=lambda step: step[0])]
    left_out = len(rows) - _STEPS
    return rows if left_out <= 0 else [*rows[:_STEPS], ("", "", f"and {left_out:,} more steps, in the history", "")]


def _operation(op: OpView, faults: Sequence[InjectedFault]) -> Step:
    ended = "" if op.end_ns is None else f" at {instant(op.end_ns)}"
    outcome = f"{op.outcome}{ended}{f' ({op.error})' if op.error else ''}"
    what = ". ".join([f"{op.label} {op.title}: {outcome}", *op.facts])
    return op.begin_ns, f"process {op.process}", what, _faults_at(faults, op.begin_ns, op.end_ns or op.begin_ns)


def _fault(fault: InjectedFault, faults: Sequence[InjectedFault]) -> list[Step]:
    """Return (time, actor, event, active faults) for a fault's start and end; one row if it was instant or failed."""
    name = fault_names([fault])
    if fault.error is not None or not fault.has_duration:
        what = f"{name} failed" if fault.error is not None else name
        return [(fault.start_ns, "nemesis", what, _faults_at(faults, fault.start_ns, fault.end_ns))]
    others = [other for other in faults if other is not fault]
    return [
        (fault.start_ns, "nemesis", f"{name} begins", _faults_at(faults, fault.start_ns, fault.start_ns)),
        (fault.end_ns, "nemesis", f"{name} ends", _faults_at(others, fault.end_ns, fault.end_ns)),
    ]


def _faults_at(faults: Sequence[InjectedFault], begin: int, end: int) -> str:
    return fault_names([fault for fault in in_force(faults, begin, end) if fault.has_duration]) or "none"
