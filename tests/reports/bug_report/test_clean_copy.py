"""The copy of a run in a bug report keeps the records from which its anomalies follow."""

import gzip
import json
from pathlib import Path

import pytest

from quorumquake.harness.features.catalogue import recorded_checks
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.reports.bug_report.clean_copy import CleanCopy

TESTS = Path(__file__).parents[2]
RECORDS = [  # of a real TiKV
    "checkers/backups/retried-flush/backups.jsonl.gz",
    "compat/runs/61a251f0/bank/20261230T000000Z-seed711/feed.jsonl.gz",
    "compat/runs/fb8234cf/weak-reads/20270102T000000Z-seed3104232630/probes.jsonl.gz",
]


def copied(tmp_path, name, lines):
    (tmp_path / "run").mkdir()
    (tmp_path / "run" / name).write_bytes(b"".join(lines))
    copy = CleanCopy(RunFolder(tmp_path / "run"), tmp_path / "copy", hides_cluster=False)
    copy.fill((), [check.record for check in recorded_checks()])
    assert copy.left_out == {}
    return (tmp_path / "copy" / name).read_bytes().splitlines()


@pytest.mark.parametrize("record", RECORDS, ids=lambda record: Path(record).stem)
def test_a_record_arrives_whole(tmp_path, record):
    lines = gzip.decompress((TESTS / record).read_bytes()).splitlines(keepends=True)[:1000]
    assert list(map(json.loads, copied(tmp_path, Path(record).stem, lines))) == list(map(json.loads, lines))


def test_a_record_loses_its_secrets(tmp_path):
    (line,) = copied(tmp_path, "backups.jsonl", [b'["failed",1,"cannot reach https://me:hunter2@store/"]\n'])
    assert b"hunter2" not in line


def test_the_series_arrive_without_secrets(tmp_path):
    sample = b'{"since":0,"time":1,"servers":{"kv1":{"state":"https://me:hunter2@store/"}}}\n'
    (line,) = copied(tmp_path, "series.jsonl", [sample])
    assert "kv1" in str(line)
    assert "hunter2" not in str(line)
