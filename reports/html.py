"""The report of a run or a history: one HTML file that loads nothing and runs no script.

The system under test made the values of operations, so they may be hostile. Every value passes ``printable`` and the
template's escaping, and the page forbids itself to load or execute anything.
"""

from __future__ import annotations

import functools
import re
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import jinja2
import msgspec
from markupsafe import Markup

from quorumquake.checkers.models import is_model
from quorumquake.checkers.stats import Outage, by_kind
from quorumquake.cluster.leader_watch import LeaderChange
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.harness.core.cluster_choice import parse_cluster
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.verdict import Anomaly, Edge, Results, code_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import REPORT, RunFolder, read_regular, write_whole
from quorumquake.reports import fault_wording, model_table, wording
from quorumquake.reports.fault_wording import fault_names, in_force_words
from quorumquake.reports.known import entries_of
from quorumquake.reports.leaders import LeaderMove, Term, leader_moves, leader_terms, leaders_words, read_leaders
from quorumquake.reports.node_logs import LogWindow, LogWindows, NodeLogs
from quorumquake.reports.operations import OpView, views
from quorumquake.reports.plots import balance_figure, leader_figure, performance_figure
from quorumquake.reports.run_facts import run_facts
from quorumquake.reports.server_exits import exits_in
from quorumquake.reports.statistics import Frame, Overview, balances, completed, overview
from quorumquake.reports.story import list_steps
from quorumquake.reports.text import count, duration, either, instant, listed, period, printable
from quorumquake.reports.timeline import draw_timeline, window_around
from quorumquake.reports.upgrade import anomaly_words, upgrade_section

_TEMPLATES: Final = Path(__file__).parent / "templates"
_TONES: Final = {ExitCode.VALID: "valid", ExitCode.ANOMALY: "invalid"}
_EXPLAINED: Final = 40  # anomalies with all their operations; the others have their explanation only
_STEPS: Final = 40  # operations of one anomaly
_FAULTS: Final = 200
_OUTAGES: Final = 20
_MOVES: Final = 60  # changes of leaders
_ERRORS_READ: Final = 20_000
_ERRORS: Final = 12  # kinds of errors
_BRIEF: Final = 220  # characters of a value in a table
_TEXT: Final = 4_000  # characters of any other value
_DESCRIPTION: Final = re.compile(r" \(index \d+, process [^()]*\)")  # of an operation, in an explanation


class ShownAnomaly(msgspec.Struct):
    """An anomaly with everything that the report shows of it.

    Attributes:
        title: its heading and the operations concerned.
        gloss: what such an anomaly is.
        intro: the explanation up to the steps.
        steps: the operations, each with the edge of the cycle that leads to the next one.
        conclusion: the explanation after the steps.
        faults: when it happened, under which faults, and between which steps of an upgrade.
        rules_out: the consistency models that it breaks.
        logs: lines of the nodes' logs from that time.
    """

    title: str
    gloss: str
    intro: str
    steps: list[tuple[OpView | None, Edge | None]]
    left_out: int
    conclusion: str
    faults: str
    rules_out: str
    logs: list[LogWindow]

    @property
    def ops(self) -> list[OpView]:
        """The operations concerned."""
        return [op for op, _ in self.steps if op]


def write_report(folder: RunFolder, history: History) -> Path:
    """Write ``report.html`` into a run folder and return its path.

    The same folder gives the same bytes. Missing files count as empty: the run may have been killed before its end.

    Raises:
        UsageError: the options or the results of the run are damaged.
        EnvironmentFailure: the report cannot be written.
    """
    spec, results = _read(folder.spec, dict[str, Any]) or {}, _read(folder.results, Results) or Results()
    leaders, logs = read_leaders(folder.leaders), NodeLogs.open(folder)
    page = render_report(results, history, spec, leaders, logs, facts=run_facts(folder))
    write_whole(folder.report, page.encode())
    return folder.report


def write_file_report(path: Path, results: Results, history: History) -> Path:
    """Write the report on a history without a run folder next to its file, and return the path of the report.

    Raises:
        EnvironmentFailure: the report cannot be written.
    """
    folder = path if path.is_dir() else path.parent if path.is_file() else Path()  # a pipe has no folder
    page = folder / (f"{path.name}.html" if path.is_file() else REPORT)
    write_whole(page, render_report(results, history).encode())
    return page


def _read(path: Path, type_: Any) -> Any:
    try:
        return msgspec.json.decode(read_regular(path), type=type_)
    except FileNotFoundError:
        return None
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise UsageError(f"{path} is not readable: {error}") from None


def render_report(
    results: Results,
    history: History,
    spec: Mapping[str, Any] | None = None,
    leaders: Sequence[LeaderChange] = (),
    logs: NodeLogs | None = None,
    *,
    facts: Mapping[str, str] | None = None,
) -> str:
    """Return the report as HTML.

    Args:
        results: the verdicts on ``history``.
        history: of a run, or from any file that ``check`` takes.
        spec: the content of ``spec.json``; None for a history without a run folder.
        leaders: the changes of leaders, if they were recorded.
        logs: the logs of the nodes, if there are any.
        facts: what the header says about the run, see ``run_facts``.
    """
    spec = spec or {}
    threads = spec.get("concurrency")
    seen = overview(history, threads if type(threads) is int and threads > 0 else 0)
    done = completed(history)
    windows = LogWindows(logs)
    evidence = [
        _show_anomaly(history, anomaly, windows, number, results) for number, anomaly in enumerate(results.anomalies())
    ]
    involved = evidence[0].ops if evidence else []
    window = window_around(history, involved, seen.longest_outage)
    timed = bool(seen.operations and seen.duration_ns)  # some formats record no times
    terms = leader_terms(leaders)
    moves = leader_moves(terms, seen.causes)
    return render_page(
        "report",
        wording.headline(results),
        code_of(results.valid),
        subject=f"{results.workload} workload" if results.workload else f"{results.kind} history",
        spec=spec,
        is_simulated=parse_cluster(str(spec.get("cluster"))).simulated,
        facts=facts or {},
        results=results,
        seen=seen,
        notes=_notes(spec, results, seen),
        evidence=evidence,
        story=list_steps(history, seen.causes, moves) if spec.get("operations") else [],
        window=window,
        timeline=draw_timeline(history, window, involved, seen.causes) if window else "",
        models={model: valid for model, valid in results.models.items() if is_model(model)},
        upgrade=upgrade_section(results),
        faults=[(fault, windows.of_fault(fault)) for fault in seen.faults[:_FAULTS]],
        logs_left_out=windows.full,
        exits=exits_in(results),
        performance=performance_figure(done, seen.causes, seen.duration_ns) if timed else "",
        outages=_outages(seen.outages),
        kinds=_kinds(history),
        errors=_errors(history, done),
        known=[entry for entry in entries_of([results.known]) if entry.covers],
        options=_options(spec),
        **_leaders(terms, moves, seen),
        **_balances(spec, history, seen),
    )


def render_page(template: str, title: str, code: ExitCode, **values: Any) -> str:
    """Fill a template and escape every value. The exit code of the verdict chooses the colour of the page."""
    tone = _TONES.get(code, "unknown")
    return _environment().get_template(f"{template}.html.j2").render(values, title=title, tone=tone)


@functools.cache
def _environment() -> jinja2.Environment:
    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader(_TEMPLATES),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        finalize=lambda value: value if isinstance(value, Markup | jinja2.Undefined) else printable(value, _TEXT),
    )
    environment.filters["brief"] = lambda value: printable(value, _BRIEF)
    environment.globals.update(
        count=count,
        duration=duration,
        edge_class=lambda label: f"edge-{label}" if label in ("ww", "wr", "rw") else "edge-order",
        instant=instant,
        listed=listed,
        period=period,
        fault_wording=fault_wording,
        model_table=model_table,
        wording=wording,
    )
    return environment


def _show_anomaly(history: History, anomaly: Anomaly, logs: LogWindows, number: int, results: Results) -> ShownAnomaly:
    heading, gloss = wording.describe_anomaly(anomaly.name)
    intro, conclusion = wording.split_explanation(anomaly)
    ops = views(history, [*(edge.source for edge in anomaly.cycle), *anomaly.ops][: _STEPS * 2])
    steps: list[tuple[OpView | None, Edge | None]] = [(ops.pop(edge.source, None), edge) for edge in anomaly.cycle]
    names = [op.label for op, _ in steps if op] + [op.label for op in ops.values()]
    steps += [(op, None) for op in ops.values()]
    names = names if len(names) <= 4 else [*names[:3], f"{len(names) - 3} more"]
    steps = steps if number < _EXPLAINED else []
    return ShownAnomaly(
        title=f"{heading}: {listed(names)}" if names else heading,
        gloss=gloss,
        intro=_DESCRIPTION.sub("", intro) if steps else anomaly.explanation,
        steps=steps[:_STEPS],
        left_out=max(len(steps) - _STEPS, 0),
        conclusion=conclusion,
        faults=" ".join(filter(None, (in_force_words(anomaly), anomaly_words(anomaly, results)))),
        rules_out=listed(anomaly.rules_out),
        logs=logs.of_operations([op for op, _ in steps[:_STEPS] if op]),
    )


def _notes(spec: Mapping[str, Any], results: Results, seen: Overview) -> list[tuple[str, str]]:
    notes: list[tuple[str, str]] = []
    if results.stage != "judged":
        notes.append(("Not checked.", "The run ended before its history was checked. Run: quorumquake check."))
    if results.exceeds_assumptions or any(fault.exceeds_assumptions for fault in seen.faults):
        text = "TiKV does not promise to survive all of these faults. An anomaly is expected here and shows no defect."
        notes.append(("The faults exceeded the system's assumptions.", text))
    if bug := BUGS.get(str(spec.get("bug"))):
        is_bank = results.workload == "bank"  # for which the names were fixed
        names = [each.name for each in (*results.anomalies(), *results.accepted())]
        found = [name for name in names if name in bug.expects or not is_bank]
        missing = f"was not found. Expected: {either(bug.expects)}" if is_bank else "was not found"
        outcome = f"was found: {found[0]}" if found else missing
        notes.append((f"Planted bug: {bug.name}.", f"{bug.summary} Seen in {bug.seen_in}. It {outcome}."))
    if results.failure:
        notes.append(("The run ended with an error:", results.failure))
    if results.interrupted:
        notes.append(("Interrupted.", "The verdict is about what was recorded until then."))
    return notes


def _outages(outages: Sequence[Outage]) -> list[tuple[str, str, str]]:
    """Return the longest outages in the order of time: when, how long, and the faults at that time."""
    longest = sorted(outages, key=lambda outage: -outage.length)[:_OUTAGES]
    return [
        (period(each.begin, each.end), duration(each.length), _faults_in(each))
        for each in sorted(longest, key=lambda outage: outage.begin)
    ]


def _faults_in(outage: Outage) -> str:
    if outage.faults:
        return fault_names(outage.faults)
    if outage.last is None:
        return "none"
    return f"none; {fault_names([outage.last])} had ended {duration(outage.begin - outage.last.end_ns)} before"


def _kinds(history: History) -> list[list[str]]:
    """Return for each kind of operation its outcomes and the latencies of the successful ones."""
    rows: list[list[str]] = []
    for name, found in by_kind(history).items():
        counts = [found[outcome] for outcome in ("ok", "fail", "info")]
        latencies = found["latency_ns"].get("ok", {})
        quantiles = [duration(latencies[each]) if latencies else "-" for each in ("p50", "p95", "p99", "max")]
        rows.append([name, *(f"{count:,}" for count in (sum(counts), *counts)), *quantiles])
    return rows


def _errors(history: History, done: Frame) -> list[tuple[str, str, str, str]]:
    """Return the most frequent errors with their operation, outcome and number. Reads only the first ones."""
    counts: Counter[tuple[str, str, str]] = Counter()
    for position in done.index[done["outcome"] != "ok"][:_ERRORS_READ]:
        op = history.op(position)
        counts["none" if op.error_word is None else printable(op.error_word, _BRIEF), op.f, op.type] += 1
    frequent = sorted(counts.items(), key=lambda item: (-item[1], item[0]))[:_ERRORS]
    return [(*error, f"{times:,}") for error, times in frequent]


def _leaders(terms: Mapping[str, Sequence[Term]], moves: Sequence[LeaderMove], seen: Overview) -> dict[str, Any]:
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


def _balances(spec: Mapping[str, Any], history: History, seen: Overview) -> dict[str, Any]:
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
    return {"balances": balance_figure(found, total, seen.causes, seen.duration_ns), "balances_note": note}


def _options(spec: Mapping[str, Any]) -> dict[str, dict[str, str]]:
    """Return the options of the run in groups."""
    groups = {"Workload": "workload_options", "Cluster": "description", "Versions": "versions"}
    hidden = {*groups.values(), "command", "schema_version", "faults", "operations", "accepted"}
    options = {key.replace("_", "-"): value for key, value in spec.items() if key not in hidden}
    tables = {"Options": options, **{title: spec.get(key) for title, key in groups.items()}}
    return {title: _plain(table) for title, table in tables.items() if isinstance(table, Mapping) and table}


def _plain(table: Mapping[str, Any]) -> dict[str, str]:
    return {
        printable(key, 60): ", ".join(printable(item, _BRIEF) for item in value) or "none"
        if isinstance(value, list | tuple)
        else printable("none" if value is None else value, _BRIEF)
        for key, value in table.items()
    }
