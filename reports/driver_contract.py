"""The result of ``quorumquake test-driver``, and its text for the terminal."""

from __future__ import annotations

import msgspec

from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.text import count
from quorumquake.reports.terminal import Page


class FailedTest(msgspec.Struct):
    """A test that a driver failed. The messages are in the notation of the protocol's page.

    Attributes:
        test: the test's name.
        rule: the rule that was broken.
        sent: the request; empty if none is to blame.
        got: the reply, or what happened instead.
        expected: the fields that the reply should have had, if they are known.
        last_lines: the end of the driver's standard error.
        proven: False if the cluster may be the cause.
    """

    test: str
    rule: str
    sent: str
    got: str
    expected: str
    last_lines: list[str]
    proven: bool


class ContractResult(msgspec.Struct):
    """What the tests of a driver found.

    Attributes:
        library: its name and version, as the driver reports them.
        can: the capabilities that the driver claims.
        not_claimed: the other capabilities of the protocol.
        prefix: begins each key that was read or written.
        passed: the names of the tests that passed.
        failed: those that failed.
        left_out: the reason for each test or claimed capability that was not tried.
        failure: why the cluster ended the tests early.
        exit_code: the exit code of the command.
    """

    library: str = ""
    can: list[str] = []
    not_claimed: list[str] = []
    prefix: str = ""
    passed: list[str] = []
    failed: list[FailedTest] = []
    left_out: dict[str, str] = {}
    failure: str = ""
    exit_code: ExitCode = ExitCode.UNKNOWN

    def conclude(self) -> None:
        """Set the exit code."""
        codes = [ExitCode.ANOMALY if each.proven else ExitCode.UNKNOWN for each in self.failed]
        self.exit_code = worst_code([*codes, ExitCode.ENVIRONMENT if self.failure else ExitCode.VALID])


def contract_text(result: ContractResult) -> str:
    """Return the verdict, each broken rule, and what was tested."""
    page = Page()
    page.verdict(_contract_headline(result), result.exit_code)
    for each in result.failed:
        page.blank()
        page.add(f"{each.test}: {each.rule}", style="bold")
        for name, text in (("sent", each.sent), ("got", each.got), ("expected", each.expected)):
            if text:
                page.entry(f"  {name}", text)
        for number, line in enumerate(each.last_lines):
            page.entry("" if number else "  stderr", line.expandtabs(2))
    page.blank()
    if result.failure:
        page.entry("cluster", result.failure)
    page.entry("passed", ", ".join(result.passed) or "none")
    for reason in dict.fromkeys(result.left_out.values()):
        names = [name for name, why in result.left_out.items() if why == reason]
        page.entry("left out", f"{', '.join(names)} ({reason})")
    if result.not_claimed:
        page.entry("optional", f"not offered: {', '.join(result.not_claimed)}")
    return page.text().rstrip("\n")


def _contract_headline(result: ContractResult) -> str:
    driver = f"the driver of {result.library}" if result.library else "the driver"
    tests = count(len(result.passed) + len(result.failed), "test")
    match result.exit_code:
        case ExitCode.VALID:
            return f"Valid: {driver} passed {tests}."
        case ExitCode.ANOMALY:
            return f"Invalid: {driver} failed {len(result.failed)} of {tests}."
        case ExitCode.UNKNOWN:
            return (
                f"Unknown: {driver} reported errors. Without client-go, the cluster cannot be ruled out as the cause."
            )
        case _:
            return f"No verdict on {driver}: the cluster does not serve."
