"""The document of ``quorumquake test-driver``."""

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count
from quorumquake.reports.document.model import Document, Fact, Section, facts
from quorumquake.reports.test_driver.result import ContractResult, FailedTest


def contract_document(result: ContractResult) -> Document:
    """Return the verdict, each broken rule, and what was tested."""
    blocks = [
        *map(_section, result.failed),
        Fact("tested", result.tested and f"on {result.tested}"),
        Fact("cluster", result.failure),
        Fact("passed", ", ".join(result.passed) or "none"),
    ]
    for reason in dict.fromkeys(result.left_out.values()):
        names = [name for name, why in result.left_out.items() if why == reason]
        blocks.append(Fact("left out", f"{', '.join(names)} ({reason})"))
    if result.not_claimed:
        blocks.append(Fact("optional", f"not offered: {', '.join(result.not_claimed)}"))
    return Document(_headline(result), result.exit_code, blocks)


def _section(failed: FailedTest) -> Section:
    messages = facts({"sent": failed.sent, "got": failed.got, "expected": failed.expected})
    stderr = [Fact("stderr", line.expandtabs(2)) for line in failed.last_lines]
    return Section(f"{failed.test}: {failed.rule}", [*messages, *stderr])


def _headline(result: ContractResult) -> str:
    driver = f"the driver of {result.library}" if result.library else "the driver"
    tests = count(len(result.passed) + len(result.failed), "test")
    match result.exit_code:
        case ExitCode.VALID:
            return f"Valid: {driver} passed {tests}"
        case ExitCode.ANOMALY:
            return f"Invalid: {driver} failed {len(result.failed)} of {tests}"
        case ExitCode.UNKNOWN:
            return f"Unknown: {driver} reported errors. Without client-go, the cluster cannot be ruled out as the cause"
        case _:
            return f"No verdict on {driver}: the cluster does not serve"
