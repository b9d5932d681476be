"""Shows the result of ``quorumquake fuzz``: on the terminal, as a page, and as tests for CI."""

from pathlib import Path
from typing import Final

from quorumquake.checkers.fuzz.programs import CHECKER
from quorumquake.checkers.fuzz.requests.judge import CHANGE
from quorumquake.harness.config.options import CERTIFICATES
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.text import count, length, listed, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.harness.records.fuzz.steps import (
    EDGES,
    FAULTS,
    HISTORIES,
    ORDERS,
    SCANS,
    SUBSCRIBE,
    FeedEvent,
    Step,
    StepOutcome,
)
from quorumquake.reports.campaigns.findings import (
    add_finding_lines,
    add_finding_notices,
    add_known_notices,
    add_leading_finding,
)
from quorumquake.reports.campaigns.listed import list_order, new_first
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.fuzz.finding import FuzzFinding
from quorumquake.reports.fuzz.request_table import add_request_lines, request_rows, setting_of_requests
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.pages.render import render_page
from quorumquake.reports.terminal.first_screen import FirstScreen, fault_totals, some_of
from quorumquake.reports.terminal.text_page import Page
from quorumquake.reports.words.known_matches import entries_of
from quorumquake.reports.words.verdicts import describe_anomaly

_VERBS: Final = frozendict({
    "hold": "hold its",
    "lose": "lose the answer to",
    "abandon": "die before its",
    "repeat": "repeat its",
})
_TITLE: Final = 120  # characters of a finding in the headline
_ADVICE: Final = "Search longer with --time-limit. If it stays unknown, read client.log beside the report."
_HOW: Final = frozendict({
    "async": "by async commit",
    "one-phase": "in one phase",
    "values": "with values",
    "undone": "and roll the statement back",
    "follower": "from a follower",
    "earlier": "at the last snapshot",
    "highest": "at the highest timestamp",
    "read-committed": "at read committed",
    "read-committed-follower": "at read committed, from a follower",
})


def fuzz_facts(result: FuzzResult) -> dict[str, str]:
    """Return summary texts by label: the cluster, the programs judged, what was skipped, crashes and warnings."""
    reasons: dict[str, list[str]] = {}
    for kind, reason in result.left_out.items():
        reasons.setdefault(reason, []).append(kind)
    followed = f"{result.steps.get(SUBSCRIBE, 0):,} of {count(result.subscriptions, 'subscription')} judged to the end"
    size = count(result.requests, "request") if result.of_requests else f"the median took {result.median_s:.2f} s"
    facts = {
        "cluster": f"{result.cluster}, TiKV {listed(result.versions)}",
        "against": f"{result.against}, TiKV {listed(result.against_versions)}" if result.against else "",
        "programs": f"{result.judged:,} of {result.drawn:,} judged in {length(round(result.took_s) * 10**9)};"
        f" {size}; seed {result.seed}",
        "compared": _compared(result),
        "ignored": f"{listed(result.not_compared)}, which one version may lack" if result.not_compared else "",
        "faults": ", ".join(f"{kind}: {times} verified" for kind, times in result.faults.items()),
        "feed": followed if result.subscriptions else "",
        "not run": "; ".join(f"{times} times: {error}" for error, times in result.errors.items()),
        "left out": "; ".join(f"{listed(kinds)} ({reason})" for reason, kinds in reasons.items()),
        "crash": " ".join(crash.sentence for crash in result.loose_crashes()),
        "warning": "; ".join(result.warnings),
    }
    return {name: text for name, text in facts.items() if text}


def _compared(result: FuzzResult) -> str:
    if not result.against or not result.drawn:
        return ""
    unstable, diverged = (
        f"{programs:,} ({programs / result.drawn:.1%})" for programs in (result.unstable, result.diverged)
    )
    return f"{unstable} dropped as unstable; {diverged} cut short by a change"


def heading_of(finding: FuzzFinding) -> str:
    """Return the anomaly in words, and who is to blame."""
    by = " of client-go" if finding.violation.by_library else ""
    doubt = " (unknown: the machine was crowded)" if finding.is_doubted else ""
    return describe_anomaly(finding.anomaly)[0] + by + doubt + (f" (known: {finding.known})" if finding.known else "")


def table_head(result: FuzzResult, finding: FuzzFinding) -> tuple[str, ...]:
    """Return the names of the columns of ``step_table``."""
    if finding.trace.against:
        return "step", "who", "request", "tested build", result.against
    return ("step", "who", "request", "answer") if finding.trace.program.requests else ("step", "who", "call", "result")


def step_table(finding: FuzzFinding) -> list[tuple[str, ...]]:
    """Return number, actor, call and result of each step. The steps that show the finding are marked."""
    if finding.trace.program.requests:
        return request_rows(finding.trace, finding.violation.steps)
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
    if finding.trace.program.requests:
        return setting_of_requests(finding.trace)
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
        return ", ".join(_event(event) for event in outcome.streams[-1].events if event.kind != "resolved")
    values = ", ".join(f"{key} = {value}" if value else f"no {key}" for key, value in outcome.values)
    return values or ("nothing" if step.call in SCANS else "" if step.call in FAULTS else "ok")


def _event(event: FeedEvent) -> str:
    if event.kind not in ("prewrite", "committed"):
        return event.kind
    return printable(f"{event.kind} {event.value or 'none'} (old: {event.old_value or 'none'})", 90)


def fuzz_headline(result: FuzzResult) -> str:
    """Return the verdict. After an anomaly, it also names the first one, or its panic."""
    causes = [entry for entry in new_first(result.listed()) if entry.code == ExitCode.ANOMALY]
    causes = [cause for cause in causes if cause.finding.name != CHANGE]
    if result.exit_code != ExitCode.ANOMALY or not causes:
        return result.headline
    return f"{result.headline} ({printable(causes[0].label, _TITLE)})"


def fuzz_text(result: FuzzResult, *, can_resume: bool = False, details: bool = False) -> str:
    """Return the verdict, the facts and the findings for the terminal."""
    resume = _resume_command(result) if can_resume else ""
    return _in_full(result, resume) if details else _in_short(result, resume)


def _in_short(result: FuzzResult, resume: str) -> str:
    code, findings, facts = ExitCode(result.exit_code), result.listed(), fuzz_facts(result)
    screen = FirstScreen(fuzz_headline(result), code)
    add_leading_finding(screen, findings, code)
    if code == ExitCode.UNKNOWN and not any(entry.code == code for entry in findings):
        screen.incident("next", _ADVICE, 2)
    add_finding_notices(screen, findings)
    add_known_notices(screen, [entry for entry in entries_of([result.known]) if entry.covers])
    for warning in result.warnings:
        screen.notice("warning", warning)
    unverified = [kind for kind, times in result.faults.items() if not times]
    screen.notice("warning", some_of(unverified, "no fault was verified of "))
    screen.fact("tested", f"TiKV {listed(result.versions)}, seed {result.seed}" if result.versions else "", 1)
    took = length(round(result.took_s) * SECOND)
    requests = f", with {count(result.requests, 'request')}" if result.of_requests else ""
    screen.fact("against", facts.get("against", "") if result.against_versions else "")
    screen.fact("programs", f"{result.judged:,} of {result.drawn:,} judged in {took}{requests}")
    screen.fact("compared", facts.get("compared", ""))
    screen.fact("ignored", some_of(result.not_compared, after=", which one version may lack"))
    if not result.of_requests:
        screen.fact("faults", fault_totals(result.faults) if result.faults else "none beside the programs")
    screen.fact("feed", facts.get("feed", ""))
    screen.fact("not run", facts.get("not run", ""))
    screen.fact("not tested", some_of(list(result.left_out)))
    screen.verbatim("report", str(Path(result.folder) / REPORT))
    screen.verbatim("continue", resume)
    return screen.text()


def _in_full(result: FuzzResult, resume: str) -> str:
    page = Page()
    page.verdict(f"{fuzz_headline(result)} (exit code {result.exit_code})", ExitCode(result.exit_code))
    add_finding_lines(page, result.listed())
    for finding in _new_first(result):
        page.blank()
        page.add(heading_of(finding), style="dim" if finding.known else "bold")
        page.entry("signature", finding.signature)
        page.entry("showed", finding.frequency)
        if finding.recognised:
            page.add(finding.recognised.sentence)
        if not finding.known:
            page.add(f"{finding.violation.explanation} {setting_of(finding)}")
            if finding.trace.program.requests:
                add_request_lines(page, step_table(finding), table_head(result, finding))
            else:
                page.table(step_table(finding))
            page.verbatim("repeat", result.repeat_command(finding))
            page.verbatim("Go", str(Path(finding.folder) / "main.go"))
    page.blank()
    for name, text in fuzz_facts(result).items():
        page.entry(name, text)
    page.verbatim("report", str(Path(result.folder) / REPORT))
    if resume:
        page.verbatim("continue", resume)
    return page.text()


def _resume_command(result: FuzzResult) -> str:
    cluster = [] if result.cluster == "docker" else _access_options(result.cluster_options)
    return command_text("fuzz", "--resume", result.folder, *cluster)


def _access_options(words: list[str]) -> list[str]:
    """Return those options of a cluster that ``--resume`` needs again."""
    names = [f"--{name}" for name in ("cluster", *CERTIFICATES)]
    return [word for at, name in enumerate(words) if name in names for word in words[at : at + 2]]


def _new_first(result: FuzzResult) -> list[FuzzFinding]:
    ordered = [result.findings[at] for at in list_order(result.listed()) if at < len(result.findings)]
    return sorted(ordered, key=lambda finding: (bool(finding.known), finding.anomaly == CHANGE))


def render_fuzz(result: FuzzResult) -> str:
    """Return the verdict, the facts and the findings of a fuzz run as an HTML page."""
    findings = [
        (finding, Path(finding.folder).name, step_table(finding), setting_of(finding)) for finding in _new_first(result)
    ]
    return render_page(
        "fuzz/page",
        fuzz_headline(result),
        ExitCode(result.exit_code),
        result=result,
        findings=findings,
        facts=fuzz_facts(result),
        heading_of=heading_of,
        table_head=table_head,
    )


def outcomes_of(result: FuzzResult) -> dict[str, RunOutcome]:
    """Return test outcomes for CI: one per finding that is not accepted, by signature, and one for the whole run."""
    outcomes: dict[str, RunOutcome] = {}
    for finding in filter(lambda found: found.exit_code, _new_first(result)):
        text = " ".join(
            filter(None, (finding.recognised and finding.recognised.sentence, finding.violation.explanation))
        )
        name = (
            f"{finding.signature}, {Path(finding.folder).name}" if finding.signature in outcomes else finding.signature
        )
        outcomes[name] = RunOutcome(ExitCode(finding.exit_code), result.folder, heading_of(finding), text)
    is_explained = (
        not result.loose_crashes() and worst_code(outcome.code for outcome in outcomes.values()) == result.exit_code
    )
    code = ExitCode.VALID if outcomes and is_explained else ExitCode(result.exit_code)
    summary = "; ".join(f"{name}: {text}" for name, text in fuzz_facts(result).items())
    search = RunOutcome(code, result.folder, result.headline, summary, took_s=result.took_s, known=result.known)
    return {**outcomes, CHECKER: search}
