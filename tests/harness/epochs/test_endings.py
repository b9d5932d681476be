"""Runs with epochs that do not end as planned."""

import shutil
import signal
import subprocess
import sys
import time

import pytest

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.features import resources
from quorumquake.harness.history.epoch_folder import EpochFolder, all_entries, epochs_of, sha256_of
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.stored import judge_run
from tests.conftest import checkers_pass
from tests.harness.epochs.runs import Listener, Run
from tests.support.forked import quorumquake

pytestmark = pytest.mark.long


def test_after_a_kill_all_that_was_recorded_is_judged(tmp_path):
    words = ["run", "bank", "--nemesis", "none", "--time-limit", "1h", "--epoch-size", "50", "--out", tmp_path]
    with subprocess.Popen([sys.executable, "-m", "quorumquake", *words], stderr=subprocess.DEVNULL) as harness:
        while harness.poll() is None and not list(tmp_path.glob("latest/epochs/00007")):
            time.sleep(0.02)
        harness.send_signal(signal.SIGKILL)
    folder = RunFolder.open(tmp_path / "latest")
    results, _ = judge_run(folder)
    assert {
        verdict.checker: verdict.valid for verdict in results.verdicts if verdict.valid is not True
    } == dict.fromkeys(["epochs", "old-data"], "unknown")
    recorded = sum(
        op.type == "invoke" and op.f != "set-up" and "again" not in (op.ext or {}) for op in all_entries(folder)
    )
    counts = results.details_of("stats")["operations"]
    assert counts["ok"] + counts["fail"] + counts["info"] == recorded >= 350


def test_a_kill_before_the_first_file_of_an_epoch_leaves_the_history_readable(tmp_path):
    folder = Run(tmp_path, time_limit=1, epoch_size=30).folder
    before = list(all_entries(folder)), sha256_of(folder)
    epoch = EpochFolder(folder, len(epochs_of(folder)))
    epoch.path.mkdir()
    assert (list(all_entries(folder)), sha256_of(folder)) == before

    epoch.summary.touch()  # so it once had a history
    with pytest.raises(UsageError, match="cannot read a history"):
        list(all_entries(folder))


def test_a_run_ends_in_order_when_the_disk_runs_low(tmp_path, monkeypatch):
    listener, usage = Listener(), shutil.disk_usage(tmp_path)
    monkeypatch.setattr(shutil, "disk_usage", lambda _: usage._replace(free=10**6 if listener.epoch > 2 else 10**8))
    monkeypatch.setattr(resources, "LOOK_EVERY_S", 0)
    run = Run(tmp_path, "register", listener, time_limit="24h")
    assert all(words in listener.said[0] for words in ("100 MB", "early"))
    assert "1 MB" in str(run.recorded.failure)
    assert listener.epoch == 3
    assert run.results.valid is True
    run.results.failure = str(run.recorded.failure)
    run.folder.write_json(run.folder.results, run.results)
    checked = quorumquake("check", run.folder.path)
    assert (checked.returncode, checked.stderr) == (4, f"{run.results.failure}\n")


def test_commits_of_each_epoch_are_read_back_on_the_stand_in(standin, tmp_path):
    options = {"cluster": standin.url, "client": "client-go", "readback": 1, "time_limit": 4, "epoch_size": 30}
    run = Run(tmp_path, "append", **options)
    assert checkers_pass(run.results), run.results.verdicts
    details = run.results.details_of("client-anomaly")
    assert details["acknowledged"] == details["whole"] > 0
