"""The program of a finding of ``fuzz`` as a table, with a row for each step."""

from typing import Final

from quorumquake.harness.core.text import listed
from quorumquake.harness.records.fuzz.steps import EDGES, FAULTS, HISTORIES, ORDERS, SCANS, FeedEvent, Step, StepOutcome
from quorumquake.reports.fuzz.finding import FuzzFinding
from quorumquake.reports.fuzz.request_table import request_rows, setting_of_requests
from quorumquake.reports.fuzz.result import FuzzResult

_VERBS: Final = frozendict({
    "hold": "hold its",
    "lose": "lose the answer to",
    "abandon": "die before its",
    "repeat": "repeat its",
})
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


def table_head(result: FuzzResult, finding: FuzzFinding) -> tuple[str, ...]:
    """Return the names of the columns of ``step_table``."""
    if finding.trace.against:
        return "step", "who", "request", "tested build", result.against
    return ("step", "who", "request", "answer") if finding.trace.program.requests else ("step", "who", "call", "result")


def step_table(finding: FuzzFinding) -> list[tuple[str, ...]]:
    """Return number, actor, call and result of each step. A mark precedes the steps that show the finding."""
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
        return f"{'failed' if outcome.status == 'fail' else 'unknown'}: {outcome.error}"
    if outcome.streams:
        return ", ".join(_event(event) for event in outcome.streams[-1].events if event.kind != "resolved")
    values = ", ".join(f"{key} = {value}" if value else f"no {key}" for key, value in outcome.values)
    return values or ("nothing" if step.call in SCANS else "" if step.call in FAULTS else "ok")


def _event(event: FeedEvent) -> str:
    if event.kind not in ("prewrite", "committed"):
        return event.kind
    return f"{event.kind} {event.value or 'none'} (old: {event.old_value or 'none'})"
