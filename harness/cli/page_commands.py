"""Serves the live page for a command with ``--watch``."""

from collections.abc import Callable
from pathlib import Path

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.live.server import with_page
from quorumquake.harness.records.orders import Address
from quorumquake.reports.terminal.console import say


def watch(command: Callable[[], ExitCode], out: Path, port: int) -> ExitCode:
    """Carry out a command while a page shows its runs, and the earlier ones in ``out``."""

    def carry_out(address: Address) -> ExitCode:
        say(f"watch it at {address.url}")
        return command()

    return with_page(carry_out, out, port=port)
