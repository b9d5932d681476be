"""The folder of ``--backups``, and slow threads.

The stand-in takes no backup; tests/checkers/backups has records of TiKV. tests/real has the faults that need the
settings and files of a real TiKV.
"""

import json

import pytest

from quorumquake.cluster.hosts.docker.objects import BACKUP_FOLDER, ROOT
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from tests.servers.docker.test_disks import scenario
from tests.support.docker.shell import TWO_NODES
from tests.support.needs import need_disks

pytestmark = pytest.mark.long


def test_faults_of_the_storage_and_of_threads_act_and_stores_without_backups_do_not_pass(shell):
    """Slow threads take turns with the clock fault, which also traces them."""
    need_disks()  # and so root
    faults = (
        'name = "a", for = "1s", kind = "backup-storage", on = "kv1"',
        'name = "b", after = "a", for = "1s", kind = "backup-storage", on = "kv1", how = "full"',
        'name = "c", after = "b", for = "1s", kind = "backup-storage", on = "kv1", how = "slow", delay_ms = 200',
        'name = "d", after = "c", for = "5s", kind = "slow-threads", on = "kv1", stall_ms = 100',
        'with = "d", for = "2s", kind = "clock-skew", on = "kv1"',
    )
    done = shell.run(*scenario(shell, "register", None, *faults), *TWO_NODES, "--backups")
    assert done.returncode == ExitCode.UNKNOWN, done.stdout + done.stderr
    folder = shell.newest()
    injected = faults_of(History.load(folder.path))
    assert [(each.verified, each.removal_verified) for each in injected] == [(True, True)] * 5, injected
    verdicts = {each["checker"]: each for each in json.loads(folder.results.read_bytes())["verdicts"]}
    assert "could not take a backup" in verdicts["tikv-backups"]["note"]
    assert verdicts["tikv-backups"]["details"]["writes"] > 0
    assert (shell.clusters(), list(ROOT.glob(f"*/*/{BACKUP_FOLDER}"))) == ([], [])
