"""The result of ``quorumquake test-driver`` as text for the terminal."""

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count
from quorumquake.reports.terminal.text_page import Page
from quorumquake.reports.test_driver.result import ContractResult


def contract_text(result: ContractResult) -> str:
    """Return the verdict, each broken rule, and what was tested."""
    page = Page()
    page.verdict(_contract_headline(result), result.exit_code)
    for failed in result.failed:
        page.blank()
        page.add(f"{failed.test}: {failed.rule}", style="bold")
        for name, text in (("sent", failed.sent), ("got", failed.got), ("expected", failed.expected)):
            if text:
                page.entry(f"  {name}", text)
        for number, line in enumerate(failed.last_lines):
            page.entry("" if number else "  stderr", line.expandtabs(2))
    page.blank()
    if result.tested:
        page.entry("tested", f"on {result.tested}")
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
