"""A run lets the servers on its machine go first, and its client processes do too; afterwards all is as before."""

import os
import subprocess
import sys
from contextlib import suppress

import pytest

from quorumquake.harness.system.tuning import batch_scheduling

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="a policy of Linux")


def test_processes_started_meanwhile_inherit_the_policy():
    ask = [sys.executable, "-c", "import os; print(os.sched_getscheduler(0))"]
    with suppress(ZeroDivisionError), batch_scheduling():
        assert os.sched_getscheduler(0) == os.SCHED_BATCH
        assert int(subprocess.check_output(ask)) == os.SCHED_BATCH
        raise ZeroDivisionError
    assert os.sched_getscheduler(0) == os.SCHED_OTHER
    assert int(subprocess.check_output(ask)) == os.SCHED_OTHER


def test_an_earlier_policy_is_kept():
    with batch_scheduling():
        with batch_scheduling():
            pass
        assert os.sched_getscheduler(0) == os.SCHED_BATCH
