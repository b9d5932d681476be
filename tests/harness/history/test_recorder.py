"""The files that the recorder leaves after a normal end, a kill and a full disk."""

import hashlib
import json
import os
import subprocess
import sys
import tracemalloc
from pathlib import Path

import pytest

from quorumquake.checkers.kinds import KINDS
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.history.columns import read_chunks
from quorumquake.harness.history.history import History
from quorumquake.harness.history.recorder import LINE_LIMIT, Recorder, _File
from quorumquake.harness.history.run_folder import COLUMNS, HISTORY
from tests.harness.history.histories import RegisterEncoder, assert_same, random_ops, record_all, without_columns

ROOT = Path(__file__).parents[3]
ENCODER = RegisterEncoder()
CHUNK_OPS = 256


@pytest.fixture(autouse=True)
def _small_chunks(monkeypatch):
    monkeypatch.setattr("quorumquake.harness.history.columns.CHUNK_OPS", CHUNK_OPS)


def test_recorded_operations_are_read_back(tmp_path):
    ops = random_ops(1, 3 * CHUNK_OPS + 100)
    digest = record_all(tmp_path, ops, ENCODER)
    history = History.load(tmp_path, ENCODER)
    expected = [op.replace(index=index) for index, op in enumerate(ops)]
    assert list(history.ops()) == expected
    assert [history.op(index) for index in (0, 5, 2 * CHUNK_OPS + 1, len(ops) - 1)] == [
        expected[index] for index in (0, 5, 2 * CHUNK_OPS + 1, len(ops) - 1)
    ]
    content = (tmp_path / "history.jsonl").read_bytes()
    assert digest == history.sha256() == hashlib.sha256(content).hexdigest()
    assert sum(chunk.header.ops for chunk in read_chunks(tmp_path / "columns.bin", ENCODER)) == len(ops)
    assert_same(history, without_columns(tmp_path, ENCODER))


def test_equal_operations_give_equal_bytes(tmp_path):
    for name in "ab":
        (tmp_path / name).mkdir()
        record_all(tmp_path / name, random_ops(3, CHUNK_OPS + 10), ENCODER)
    for file in ("history.jsonl", "columns.bin"):
        assert (tmp_path / "a" / file).read_bytes() == (tmp_path / "b" / file).read_bytes()


def test_every_operation_is_in_the_file_when_record_returns(tmp_path):
    with Recorder(tmp_path / "history.jsonl", tmp_path / "columns.bin", ENCODER) as recorder:
        for count, op in enumerate(random_ops(4, 50), start=1):
            assert recorder.record(op).index == count - 1
            assert (tmp_path / "history.jsonl").read_bytes().count(b"\n") == count


def test_a_history_is_never_overwritten(tmp_path):
    record_all(tmp_path, random_ops(5, 10), ENCODER)
    with pytest.raises(EnvironmentFailure, match="File exists"):
        Recorder(tmp_path / "history.jsonl")


@pytest.mark.parametrize(
    "value",
    [[2**63], [1, 2**63], [1, -(2**63) - 1], [1.5], "text", ["\ud800"], [object()], [1, "x" * 10]],
)
def test_an_operation_that_cannot_be_recorded_leaves_no_trace(tmp_path, value):
    ops = random_ops(6, 40)
    with Recorder(tmp_path / "history.jsonl", tmp_path / "columns.bin", ENCODER) as recorder:
        for op in ops:
            with pytest.raises((ValueError, TypeError)):
                recorder.record(Op(0, op.time, 99, INVOKE, "write", value))
            recorder.record(op)
    history = History.load(tmp_path, ENCODER)
    assert list(history.ops()) == [op.replace(index=index) for index, op in enumerate(ops)]
    assert sum(chunk.header.ops for chunk in read_chunks(tmp_path / "columns.bin", ENCODER)) == len(ops)
    assert_same(history, without_columns(tmp_path, ENCODER))


def test_an_operation_that_is_too_long_is_not_written(tmp_path):
    with Recorder(tmp_path / "history.jsonl") as recorder:
        with pytest.raises(ValueError, match="longer"):
            recorder.record(Op(0, 0, 0, INVOKE, "write", "x" * LINE_LIMIT))
        assert recorder.ops == 0


@pytest.mark.long
def test_memory_does_not_grow_with_the_history(tmp_path):
    def peak(name: str, count: int) -> int:
        tracemalloc.start()
        try:
            with Recorder(tmp_path / name, tmp_path / f"{name}.bin", ENCODER) as recorder:
                for number in range(count):
                    recorder.record(Op(0, number, number % 7, INVOKE if number % 14 < 7 else OK, "write", [1, 2, 3]))
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak("long", 20 * CHUNK_OPS) < 1.3 * peak("short", 4 * CHUNK_OPS)


# When the disk is full.


def test_a_full_disk_is_one_clear_error(tmp_path):
    with Recorder(tmp_path / "history.jsonl") as recorder:
        recorder.record(Op(0, 0, 0, INVOKE, "write"))
        full = os.open("/dev/full", os.O_WRONLY)
        os.dup2(full, recorder._history._fd)
        os.close(full)
        for _ in range(2):
            with pytest.raises(EnvironmentFailure, match=r"cannot record to .*history.jsonl: No space left on device"):
                recorder.record(Op(0, 1, 0, OK, "write"))
    assert History.load(tmp_path / "history.jsonl").n == 1


@pytest.fixture
def no_space_for_columns(monkeypatch):
    """From the first block on, the disk is full for ``columns.bin``, but not for the history."""
    open_file = _File.__init__

    def opened(self, path):
        open_file(self, path)
        if path.name == COLUMNS:
            full = os.open("/dev/full", os.O_WRONLY)
            os.dup2(full, self._fd)
            os.close(full)

    monkeypatch.setattr(_File, "__init__", opened)


def test_columns_follow_the_order_of_the_history(tmp_path):
    """Client processes report operations late, so they are prepared in another order."""
    read = [Op(0, 0, process, INVOKE, "txn", [["r", 1, None]]) for process in (0, 1)]
    ops = [*read, Op(0, 1, 0, OK, "txn", [["r", 1, [5, 6]]]), Op(0, 2, 1, OK, "txn", [["r", 1, [5]]])]
    with Recorder(tmp_path / HISTORY, tmp_path / COLUMNS, KINDS["list-append"].encoder()) as recorder:
        prepared = {at: recorder.prepare(ops[at]) for at in (0, 1, 3, 2)}
        for at, op in enumerate(ops):
            recorder.append(prepared[at], op.time)
    encoder = KINDS["list-append"].encoder
    assert_same(History.load(tmp_path, encoder()), without_columns(tmp_path, encoder()))


@pytest.mark.long
@pytest.mark.parametrize("kind", ["set", "register"])
def test_names_keep_their_numbers_if_a_part_of_the_columns_is_lost(tmp_path, kind):
    f, encoder = ("add" if kind == "set" else "write"), KINDS[kind].encoder
    with Recorder(tmp_path / HISTORY, tmp_path / COLUMNS, encoder()) as recorder:
        for number in range(CHUNK_OPS):
            for type_ in (INVOKE, OK):
                recorder.record(Op(0, number, 0, type_, f, f"name {number}"))
    os.truncate(tmp_path / COLUMNS, (tmp_path / COLUMNS).stat().st_size - 1)
    assert_same(History.load(tmp_path, encoder()), without_columns(tmp_path, encoder()))


@pytest.mark.usefixtures("no_space_for_columns")
def test_a_history_without_columns_is_complete(tmp_path):
    ops = random_ops(1, 2 * CHUNK_OPS)
    with Recorder(tmp_path / HISTORY, tmp_path / COLUMNS, ENCODER) as recorder:
        for op in ops:
            recorder.record(op)
    assert "No space left on device. The history is complete" in recorder.warning
    assert not (tmp_path / COLUMNS).exists()
    assert History.load(tmp_path, ENCODER).n == len(ops)


@pytest.mark.long
@pytest.mark.usefixtures("no_space_for_columns")
def test_a_run_without_columns_has_a_verdict(tmp_path, capsys):
    bug = ["--bug", "skip-write-conflict", "--locks", "optimistic", "--nemesis", "none", "--seed", "7"]
    code = invoke(["run", "bank", *bug, "--time-limit", "3", "--out", str(tmp_path), "--format", "json"])
    result = json.loads(capsys.readouterr().out)
    assert (code, result["valid"]) == (ExitCode.ANOMALY, False)
    assert any(COLUMNS in warning for warning in result["warnings"])


FILL = """
import resource, signal, sys
sys.path.insert(0, "")
from pathlib import Path
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.recorder import Recorder
signal.signal(signal.SIGXFSZ, signal.SIG_IGN)
resource.setrlimit(resource.RLIMIT_FSIZE, (int(sys.argv[2]), int(sys.argv[2])))
written = 0
try:
    with Recorder(Path(sys.argv[1]) / "history.jsonl", Path(sys.argv[1]) / "columns.bin") as recorder:
        while True:
            recorder.record(Op(0, written, written, "invoke", "write", "x" * 50))
            written += 1
except EnvironmentFailure as failure:
    print(written, failure)
"""


@pytest.mark.long
@pytest.mark.parametrize("limit", [10_000, 10_050])
def test_an_incomplete_line_is_removed(tmp_path, limit):
    said = subprocess.run(
        [sys.executable, "-c", FILL, str(tmp_path), str(limit)], cwd=ROOT, capture_output=True, text=True, check=True
    ).stdout
    assert "File too large" in said
    history = History.load(tmp_path)
    assert history.n == int(said.split()[0])
    assert history.warnings == [f"{history.n} operations were still open at the end; the outcome is unknown"]
    assert (tmp_path / "history.jsonl").read_bytes().endswith(b"\n")


def test_an_unwritable_folder_is_one_clear_error(tmp_path):
    with pytest.raises(EnvironmentFailure, match=r"cannot record to .*history.jsonl: Not a directory"):
        Recorder(Path("/dev/null/history.jsonl"))
    with pytest.raises(EnvironmentFailure, match=r"cannot record to .*columns.bin: No such file or directory"):
        Recorder(tmp_path / "history.jsonl", tmp_path / "none" / "columns.bin")
