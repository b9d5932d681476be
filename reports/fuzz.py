"""Shows the result of ``quorumquake fuzz``: on the terminal, as a page, and as tests for CI."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import Final

from quorumquake.checkers.store.programs import CHECKER
from quorumquake.harness.config.options import CERTIFICATES
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.steps import EDGES, FAULTS, HISTORIES, ORDERS, SCANS, FeedEvent, Step, StepOutcome
from quorumquake.harness.core.text import listed, printable
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.reports.findings import add_finding_lines
from quorumquake.reports.fuzz_result import FuzzFinding, FuzzResult
from quorumquake.reports.html import render_page
from quorumquake.reports.many_runs import RunOutcome
from quorumquake.reports.terminal import Page

_VERBS: Final = {"hold": "hold its", "lose": "lose the answer to", "abandon": "die before its", "repeat": "repeat its"}
_HOW: Final = {
    "async": "by async commit",
    "one-phase": "in one phase",
    "values": "with values",
    "undone": "and roll the statement back",
    "follower": "from a follower",
    "earlier": "at the last snapshot",
    "highest": "at the highest timestamp",
    "read-committed": "at read committed",
    "read-committed-follower": "at read committed, from a follower",
}


def step_table(finding: FuzzFinding) -> list[tuple[str, str, str, str]]:
    """Return number, actor, call and result of each step. The steps that show the finding are marked."""
    rows = finding.trace.rows()
    table = []
    for number, step, outcome in rows:
        who = f"T{step.txn}" if step.txn else "servers" if step.call in (*ORDERS, *HISTORIES) else "reader"
        overtaken = [other for other, _, later in rows[number:] if later.began < outcome.ended]
        result = _result(step, outcome) + (f" (pending until step {overtaken[-1]})" if overtaken else "")
        label = "end" if number == len(rows) else "all" if step.call in EDGES else ""
        mark = "!" if number in finding.violation.steps else ""
        table.append((f"{mark}{number}", label or who, _call(number, step), result))
    return table


def setting_of(finding: FuzzFinding) -> str:
    """Return sentences on the program's initial keys, its region border and its pessimistic transactions."""
    names = listed([f"T{who}" for who in finding.trace.program.pessimistic])
    locks = f" Pessimistic: {names}." if finding.trace.program.pessimistic else ""
    return f"At the start a = c = 0, and b and d are absent. A new region begins at c.{locks}"


def _call(number: int, step: Step) -> str:
    if step.call in _VERBS:
        request = "commit or rollback" if step.mode == "decision" else step.mode
        return f"{_VERBS[step.call]} {request}" + (f" of {step.keys}" if step.keys else "")
    value = f"= {number}" if step.call in ("put", "insert") else ""
    return " ".join(filter(None, (step.call, " ".join(step.keys), value, _HOW.get(step.mode, step.mode))))


def _result(step: Step, outcome: StepOutcome) -> str:
    if outcome.status == "info" and not outcome.error:
        return "unknown"
    if outcome.status != "ok":
        return f"{'failed' if outcome.status == 'fail' else 'unknown'}: {printable(outcome.error, 90)}"
    if outcome.streams:
        return ", ".join(_event(each) for each in outcome.streams[-1].events if each.kind != "resolved")
    values = ", ".join(f"{key} = {value}" if value else f"no {key}" for key, value in outcome.values)
    return values or ("nothing" if step.call in SCANS else "" if step.call in FAULTS else "ok")


def _event(event: FeedEvent) -> str:
    if event.kind not in ("prewrite", "committed"):
        return event.kind
    return printable(f"{event.kind} {event.value or 'none'} (old: {event.old_value or 'none'})", 90)


def fuzz_text(result: FuzzResult, *, can_resume: bool = False) -> str:
    """Return the verdict, the facts and the findings for the terminal."""
    page = Page()
    page.verdict(f"{result.headline} (exit code {result.exit_code})", ExitCode(result.exit_code))
    add_finding_lines(page, result.listed())
    for finding in _new_first(result):
        page.blank()
        page.add(finding.heading, style="dim" if finding.known else "bold")
        page.entry("signature", finding.signature)
        page.entry("showed", finding.frequency)
        if finding.recognised:
            page.add(finding.recognised.sentence)
        if not finding.known:
            page.add(f"{finding.violation.explanation} {setting_of(finding)}")
            page.table(step_table(finding))
            page.verbatim("repeat", result.repeat_command(finding))
            page.verbatim("Go", str(Path(finding.folder) / "main.go"))
    page.blank()
    for name, text in result.facts().items():
        page.entry(name, text)
    page.verbatim("report", str(Path(result.folder) / REPORT))
    if can_resume:
        cluster = [] if result.cluster == "docker" else _access_options(result.cluster_options)
        page.verbatim("continue", shlex.join(["quorumquake", "fuzz", "--resume", result.folder, *cluster]))
    return page.text()


def _access_options(words: list[str]) -> list[str]:
    """Return those options of a cluster that ``--resume`` needs again."""
    names = [f"--{name}" for name in ("cluster", *CERTIFICATES)]
    return [word for at, name in enumerate(words) if name in names for word in words[at : at + 2]]


def _new_first(result: FuzzResult) -> list[FuzzFinding]:
    return sorted(result.findings, key=lambda each: (bool(each.known), bool(each.match)))


def render_fuzz(result: FuzzResult) -> str:
    """Return the verdict, the facts and the findings of a fuzz run as an HTML page."""
    findings = [(each, Path(each.folder).name, step_table(each), setting_of(each)) for each in _new_first(result)]
    return render_page("fuzz", result.headline, ExitCode(result.exit_code), result=result, findings=findings)


def outcomes_of(result: FuzzResult) -> dict[str, RunOutcome]:
    """Return test outcomes for CI: one per finding that is not accepted, by signature, and one for the whole run."""
    outcomes: dict[str, RunOutcome] = {}
    for each in filter(lambda each: each.exit_code, _new_first(result)):
        text = " ".join(filter(None, (each.recognised and each.recognised.sentence, each.violation.explanation)))
        name = f"{each.signature}, {Path(each.folder).name}" if each.signature in outcomes else each.signature
        outcomes[name] = RunOutcome(ExitCode(each.exit_code), result.folder, each.heading, text)
    is_explained = (
        not result.loose_crashes() and worst_code(each.code for each in outcomes.values()) == result.exit_code
    )
    code = ExitCode.VALID if outcomes and is_explained else ExitCode(result.exit_code)
    summary = "; ".join(f"{name}: {text}" for name, text in result.facts().items())
    search = RunOutcome(code, result.folder, result.headline, summary, took_s=result.took_s, known=result.known)
    return {**outcomes, CHECKER: search}
