"""The folder of ``--backups`` in Docker. The stand-in takes no backup; tests/checkers/backups has records of TiKV."""

import json

import pytest

from quorumquake.cluster.hosts.docker.objects import BACKUP_FOLDER, ROOT
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from tests.servers.docker.test_disks import TWO_NODES, scenario
from tests.support.needs import need_root

pytestmark = pytest.mark.long


def test_each_fault_of_the_storage_acts_and_stores_without_backups_do_not_pass(shell):
    need_root()
    faults = (
        'at = "0s", for = "1s", kind = "backup-storage", on = "kv1"',
        'at = "2s", for = "1s", kind = "backup-storage", on = "kv1", how = "full"',
        'at = "4s", for = "1s", kind = "backup-storage", on = "kv1", how = "slow", delay_ms = 200',
    )
    done = shell.run(*scenario(shell, "register", 15, *faults), *TWO_NODES, "--backups")
    assert done.returncode == ExitCode.UNKNOWN, done.stdout + done.stderr
    folder = shell.newest()
    injected = faults_of(History.load(folder.path))
    assert [(each.verified, each.removal_verified) for each in injected] == [(True, True)] * 3, injected
    verdicts = {each["checker"]: each for each in json.loads(folder.results.read_bytes())["verdicts"]}
    assert "could not take a backup" in verdicts["tikv-backups"]["note"]
    assert verdicts["tikv-backups"]["details"]["writes"] > 0
    assert (shell.clusters(), list(ROOT.glob(f"*/*/{BACKUP_FOLDER}"))) == ([], [])
