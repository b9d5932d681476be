"""The temporary folders of a killed harness are removed by `cluster clean`."""

import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from quorumquake.cluster.hosts.docker.ownership import remove_abandoned_folders, temporary_folder

KILLED = """
import os, signal
from quorumquake.cluster.hosts.docker.ownership import temporary_folder
folder = temporary_folder()
open(folder.name + "/file", "w").close()
print(folder.name, flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""


@pytest.mark.long
def test_only_folders_of_ended_processes_are_removed(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    killed = subprocess.run(
        [sys.executable, "-c", KILLED],
        env={**os.environ, "TMPDIR": str(tmp_path), "PYTHONPATH": str(Path(__file__).parents[4])},
        capture_output=True,
        text=True,
        check=False,
    )
    assert killed.returncode == -signal.SIGKILL, killed.stderr
    foreign = tmp_path / "quorumquake-notes"
    foreign.mkdir()
    with temporary_folder() as ours:
        assert remove_abandoned_folders() == [killed.stdout.strip()]
        assert sorted(path.name for path in tmp_path.iterdir()) == sorted([Path(ours).name, foreign.name])
    assert remove_abandoned_folders() == []
