"""The test histories of Porcupine and Elle get the verdicts of these projects.

The files are not in this repository: see tests/corpus/README.md. The tests only read their folder.
"""

import json
import os
from pathlib import Path

import pytest

from quorumquake.checkers.kind_detection import detect_kind
from quorumquake.checkers.models import OF_REGISTERS
from quorumquake.harness.check.files import judge_file
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.convert import convert
from quorumquake.harness.history.history import History
from quorumquake.harness.history.source import Source

NAMED = os.environ.get("QUORUMQUAKE_CORPUS", "")
CORPUS = Path(NAMED).resolve()
ETCD_LOGS = 51  # at least
KV = {"c01-ok.txt": True, "c01-bad.txt": False, "c10-ok.txt": True, "c10-bad.txt": False}
WRITE_SKEW, READ_SKEW = CORPUS / "elle" / "si-without-g-single.edn", CORPUS / "elle" / "paper-example.edn"

pytestmark = pytest.mark.skipif(
    not NAMED or not CORPUS.exists(),
    reason="histories of Porcupine and Elle: set QUORUMQUAKE_CORPUS to a folder with them (tests/corpus/README.md)",
)


def etcd_verdicts() -> dict[Path, bool]:
    """Whether each log of etcd is linearizable, as Porcupine says."""
    folder = CORPUS / "etcd-register"
    expected = {folder / name: valid for name, valid in json.loads((folder / "expected.json").read_text()).items()}
    assert len(expected) >= ETCD_LOGS
    assert set(expected.values()) == {True, False}
    return expected


def files_of(kind: str) -> list[Path]:
    if kind == "register":
        return list(etcd_verdicts())
    return [CORPUS / "kv" / name for name in KV] if kind == "kv" else [WRITE_SKEW, READ_SKEW]


@pytest.fixture
def check(capsys):
    """Call the command in this process: the exit code, and the objects that it printed."""

    def call(*arguments):
        code = invoke(["check", "--format", "json", *map(str, arguments)])
        return code, [json.loads(each) for each in capsys.readouterr().out.splitlines()]

    return call


@pytest.mark.long
@pytest.mark.parametrize("kind", ["register", "kv", "list-append"])
def test_every_line_is_read_and_the_kind_is_detected(kind):
    for path in files_of(kind):
        history = History.load(path)
        ops = list(history.ops())
        assert history.warnings == [], path
        assert detect_kind(ops).name == kind, path
        assert ops == [history.op(index) for index in range(history.n)], path
        lines = [line for line in path.read_text().splitlines() if line and not line.startswith(";")]
        for op, line in zip(ops, lines, strict=True):
            assert f":{op.type}" in line, path
            assert f":{op.f}" in line or path == READ_SKEW, path


@pytest.mark.parametrize("name", ["elle/si-without-g-single.edn", "kv/c10-bad.txt", "etcd-register/etcd_003.log"])
def test_a_converted_history_has_the_same_operations(tmp_path, name):
    convert(Source.open(CORPUS / name), str(tmp_path / "a.jsonl"))
    assert list(History.load(tmp_path / "a.jsonl").ops()) == list(History.load(CORPUS / name).ops())


@pytest.mark.long
def test_the_register_of_etcd(check):
    expected = etcd_verdicts()
    code, results = check(*expected)
    assert code == ExitCode.ANOMALY
    assert [(Path(result["file"]), result["valid"]) for result in results] == list(expected.items())
    for result in results:
        assert result["kind"] == "register"
        assert set(result["models"]) == set(OF_REGISTERS)
        assert bool(result["anomalies"]) is not result["valid"], result["file"]


@pytest.mark.parametrize(("name", "valid"), KV.items())
def test_the_key_value_store(check, name, valid):
    code, [result] = check(CORPUS / "kv" / name)
    assert code == (ExitCode.VALID if valid else ExitCode.ANOMALY)
    assert (result["kind"], result["valid"], bool(result["anomalies"])) == ("kv", valid, not valid)
    for anomaly in result["anomalies"]:
        assert "no order of the operations on key" in anomaly["explanation"]
        assert len(anomaly["explanation"]) < 2000


def test_elles_example_of_write_skew_is_snapshot_isolation():
    """Elle's own tests expect G2-item of its dependencies alone; all times are equal, so the order of lines counts."""
    [verdict] = judge_file(WRITE_SKEW)[0].verdicts
    assert verdict.models["snapshot-isolation"] is True
    assert verdict.models["strong-session-snapshot-isolation"] is True
    assert verdict.models["strong-snapshot-isolation"] is False
    assert verdict.models["serializable"] is False
    assert set(verdict.counts) == {"G2-item", "G-single-realtime"}
    skew = next(anomaly for anomaly in verdict.anomalies if anomaly.name == "G2-item")
    assert {(edge.source, edge.target) for edge in skew.cycle} == {(30, 40), (40, 30)}


def test_elles_paper_example_is_read_skew():
    """Figure 2 of the paper."""
    [verdict] = judge_file(READ_SKEW)[0].verdicts
    assert verdict.counts == {"G-single": 1, "G-single-realtime": 1}
    shorter, whole = verdict.anomalies
    assert sorted(edge.label for edge in shorter.cycle) == ["realtime", "rw"]
    assert sorted(edge.label for edge in whole.cycle) == ["rw", "wr", "ww"]
