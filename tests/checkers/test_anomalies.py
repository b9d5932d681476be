"""Every anomaly that the source reports has an entry in ``checkers/anomalies.py``, and every entry is reported."""

import ast
import re
from pathlib import Path

import pytest

from quorumquake.checkers.anomalies import ANOMALIES, anomaly_names, rank, rules_out

ROOT = Path(__file__).parents[2]
PACKAGES = ("harness", "workloads", "nemesis", "checkers", "cluster", "examples")


def texts(node):
    """The texts that an expression can have: of a constant, or of both branches of a condition."""
    if isinstance(node, ast.IfExp):
        return texts(node.body) | texts(node.orelse)
    return {node.value} if isinstance(node, ast.Constant) and isinstance(node.value, str) else set()


def names_in(source):
    """The anomalies that a module reports: given to ``Anomaly`` or ``FoundAnomalies``, or yielded as a ``Finding``."""
    found = set()
    if not re.search(r"yield |Anomaly\(|vidence\.add|\breport\(", source):
        return found
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Yield) and isinstance(node.value, ast.Tuple) and len(node.value.elts) == 3:
            found |= texts(node.value.elts[0])
        elif isinstance(node, ast.Call) and node.args:
            names = texts(node.args[0])
            if names and re.search(r"\bAnomaly$|[eE]vidence\.add(_all)?$|^report$", ast.unparse(node.func)):
                found |= names
    return found


def checker_names():
    return {name for entry in ANOMALIES.values() for name in entry.checkers.split(", ")}


@pytest.fixture(scope="module")
def sources():
    return {
        str(path.relative_to(ROOT)): path.read_text()
        for package in PACKAGES
        for path in sorted((ROOT / package).rglob("*.py"))
        if path.name not in ("anomalies.py", "models.py")
        and path.parent.name != "incidents"  # these only name anomalies
        and path != ROOT / "harness/live/metrics.py"  # it yields figures, which look like findings
    }


@pytest.mark.long
def test_every_reported_anomaly_is_in_the_table(sources):
    reported = {name: path for path, source in sources.items() for name in names_in(source)}
    assert {"sold-twice", "lost", "frozen-for-ever", "CyclicCO"} <= reported.keys()
    assert {name: path for name, path in reported.items() if name not in ANOMALIES} == {}


@pytest.mark.long
def test_every_anomaly_of_the_table_is_reported(sources):
    text = "".join(sources.values())
    derived = re.compile(r"(G0|G1c|G-single|G-nonadjacent|G2-item)(-process|-realtime)")
    assert [name for name in ANOMALIES if f'"{name}"' not in text and not derived.fullmatch(name)] == []


@pytest.mark.long
def test_every_checker_of_the_table_exists(sources):
    assert checker_names() <= set(re.findall(r'(?:Invariant\(|= )"([\w-]+)"', "".join(sources.values())))


def test_anomalies_rule_out_models():
    assert rules_out("wrong-total")[:2] == ["snapshot-isolation", "serializable"]
    assert rules_out("server-crash") == rules_out("my-own-anomaly") == []
    assert sorted(["odd", "corrupt", "non-linearizable", "ThinAirRead", "wrong-total"], key=rank)[:3] == [
        "wrong-total",
        "ThinAirRead",
        "non-linearizable",
    ]
    assert len(anomaly_names()) == len(set(anomaly_names())) > 80
