"""The run's folder and the faults journal."""

import contextlib
import os
import re
import socket
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.history.run_folder import Journal, JournalEntry, RunFolder, open_entries
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.run import faults_left
from quorumquake.nemesis.effects import Dead

ROOT = Path(__file__).parents[3]


def make(base: Path, label: str = "seed7") -> RunFolder:
    folder = RunFolder.create(base, "bank", label)
    folder.history.write_bytes(b"{}\n")
    folder.make_latest()
    return folder


def test_every_run_has_its_own_folder(tmp_path):
    folders = [make(tmp_path) for _ in range(4)]
    assert len({folder.path for folder in folders}) == 4
    for folder in folders:
        assert re.fullmatch(r"\d{8}T\d{6}Z-seed7(-\d)?", folder.path.name)
        assert folder.path.parent == tmp_path / "bank"
        assert list(folder.path.iterdir()) == [folder.history]


def test_latest_links_to_the_newest_run(tmp_path):
    base = tmp_path / "runs"
    make(base)
    second = make(base, "seed8")
    for link in (base / "latest", base / "bank" / "latest"):
        assert link.is_symlink()
        assert not link.readlink().is_absolute()
        assert link.resolve() == second.path
    base.rename(tmp_path / "elsewhere")
    assert RunFolder.open(tmp_path / "elsewhere" / "latest").path.name == second.path.name


def test_a_run_is_found_from_any_file_inside_it(tmp_path):
    folder = make(tmp_path)
    (folder.path / "logs" / "kv1").mkdir(parents=True)
    places = [folder.path, folder.history, folder.path / "logs" / "kv1", tmp_path / "latest", tmp_path / "bank/latest"]
    assert {RunFolder.open(place).path for place in places} == {folder.path}
    for place in (tmp_path, tmp_path / "bank", tmp_path / "none", tmp_path / "bank" / "none" / "latest"):
        with pytest.raises(UsageError, match="run"):
            RunFolder.open(place)


@pytest.mark.long
def test_a_run_that_could_not_start_is_never_the_latest(tmp_path):
    run = ["run", "bank", "--time-limit", "1", "--nemesis", "none", "--out", str(tmp_path)]
    assert invoke([*run, "--seed", "1"]) == ExitCode.VALID
    with socket.socket() as refusing:
        refusing.bind(("127.0.0.1", 0))
        with pytest.raises(EnvironmentFailure):
            invoke([*run, "--cluster", f"pd://127.0.0.1:{refusing.getsockname()[1]}", "--client", "tikv-client"])
    for link in (tmp_path / "latest", tmp_path / "bank" / "latest"):
        assert link.resolve(strict=True).name.endswith("-seed1")


def test_runs_work_without_symbolic_links(tmp_path, monkeypatch):
    def refuse(*_: object) -> None:
        raise OSError("no links here")

    monkeypatch.setattr(Path, "symlink_to", refuse)
    make(tmp_path, "seed1")
    newest = make(tmp_path, "seed2")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["bank"]
    assert RunFolder.open(tmp_path / "latest").path == newest.path
    assert RunFolder.open(tmp_path / "bank" / "latest").path == newest.path


def test_a_folder_named_latest_is_not_replaced(tmp_path):
    (tmp_path / "latest" / "mine").mkdir(parents=True)
    make(tmp_path)
    assert (tmp_path / "latest" / "mine").is_dir()
    assert sorted(path.name for path in tmp_path.iterdir()) == ["bank", "latest"]


def test_a_place_that_cannot_be_written_is_one_sentence(tmp_path):
    (tmp_path / "file").touch()
    with pytest.raises(EnvironmentFailure, match=r"cannot make a run folder in .*: Not a directory"):
        RunFolder.create(tmp_path / "file" / "runs", "bank", "seed7")
    with pytest.raises(EnvironmentFailure, match="cannot make a run folder in "):
        RunFolder.create(Path("/proc/runs"), "bank", "seed7")
    folder = make(tmp_path)
    folder.results.mkdir()
    with pytest.raises(EnvironmentFailure, match=r"cannot write .*results.json: Is a directory"):
        folder.write_json(folder.results, {})
    assert sorted(path.name for path in folder.path.iterdir()) == ["history.jsonl", "results.json"]


WRITER = """
import sys
sys.path.insert(0, "")
from pathlib import Path
from quorumquake.harness.history.run_folder import RunFolder
folder = RunFolder(Path(sys.argv[1]))
number = 0
while True:
    folder.write_json(folder.results, [number] * 50_000)
    if number == 0:
        print("ready", flush=True)
    number += 1
"""


@pytest.mark.long
def test_files_are_written_atomically(tmp_path):
    import json

    for delay in (0, 0.01, 0.02):
        with subprocess.Popen(
            [sys.executable, "-c", WRITER, str(tmp_path)], cwd=ROOT, stdout=subprocess.PIPE
        ) as writer:
            assert writer.stdout is not None
            writer.stdout.readline()
            with pytest.raises(subprocess.TimeoutExpired):
                writer.wait(delay)
            writer.kill()
        numbers = json.loads((tmp_path / "results.json").read_text())
        assert len(numbers) == 50_000
        assert len(set(numbers)) == 1


# The journal.


def test_the_journal_lists_open_faults_newest_first(tmp_path):
    path = tmp_path / "journal.jsonl"
    assert open_entries(path) == []
    journal = Journal(path)
    cut = journal.begin("partition", {"links": [["kv1", "kv2"]]})
    kill = journal.begin("kill", {"node": "kv3"})
    skew = journal.begin("clock-skew", {"node": "pd1"})
    journal.undone(kill)
    assert open_entries(path) == [
        JournalEntry(skew, "clock-skew", {"node": "pd1"}),
        JournalEntry(cut, "partition", {"links": [["kv1", "kv2"]]}),
    ]
    journal.close()
    journal.close()


def test_a_truncated_journal_can_be_continued(tmp_path):
    path = tmp_path / "journal.jsonl"
    journal = Journal(path)
    first = journal.begin("kill", {"node": "kv3"})
    journal.begin("partition", {"links": []})
    journal.undone(first)
    journal.close()
    content = path.read_bytes()
    ends = [at + 1 for at, byte in enumerate(content) if byte == 10]
    for size in range(len(content) + 1):
        path.write_bytes(content[:size])
        whole = sum(end <= size for end in ends)
        expected = [[], ["kill"], ["partition", "kill"], ["partition"]][whole]
        assert [entry.fault for entry in open_entries(path)] == expected
        again = Journal(path)
        number = again.begin("pause", {})
        again.close()
        assert [entry.fault for entry in open_entries(path)] == ["pause", *expected]
        assert number == min(whole, 2) + 1


def test_a_malformed_journal_is_an_error(tmp_path):
    path = tmp_path / "journal.jsonl"
    for content in (b"garbage\n", b"[]\n", b'{"id":1}\n\xff\n', b"[" * 10_000 + b"\n"):
        path.write_bytes(content)
        with pytest.raises(UsageError, match=r"is not a faults journal: line|nested more deeply"):
            open_entries(path)
    with pytest.raises(UsageError, match="cannot read the faults journal"):
        open_entries(tmp_path)


def test_a_fault_is_not_injected_if_the_journal_cannot_be_written(tmp_path):
    journal = Journal(tmp_path / "journal.jsonl")
    full = os.open("/dev/full", os.O_WRONLY)
    os.dup2(full, journal._fd)
    os.close(full)
    with pytest.raises(EnvironmentFailure, match=r"cannot write the faults journal .*: No space left on device"):
        journal.begin("kill", {})
    journal.close()
    with pytest.raises(EnvironmentFailure, match="cannot write the faults journal"):
        Journal(tmp_path)


def test_open_faults_are_reported_on_any_cluster(tmp_path):
    folder = RunFolder.create(tmp_path, "bank", "seed7")
    stays, goes = (make_spec("bank", cluster=cluster, nemesis="kill") for cluster in ("docker:mine", "docker"))
    journal = Journal(folder.journal)
    kill = journal.begin("kill", {})
    failure = faults_left(stays, folder)
    assert failure is not None
    assert f"cluster heal {folder.path}" in str(failure)
    assert "could not be undone: kill" in str(faults_left(goes, folder))
    journal.undone(kill)
    journal.close()
    assert faults_left(stays, folder) is None


def test_a_server_that_never_starts_again_is_left_to_its_checker_if_the_cluster_is_removed(tmp_path):
    folder = RunFolder.create(tmp_path, "bank", "seed7")
    spec = make_spec("bank", cluster="docker", nemesis="power-loss")
    with contextlib.closing(Journal(folder.journal)) as journal:
        journal.begin("power-loss", {"effects": msgspec.to_builtins([Dead("pd1", power_loss=True)])})
    for node, is_reported in (("pd1", False), ("pd2", True)):
        folder.write_json(folder.exits, [ServerExit(1, node, 1, "other", failed_starts=5)])
        assert (faults_left(spec, folder) is not None) == is_reported
