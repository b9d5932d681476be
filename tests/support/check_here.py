"""The fixture ``check_here`` saves ``check`` its child process, which costs more than the check of a small history.

tests/harness/cli/test_check_limits.py tests that process.
"""

import pytest

from quorumquake.harness.cli import history_commands
from quorumquake.harness.system.subprocess_limits import ChildResult, Limits, run_limited


def _run_here(limits: Limits, work):
    if limits.memory is not None or limits.seconds < 60:  # the test has set a limit
        return run_limited(limits, work)
    reports = []
    work(reports.append)
    return ChildResult("done", reports)


@pytest.fixture(autouse=True)
def check_here(monkeypatch):
    monkeypatch.setattr(history_commands, "run_limited", _run_here)
    monkeypatch.setattr(history_commands, "keep_freed_memory", lambda: None)  # it would last for all later tests
