"""The corpus's small histories with verdicts by Elle and by exact search (tests/corpus/elle-verdicts/README.md)."""

import gzip
import json
from pathlib import Path

import msgspec
import pytest

from quorumquake.checkers.kind_detection import detect_kind
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.history import History
from tests.checkers.txn.txns import judge
from tests.support import properties

FOLDER = Path(__file__).parents[2] / "corpus" / "elle-verdicts"
LINES = [
    json.loads(line)
    for family in ("list-append", "rw-register", "bank")
    for line in gzip.decompress((FOLDER / f"{family}.jsonl.gz").read_bytes()).splitlines()
]
MODELS = ("strict-serializable", "serializable", "snapshot-isolation", "read-committed")
# Elle reports these wherever they occur, as we do. It reports others only in components without a worse anomaly, or
# under a less exact name.
COMPARABLE = ("G1a", "internal", "duplicate-elements", "incompatible-order", "cyclic-versions")


def ops_of(line):
    return [msgspec.convert(op, Op) for op in line["history"]]


def assert_explained(verdict, ops):
    assert set(verdict.counts) == {anomaly.name for anomaly in verdict.anomalies}
    for anomaly in verdict.anomalies:
        assert anomaly.ops
        assert all(ops[index].type == "invoke" for index in anomaly.ops)
        assert anomaly.explanation.startswith(anomaly.name)
        assert anomaly.rules_out
        assert not any(verdict.models.get(model) for model in anomaly.rules_out)
        for edge, following in zip(anomaly.cycle, [*anomaly.cycle[1:], *anomaly.cycle[:1]], strict=True):
            assert edge.target == following.source
            assert edge.why in anomaly.explanation


@pytest.mark.long
@pytest.mark.parametrize("line", LINES[:: max(3 // properties.SEEDS, 1)], ids=lambda line: line["id"])
def test_agrees_with_the_exact_verdict_and_explains_each_anomaly(line):
    ops = ops_of(line)
    verdict = judge(ops, line["family"])
    assert_explained(verdict, ops)
    assert {model: verdict.models[model] for model in MODELS} == line["exact"]
    assert verdict.valid is line["exact"]["strict-serializable"]
    elles = set(line["elle"]["strict-serializable"]["anomalies"])
    assert {name for name in COMPARABLE if name in verdict.counts} == elles.intersection(COMPARABLE)
    for model, elle in line["elle"].items():
        if elle["valid"] is False:
            assert verdict.models[model] is False


# As Jepsen writes them.


def judged(path):
    kind = detect_kind(History.load(path).ops())
    assert kind.name == "list-append"
    (checker,) = kind.checkers()
    return checker.check(History.load(path, kind.encoder()), CheckContext())


EDN = json.loads((FOLDER / "edn" / "expected.json").read_text())


@pytest.mark.long
@pytest.mark.parametrize("name", sorted(EDN)[::3])
def test_edn_gives_the_same_verdict(name):
    line = next(line for line in LINES if name.startswith(line["id"]))
    verdict = judged(FOLDER / "edn" / f"{line['id']}.edn")
    assert {model: verdict.models[model] for model in MODELS} == line["exact"]
    assert verdict.models == judge(ops_of(line), "list-append").models
