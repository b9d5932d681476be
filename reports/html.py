"""The report of a run or a history: one HTML file that loads nothing. Only its timeline needs a script.

The system under test made the values of operations, so they may be hostile. Every value passes ``printable`` and the
template's escaping, and the page forbids itself to load anything, and to run any script but its own.
"""

from __future__ import annotations

import functools
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import jinja2
import msgspec
from markupsafe import Markup

from quorumquake.checkers.client_blame import CLIENT_CHECKERS
from quorumquake.checkers.models import is_model
from quorumquake.checkers.outline import LongHistory
from quorumquake.checkers.stats import Outage, by_kind
from quorumquake.cluster.leader_watch import LeaderChange
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.harness.core.cluster_choice import parse_cluster
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.verdict import Results, code_of
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import REPORT, RunFolder, read_regular, write_whole
from quorumquake.reports import fault_wording, model_table, wording
from quorumquake.reports.explorer.embed import build_explorer
from quorumquake.reports.fault_wording import fault_names
from quorumquake.reports.known import entries_of
from quorumquake.reports.leaders import LeaderMove, Term, leader_moves, leader_terms, leaders_words, read_leaders
from quorumquake.reports.long_run import (
    anomalies_of,
    epochs_figure,
    epochs_section,
    error_rows,
    invalid_epochs,
    slowest_faults,
)
from quorumquake.reports.node_logs import LogWindows, NodeLogs
from quorumquake.reports.plots import balance_figure, leader_figure, performance_figure
from quorumquake.reports.proofs import show_anomalies, show_incidents
from quorumquake.reports.reach import reach_section
from quorumquake.reports.reads import reads_section
from quorumquake.reports.run_facts import run_facts
from quorumquake.reports.server_exits import exits_in
from quorumquake.reports.settings import applied_command, applied_settings
from quorumquake.reports.statistics import Frame, Overview, balances, begin_of_epoch, completed, overview
from quorumquake.reports.story import list_steps
from quorumquake.reports.text import count, duration, either, instant, length, listed, period, printable
from quorumquake.reports.timeline import draw_timeline, window_around
from quorumquake.reports.traces import Traces
from quorumquake.reports.upgrade import upgrade_section

_TEMPLATES: Final = Path(__file__).parent / "templates"
_TONES: Final = {ExitCode.VALID: "valid", ExitCode.ANOMALY: "invalid"}
_FAULTS: Final = 200
_OUTAGES: Final = 20
_MOVES: Final = 60  # changes of leaders
_ERRORS_READ: Final = 20_000
_ERRORS: Final = 12  # kinds of errors
_BRIEF: Final = 220  # characters of a value in a table
_TEXT: Final = 4_000  # characters of any other value


def write_report(folder: RunFolder, history: History, *, trace_url: str = "") -> Path:
    """Write ``report.html`` into a run folder and return its path.

    The same folder gives the same bytes. Missing files count as empty: the run may have been killed before its end.
    ``trace_url`` takes the place of the run's ``--trace-url``.

    Raises:
        UsageError: the options or the results of the run are damaged.
        EnvironmentFailure: the report cannot be written.
    """
    spec, results = _read(folder.spec, dict[str, Any]) or {}, _read(folder.results, Results) or Results()
    spec |= {"trace_url": trace_url} if trace_url else {}
    leaders = read_leaders(folder.leaders)
    if isinstance(history, LongHistory):
        page = _render_long_run(folder, results, history, spec, leaders)
    else:
        page = render_report(results, history, spec, leaders, NodeLogs.open(folder), facts=run_facts(folder))
    write_whole(folder.report, page.encode())
    return folder.report


def write_epoch_report(epoch: EpochFolder, results: Results, history: History) -> Path:
    """Write the report on one epoch of a long run into its folder, and return its path. It raises the same."""
    spec, facts = _read(epoch.run.spec, dict[str, Any]), {"epoch": str(epoch.number), **run_facts(epoch.run)}
    write_whole(epoch.report, render_report(results, history, spec, (), NodeLogs.open(epoch.run), facts=facts).encode())
    return epoch.report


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
    threads = _threads(spec)
    seen = overview(history, threads)
    done, begin = completed(history), begin_of_epoch(history)
    windows = LogWindows(logs)
    traces = Traces.of_run(spec)
    evidence = show_anomalies(history, results, windows, traces)
    explorer = build_explorer(history, results, threads=threads, leaders=leaders, logs=logs, traces=traces)
    involved = evidence[0].ops if evidence else []
    window = window_around(history, involved, seen.longest_outage)
    timed = bool(seen.operations and seen.duration_ns)  # some formats record no times
    terms = leader_terms(leaders)
    moves = leader_moves(terms, seen.causes)
    return _render(
        results,
        seen,
        spec,
        facts=facts or {},
        length_ns=seen.duration_ns - begin,
        incidents=show_incidents(history, results, traces),
        evidence=evidence,
        explorer=explorer,
        script_hash=explorer.script_hash,
        story=list_steps(history, seen.causes, moves) if spec.get("operations") else [],
        window=window,
        timeline=draw_timeline(history, window, involved, seen.causes) if window else "",
        faults=[(fault, windows.of_fault(fault)) for fault in seen.faults[:_FAULTS]],
        logs_left_out=windows.full,
        performance=performance_figure(done, seen.causes, seen.duration_ns, begin) if timed else "",
        reads=reads_section(history, results, spec),
        kinds=_kinds(by_kind(history)),
        errors=_errors(history, done),
        epochs=None,
        **_leaders(terms, moves, seen),
        **_balances(spec, history, seen, begin),
    )


def _render_long_run(
    folder: RunFolder, results: Results, history: LongHistory, spec: Mapping[str, Any], leaders: Sequence[LeaderChange]
) -> str:
    """Return the report on a run with epochs. It has no operations: the reports on single epochs have them."""
    seen, outline = overview(history, _threads(spec)), history.outline
    moves = leader_moves(leader_terms(leaders), seen.causes)
    absent = ("story", "window", "logs_left_out", "reads", "balances")
    return _render(
        results,
        seen,
        spec,
        facts=run_facts(folder),
        length_ns=seen.duration_ns,
        incidents=[(msgspec.structs.replace(incident, ops=[]), []) for incident in results.incidents],
        evidence=anomalies_of(results),
        explorer=dict.fromkeys(("style", "script", "markup"), ""),
        faults=[(fault, []) for fault in slowest_faults(seen.faults, _FAULTS)],
        performance=epochs_figure(outline.rows, invalid_epochs(results)),
        kinds=_kinds(outline.by_kind()),
        errors=error_rows(results),
        epochs=epochs_section(folder, results, outline),
        **_leaders({}, moves, seen),
        **dict.fromkeys(absent),
    )


def _threads(spec: Mapping[str, Any]) -> int:
    threads = spec.get("concurrency")
    return threads if type(threads) is int and threads > 0 else 0


def _render(results: Results, seen: Overview, spec: Mapping[str, Any], **values: Any) -> str:
    """Add the parts that need no operations."""
    return render_page(
        "report",
        wording.headline(results),
        code_of(results.valid),
        subject=f"{results.workload} workload" if results.workload else f"{results.kind} history",
        spec=spec,
        is_simulated=parse_cluster(str(spec.get("cluster"))).simulated,
        results=results,
        seen=seen,
        notes=_notes(spec, results, seen),
        models={model: valid for model, valid in results.models.items() if is_model(model)},
        upgrade=upgrade_section(results),
        reach=reach_section(results),
        exits=exits_in(results),
        outages=_outages(seen.outages),
        known=[entry for entry in entries_of([results.known]) if entry.covers],
        options=applied_settings(spec),
        command=applied_command(spec),
        **values,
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
        length=length,
        listed=listed,
        period=period,
        fault_wording=fault_wording,
        model_table=model_table,
        wording=wording,
    )
    return environment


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
    if results.incidents:  # otherwise the summary has it
        notes += [
            ("Client library:", each.note) for each in results.verdicts if each.checker in CLIENT_CHECKERS and each.note
        ]
    if results.failure:
        notes.append(("The run ended with an error:", results.failure))
    if results.interrupted:
        notes.append(("Interrupted.", "The verdict is about what was recorded until then."))
    return notes


def _outages(outages: Sequence[Outage]) -> list[tuple[str, str, str]]:
    """Return the longest outages in the order of time: when, how long, and the faults at that time."""
    longest = sorted(outages, key=lambda outage: -outage.length)[:_OUTAGES]
    return [
        (period(each.begin, each.end), duration(each.length), fault_wording.outage_faults(each))
        for each in sorted(longest, key=lambda outage: outage.begin)
    ]


def _kinds(kinds: Mapping[str, Mapping[str, Any]]) -> list[list[str]]:
    """Return for each kind of operation its outcomes and the latencies of the successful ones."""
    rows: list[list[str]] = []
    for name, found in kinds.items():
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


def _balances(spec: Mapping[str, Any], history: History, seen: Overview, begin: int) -> dict[str, Any]:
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
