"""Slow threads in Docker. tests/real has the faults that need the settings and files of a real TiKV."""

import pytest

from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from tests.servers.docker.test_disks import TWO_NODES, scenario
from tests.support.needs import need_disks

pytestmark = pytest.mark.long


def test_slow_threads_take_turns_with_a_clock_fault_which_also_traces_them(shell):
    need_disks()  # and so root
    slow = 'at = "0s", for = "11s", kind = "slow-threads", on = "kv1", stall_ms = 100'
    skew = 'at = "1s", for = "2s", kind = "clock-skew", on = "kv1"'
    done = shell.run(*scenario(shell, "register", 12, slow, skew), *TWO_NODES)
    faults = faults_of(History.load(shell.newest().path))
    assert [(each.verified, each.removal_verified) for each in faults] == [(True, True)] * 2, done.stderr
    assert shell.clusters() == []
