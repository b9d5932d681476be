"""What every kind of fault must have: a row that agrees with its class, and words for the reports."""

import pkgutil
import re
from importlib import import_module

import pytest

from quorumquake import nemesis
from quorumquake.checkers.incidents.coincidences import fault_sentence
from quorumquake.cluster.api import FAULT_ABILITIES
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.fault_table import TABLE, kind_row, needs_disks
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.nemesis.fault import Fault, LastingFault
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.situation import Topology

TOPOLOGY = Topology(("pd1", "pd2", "pd3"), ("kv1", "kv2", "kv3"), keys=4, zones={"east": ("pd1", "kv1")})


def test_each_class_of_a_fault_has_one_row():
    modules = [import_module(f"{nemesis.__name__}.{each.name}") for each in pkgutil.iter_modules(nemesis.__path__)]
    classes = {each for module in modules for each in vars(module).values() if isinstance(each, type)}
    kinds = [vars(each)["kind"] for each in classes if issubclass(each, Fault) and "kind" in vars(each)]
    assert sorted(kinds) == sorted(kind.name for row in TABLE for kind in row.kinds)
    assert len({row.name for row in TABLE}) == len(TABLE)


@pytest.mark.parametrize("kind", FAULTS)
def test_the_row_agrees_with_the_class(kind):
    fault, row = FAULTS[kind], kind_row(kind)
    assert fault.wording
    assert fault.beyond_assumptions == row.beyond_assumptions
    assert bool(row.disk) == (not {"disks", "damage_files", *FAULT_ABILITIES["disks"]}.isdisjoint(fault.needs))


def test_a_nemesis_with_other_faults_too_gets_no_disks():
    assert [needs_disks(name) for name in ("store-power-loss", "raft", "kill", "own:x")] == [True, False, False, False]


@pytest.mark.parametrize("kind", [*FAULTS, "upgrade"])
def test_each_kind_of_fault_has_a_sentence_of_its_own(kind):
    lasting = kind not in FAULTS or isinstance(FAULTS[kind], LastingFault)
    for seed in range(12):
        plan = FAULTS[kind].draw(Streams(seed)("plan"), TOPOLOGY) if kind in FAULTS else {}
        for targets in (["kv5"], ["pd1", "kv5"], list(TOPOLOGY.servers)):
            words = fault_sentence(InjectedFault(kind, 2 * SECOND, 9 * SECOND, lasting, True, targets, plan, {}, True))
            assert re.fullmatch(r"[\w ,']+ (at 2\.0 s|from 2\.0 s to 9\.0 s)(, [\w ]+)?\.", words), words
            assert "fault" not in words.lower()
