"""The commands that give orders to a lab from another terminal. They import little, so that a fault comes at once."""

import sys
from collections.abc import Iterator, Mapping
from typing import Any, Final

import msgspec

from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.lab import client
from quorumquake.harness.lab.addresses import find_lab, running_labs
from quorumquake.harness.records.live import Snapshot, View
from quorumquake.harness.records.orders import Inject, LabOrder
from quorumquake.harness.system import machine_clock
from quorumquake.reports.terminal.console import as_json, say, show

_APPEAR_S: Final = 30  # for a lab that a script has just started
_POLL_S: Final = 0.2


def give(order: LabOrder, port: int | None) -> ExitCode:
    """Give an order, and print the answer. If the lab asks first, so does a terminal."""
    address = find_lab(port)
    before = client.view_of(address).running
    answer = client.send(address, order)
    if answer.outcome == "confirm" and isinstance(order, Inject):
        _require_agreement(answer.text)
        answer = client.send(address, msgspec.structs.replace(order, confirmed=True))
    show(answer.text)
    if before and (warning := before[0].cost_warnings.get(str(order.__struct_config__.tag))):
        say(f"warning: {warning}")
    return ExitCode.VALID


def _require_agreement(question: str) -> None:
    if not (sys.stdin and sys.stdin.isatty() and sys.stderr.isatty()):
        raise UsageError(f"{question} Add --yes to agree.")
    say(f"{question} [y/N]")
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise UsageError("the fault was not injected, because you did not agree")


def wait_until_open(port: int | None) -> ExitCode:
    """Wait until the lab takes orders. A script that has just started one must not go on with another."""
    deadline = machine_clock.monotonic() + _APPEAR_S
    while not any(lab.is_meant(port) for lab in running_labs()):
        if machine_clock.monotonic() > deadline:
            where = f"on the port {port}" if port else "in this folder; give --port for another one"
            raise EnvironmentFailure(f"no lab has started {where}")
        machine_clock.sleep(_POLL_S)
    client.wait_until_open(find_lab(port))
    show("The lab takes orders.")
    return ExitCode.VALID


def status(typed: Mapping[str, Any]) -> ExitCode:
    """Print the state of the lab. The exit code is no verdict."""
    address = find_lab(typed.get("port"))
    view = client.view_of(address)
    if typed.get("format") == "json":
        show(as_json(view))
        return ExitCode.VALID
    lines = [line for snapshot in view.running for line in _lines(snapshot, view.served_at)] or _outcome(view)
    show("\n".join(lines))
    if sys.stdout.isatty():  # a log must not get the token
        show(f"page: {address.url}")
    return ExitCode.VALID


def end(port: int | None) -> ExitCode:
    """End the lab, print its verdict, and return its exit code."""
    view = client.end(find_lab(port))
    show("\n".join(_outcome(view)))
    return ExitCode.UNKNOWN if view.exit_code is None else ExitCode(view.exit_code)


def _outcome(view: View) -> list[str]:
    if not (result := view.result):
        return [f"{view.phase}: {view.step}"]
    scenario = [f"scenario: {result.scenario}"] if result.scenario else []
    verdict = "Anomaly found: " if result.verdict == "invalid" else ""  # only that headline lacks its verdict
    return [verdict + result.headline, f"run: {result.folder}", *scenario]


def _lines(run: Snapshot, served_at: float) -> Iterator[str]:
    age = served_at - run.written_at
    limit = f" of at most {run.limit:,.0f} s" if run.limit else ""
    yield f"{run.title}: {run.now:,.0f} s{limit}" + (f"; these figures are {age:.0f} s old" if age > 2 else "")
    rate = f"; {run.rate:g} a second are due" if run.rate else ""
    yield f"operations: {', '.join(f'{number:,} {outcome}' for outcome, number in run.totals.items())}{rate}"
    if run.pd:
        yield f"PD: {','.join(run.pd)}"
    for node in run.nodes:
        leaders = "" if node.leaders is None else f", leaders: {node.leaders}"
        yield f"  {node.name}: {node.ours}{leaders}" + (f", but {node.pd_view} for PD" if node.differs else "")
    faults = [fault for fault in run.faults if fault.state not in ("ended", "failed")]
    for fault in faults:
        left = "until it is healed" if fault.until is None else f"{max(fault.until - run.now, 0):.0f} s left"
        yield f"fault {fault.id}: {fault.title}; {fault.state}, {left}"
    if not faults:
        yield "no fault"
    for finding in run.findings:
        yield f"anomaly at {finding.time:.0f} s: {finding.text}"
    if run.why_check_ended:
        yield f"the live check has ended, because {run.why_check_ended}; the final check judges the whole history"
    if run.too_little:
        yield f"no verdict yet: {run.too_little}"
