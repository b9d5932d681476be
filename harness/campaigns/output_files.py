"""Writes the files that the user asked for, so that a failure to write one hides no verdict."""

from collections.abc import Callable

from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, describe, worst_code
from quorumquake.reports.terminal.console import say


def try_writing(write: Callable[[], object], code: ExitCode) -> ExitCode:
    """Call ``write``, and return ``code``. After a failure, print why, and return at least ENVIRONMENT."""
    try:
        write()
    except (EnvironmentFailure, OSError) as error:
        say(f"quorumquake: {describe(error)[0]}")
        return worst_code([code, ExitCode.ENVIRONMENT])
    return code
