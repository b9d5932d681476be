"""Every anomaly that the source reports has an entry in ``checkers/anomalies.py``, and every entry is reported."""

import ast
import re
from pathlib import Path

import pytest

from quorumquake.checkers.anomalies import ANOMALIES, anomaly_names, rank, rules_out
from quorumquake.checkers.kinds import KINDS
from quorumquake.checkers.models import is_model

ROOT = Path(__file__).parents[2]
PACKAGES = ("harness", "workloads", "nemesis", "checkers", "cluster", "examples")

# Other terms with a hyphen in ``checkers/``. A new one belongs here, a new anomaly into the table.
TERMS = {"batch-get", "client-go", "client-kill", "insufficient-funds", "lock-timeout", "old-snapshot", "one-phase",
         "one-phase-put", "own-order", "resolved-ts", "reverse-scan", "safe-point", "safe-ts", "safe-ts-get",
         "tikv-client", "two-phase", "denied-swap", "change-leader", "no-client"}  # fmt: skip
# These report no anomaly themselves. Their names are those of failures, of rules, and of shipped findings and steps.
OTHER_NAMES = (
    "checkers/drill/",
    "checkers/library/breach_rules.py",
    "checkers/library/call_rules.py",
    "checkers/rules/",
    "checkers/shipped/",
)


def texts(node):
    """The texts that an expression can have: of a constant, or of both branches of a condition."""
    if isinstance(node, ast.IfExp):
        return texts(node.body) | texts(node.orelse)
    return {node.value} if isinstance(node, ast.Constant) and isinstance(node.value, str) else set()


def names_in(source):
    """The anomalies that a module reports: given to ``Anomaly`` or ``FoundAnomalies``, or yielded as a ``Finding``."""
    found = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Yield) and isinstance(node.value, ast.Tuple) and len(node.value.elts) == 3:
            found |= texts(node.value.elts[0])
        elif isinstance(node, ast.Call) and node.args:
            called = ast.unparse(node.func)
            if re.search(r"\bAnomaly$|[eE]vidence\.add(_all)?$|^report$", called):
                found |= texts(node.args[0])
    return found


def hyphenated(source):
    """All constants such as ``lost-update``. This finds names that take another way to ``FoundAnomalies``, too."""
    constants = [node.value for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Constant)]
    return {each for each in constants if isinstance(each, str) and re.fullmatch(r"[A-Za-z0-9]+(-[A-Za-z0-9]+)+", each)}


def checker_names():
    return {name for entry in ANOMALIES.values() for name in entry.checkers.split(", ")}


SOURCES = {
    str(path.relative_to(ROOT)): path.read_text()
    for package in PACKAGES
    for path in sorted((ROOT / package).rglob("*.py"))
    if path.name not in ("anomalies.py", "models.py")
    and path.parent.name != "incidents"  # these only name anomalies
    and path != ROOT / "harness/live/metrics.py"  # it yields figures, which look like findings
}


@pytest.mark.parametrize(
    ("source", "name"),
    [
        ("def find(history):\n    yield 'a-name', [1], 'text'", "a-name"),
        ("def find(history):\n    yield 'a-name' if history else 'other', [1], f'text'", "a-name"),
        ("evidence.add_all('name', rows, explain)", "name"),
        ("qq.Anomaly('name', [], 'text')", "name"),
    ],
)
def test_names_are_found_in_source(source, name):
    assert name in names_in(source)


@pytest.mark.long
def test_every_reported_anomaly_is_in_the_table():
    reported = {name: path for path, source in SOURCES.items() for name in names_in(source)}
    assert {"sold-twice", "lost", "frozen-for-ever", "CyclicCO"} <= reported.keys()
    assert {name: path for name, path in reported.items() if name not in ANOMALIES} == {}


@pytest.mark.long
def test_every_hyphenated_name_of_the_checkers_is_known():
    known = {*ANOMALIES, *checker_names(), *KINDS, *TERMS}
    for path, source in SOURCES.items():
        if path.startswith("checkers/") and not path.startswith(OTHER_NAMES):
            assert {name for name in hyphenated(source) - known if not is_model(name)} == set(), path


def test_every_anomaly_of_the_table_is_reported():
    text = "".join(SOURCES.values())
    derived = re.compile(r"(G0|G1c|G-single|G-nonadjacent|G2-item)(-process|-realtime)")
    assert [name for name in ANOMALIES if f'"{name}"' not in text and not derived.fullmatch(name)] == []


@pytest.mark.long
def test_every_checker_of_the_table_exists():
    text = "".join(SOURCES.values())
    assert [name for name in checker_names() if not re.search(rf'(Invariant\(|= )"{name}"', text)] == []


def test_anomalies_rule_out_models():
    assert rules_out("wrong-total")[:2] == ["snapshot-isolation", "serializable"]
    assert rules_out("server-crash") == rules_out("my-own-anomaly") == []
    assert sorted(["odd", "corrupt", "non-linearizable", "ThinAirRead", "wrong-total"], key=rank)[:3] == [
        "wrong-total",
        "ThinAirRead",
        "non-linearizable",
    ]
    assert len(anomaly_names()) == len(set(anomaly_names())) > 80
