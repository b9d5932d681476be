"""Tables and figures in the folded sections of a report."""

from collections import Counter
from collections.abc import Mapping, Sequence
from itertools import starmap
from typing import Any, Final

import numpy as np
from markupsafe import Markup

from quorumquake.checkers.run.stats import Outage, by_kind
from quorumquake.harness.core.text import count, duration, instant, period, printable
from quorumquake.harness.history.columns import INVOKE_CODE
from quorumquake.harness.history.faults import InjectedFault, in_force
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Figure, Row, Section, Table, folded
from quorumquake.reports.figures.plots import balance_figure, leader_figure, performance_figure
from quorumquake.reports.pages.render import BRIEF
from quorumquake.reports.run.facts import request_facts, service_facts
from quorumquake.reports.servers.leaders import LeaderMove, Term, leaders_words
from quorumquake.reports.statistics.overview import Frame, Overview, balances, begin_of_epoch, completed
from quorumquake.reports.words.faults import fault_names, outage_faults, untabled_outage
from quorumquake.reports.words.operations import OpView, views

_OUTAGES: Final = 20
_MOVES: Final = 60  # changes of leaders
_ERRORS_READ: Final = 20_000
_ERRORS: Final = 12  # kinds of errors
_STEPS: Final = 300
_LATENCIES: Final = (
    "These latencies cover only the successes, from their real start. The limits of a gate also count the operations "
    "that gave up or never began."
)

type Step = tuple[int, str, str, str]  # the time in ns, who, what happened, the faults in force


def performance_section(
    results: Results, seen: Overview, figure: Figure, kinds: Mapping[str, Mapping[str, Any]], errors: Sequence[Row]
) -> Section:
    """Return the latencies, outages and errors. It is empty without a figure, as for a history without times."""
    gist = "latency, throughput, errors" + (f", {count(len(seen.outages), 'outage')}" if seen.outages else "")
    if outage := untabled_outage(results):
        gist += f"; writes were down for {duration(outage.length)}"
    heads = ["operation", "number", "ok", "fail", "info", "median", "95 %", "99 %", "slowest ok"]
    operations = Table(heads, list(starmap(_kind_row, kinds.items())), figures=range(1, 9), caption=_LATENCIES)
    blocks = [
        figure,
        *service_facts(results, seen),
        *request_facts(results),
        Section("No operation succeeded", [_outage_table(seen.outages)]),
        Section("Operations", [operations]),
        Section("Errors", [Table(["error", "operation", "outcome", "times"], errors)]),
    ]
    return folded("performance", "Performance", gist, blocks if figure.html else [])


def history_performance(results: Results, history: History, seen: Overview) -> Section:
    """Return ``performance_section`` for a history that has all of its operations."""
    done = completed(history)
    timed = seen.operations and seen.duration_ns
    plot = performance_figure(done, seen.causes, seen.duration_ns, begin_of_epoch(history)) if timed else Markup()
    shaded = f"At least one fault{' or a step of the upgrade' if seen.steps else ''} was in force in the shaded times."
    figure = Figure(plot, shaded if seen.causes else "")
    return performance_section(results, seen, figure, by_kind(history), error_rows(history, done))


def _outage_table(outages: Sequence[Outage]) -> Table:
    """Return the longest outages in the order of time."""
    longest = sorted(outages, key=lambda outage: -outage.length)[:_OUTAGES]
    rows = [
        Row([period(outage.begin, outage.end), duration(outage.length), outage_faults(outage)])
        for outage in sorted(longest, key=lambda outage: outage.begin)
    ]
    more = f"and {len(outages) - _OUTAGES} shorter ones." if outages[_OUTAGES:] else ""
    return Table(["when", "for", "faults"], rows, caption=more)


def _kind_row(name: str, found: Mapping[str, Any]) -> Row:
    counts = [found[outcome] for outcome in ("ok", "fail", "info")]
    latencies = found["latency_ns"].get("ok", {})
    quantiles = [duration(latencies[quantile]) if latencies else "-" for quantile in ("p50", "p95", "p99", "max")]
    return Row([name, *(f"{number:,}" for number in (sum(counts), *counts)), *quantiles])


def error_rows(history: History, done: Frame) -> list[Row]:
    """Return (error, operation name, outcome, count) for the most frequent errors of the operations in ``done``.

    Only the first ``_ERRORS_READ`` unsuccessful operations count.
    """
    counts: Counter[tuple[str, str, str]] = Counter()
    for position in done.index[done["outcome"] != "ok"][:_ERRORS_READ]:
        op = history.op(position)
        counts["none" if op.error_word is None else printable(op.error_word, BRIEF), op.f, op.type] += 1
    frequent = sorted(counts.items(), key=lambda item: (-item[1], item[0]))[:_ERRORS]
    return [Row([*error, f"{times:,}"]) for error, times in frequent]


def leaders_section(terms: Mapping[str, Sequence[Term]], moves: Sequence[LeaderMove], seen: Overview) -> Section:
    """Return the figure of the leaders' ``terms``, and the table of their changes."""
    figure, left_out = leader_figure(terms, seen.causes, seen.duration_ns) if terms else (Markup(), 0)
    gist = f"{count(len(moves), 'leader change')}: {leaders_words(moves)}." if moves else "No leader changed."
    gist += f" {count(left_out, 'other region')} not drawn." if left_out else ""
    more = f"and {len(moves) - _MOVES} more, in leaders.jsonl. " if moves[_MOVES:] else ""
    table = Table(
        ["when", "group", "from", "to", "without leader", "faults"],
        list(map(_move_row, moves[:_MOVES])),
        caption=f"{more}Leaders are recorded once a second, so a change appears up to a second late.",
    )
    return folded("leaders", "Leaders", gist, [Figure(figure), Section("Leader changes", [table], fold="closed")])


def _move_row(move: LeaderMove) -> Row:
    gap = "until the end" if move.without_leader is None else duration(move.without_leader)
    faults = fault_names(move.faults) or "none"
    return Row([instant(move.at), _group_of(move), move.source, move.target or "none", gap, faults])


def _group_of(move: LeaderMove) -> str:
    return "PD" if move.group == "pd" else move.group


def balances_sections(spec: Mapping[str, Any], history: History, seen: Overview) -> list[Section]:
    """Return the figure of a bank's balances, with a note on their totals; nothing if no balances were read."""
    found = balances(history)
    if found is None:
        return []
    options = spec.get("workload_options")
    total = options.get("total") if isinstance(options, Mapping) else None
    total = total if type(total) is int else None
    note = f"{count(len(found.totals), 'read')} of all accounts succeeded."
    if total is not None:
        wrong = int((found.totals != total).sum())
        note += f" {wrong:,} of them saw another total than {total:,}." if wrong else f" All saw a total of {total:,}."
    if found.left_out:
        note += f" {count(found.left_out, 'account')} not drawn."
    figure = balance_figure(found, total, seen.causes, seen.duration_ns, begin_of_epoch(history))
    return [folded("balances", "Balances", note, [Figure(figure)])]


def steps_section(history: History, faults: Sequence[InjectedFault], moves: Sequence[LeaderMove]) -> Section:
    """Return the table of all steps of a short run."""
    rows = list(map(Row, list_steps(history, faults, moves)))
    gist = "Everything that happened, in order, with the faults in force at that time."
    return Section("The story", [Table(["when", "who", "what", "faults in force"], rows)], anchor="story", gist=gist)


def list_steps(history: History, faults: Sequence[InjectedFault], moves: Sequence[LeaderMove]) -> list[tuple[str, ...]]:
    """Return the operations, faults and leader changes of a short run: when, who, what, and the faults in force."""
    invocations = np.flatnonzero((history.process >= 0) & (history.type == INVOKE_CODE)).tolist()
    steps = [_operation(op, faults) for op in views(history, invocations).values()]
    steps += [step for fault in faults for step in _fault(fault, faults)]
    steps += [
        (
            move.at,
            _group_of(move),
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
