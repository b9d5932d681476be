"""A gzip file may expand only so much, and what ``convert`` writes always opens."""

import gzip
import random
import subprocess
from pathlib import Path

import pytest

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import GZIP_FLOOR, GZIP_RATIO
from quorumquake.harness.history.convert import convert
from quorumquake.harness.history.source import Source

MIB = 1 << 20
MEMBER = gzip.compress((b" " * (MIB - 1)) + b"\n")  # expands 1,000 times
CAUSE = "expands more than 250 times; set QUORUMQUAKE_MAX_GZIP_RATIO"


@pytest.fixture(autouse=True)
def _low_floor(monkeypatch):
    monkeypatch.delenv(GZIP_RATIO.variable, raising=False)
    monkeypatch.setattr(GZIP_FLOOR, "default", 4)


@pytest.fixture
def path(tmp_path):
    return tmp_path / "history.gz"


@pytest.mark.long
def test_members_count_together_and_the_ratio_can_be_raised(path, monkeypatch):
    path.write_bytes(MEMBER * 4)
    assert Source.open(path).size == 4 * MIB
    path.write_bytes(MEMBER * 8)
    with pytest.raises(UsageError, match=CAUSE):
        Source.open(path)
    monkeypatch.setenv(GZIP_RATIO.variable, "1100")
    assert Source.open(path).size == 8 * MIB


def test_a_pipe_has_the_limit(path):
    path.write_bytes(MEMBER * 8)
    with subprocess.Popen(["cat", path], stdout=subprocess.PIPE) as cat, pytest.raises(UsageError, match=CAUSE):
        Source.open(Path(f"/dev/fd/{cat.stdout and cat.stdout.fileno()}"))


@pytest.mark.long
def test_ordinary_content_opens_above_the_floor_and_does_not_pay_for_more(path):
    ordinary = gzip.compress((random.Random(1).randbytes(4096).hex().encode() + b"\n") * 128, 1) * 6
    path.write_bytes(ordinary)
    assert Source.open(path).size > GZIP_FLOOR.most
    path.write_bytes(ordinary + MEMBER * 12)
    with pytest.raises(UsageError, match=CAUSE):
        Source.open(path)


def test_a_file_that_was_compressed_twice(path):
    path.write_bytes(gzip.compress(MEMBER))
    with pytest.raises(UsageError, match="is compressed with gzip more than once"):
        Source.open(path)


@pytest.mark.long
def test_what_convert_writes_opens(tmp_path, monkeypatch):
    monkeypatch.setattr(GZIP_FLOOR, "default", 8)
    line = b'{"index":%d,"time":0,"process":%d,"type":"invoke","f":"write","value":"' + b"x" * (MIB // 2) + b'"}\n'
    content = b"".join(line % (index, index) for index in range(28))
    written, plain = tmp_path / "written.jsonl.gz", tmp_path / "plain.jsonl.gz"
    convert(Source.of(content, "file"), str(written))
    assert gzip.decompress(written.read_bytes()) == content
    assert Source.open(written).size == len(content)
    plain.write_bytes(gzip.compress(content, 6))
    with pytest.raises(UsageError, match=CAUSE):
        Source.open(plain)
