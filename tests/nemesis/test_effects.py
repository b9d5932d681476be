"""What every effect must do, also that of a new fault: undo itself from its entry in the journal alone."""

import asyncio
import json
from types import SimpleNamespace

import msgspec
import pytest

from quorumquake.cluster.api import Evidence
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.history.run_folder import JournalEntry
from quorumquake.nemesis.active_faults import ActiveFault, ActiveFaults
from quorumquake.nemesis.effects import Dead, NodeEffect, Paused
from quorumquake.nemesis.effects.links import late_links, lost_by_clients
from quorumquake.nemesis.fault import LastingFault
from quorumquake.nemesis.journal_healing import effects_in, heal_from_journal
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.situation import Situation, Topology
from tests.nemesis.any_cluster import ZONES

TOPOLOGY = Topology(("pd1", "pd2", "pd3"), ("kv1", "kv2", "kv3", "kv4", "kv5"), 4, (2,), zones=ZONES)
LASTING = [kind for kind, fault in FAULTS.items() if isinstance(fault, LastingFault)]


class AnyAbility:
    """Verifies every call, and records it."""

    restart_resets_clocks = False

    def __init__(self):
        self.calls = set()

    def pd_leader(self):
        return "pd1"

    def region_leader(self, key):
        return "kv1"

    def members_of(self, key):
        return None

    def __getattr__(self, name):
        async def call(*arguments, **options):
            self.calls.add((name, msgspec.json.encode([arguments, options])))
            return Evidence(verified=True)

        return call


def entry_of(effects):
    return JournalEntry(1, "some", json.loads(msgspec.json.encode({"effects": effects})))


async def calls_to_undo(effects):
    faults, fault = AnyAbility(), ActiveFault(1, "some", [])
    active = ActiveFaults(faults)
    await active.inject(fault, effects)
    applied, faults.calls = faults.calls, set()
    await active.undo(fault)
    assert applied
    assert faults.calls - applied
    return faults.calls


@pytest.mark.parametrize("kind", [*LASTING, "own:x"])
def test_another_process_undoes_a_fault_as_the_nemesis_would(kind):
    plan = {"id": 1, **FAULTS[kind].draw(Streams(1)("plan"), TOPOLOGY)}
    proxy = SimpleNamespace(routes=dict.fromkeys(TOPOLOGY.servers))
    injection = FAULTS[kind].resolve(plan, Situation(AnyAbility(), TOPOLOGY, [b"a", b"b", b"c", b"d"], proxy=proxy))
    effects = [*injection.effects, *injection.then]
    assert effects_in(entry_of(effects)) == effects

    faults, undone = AnyAbility(), []
    healing = asyncio.run(heal_from_journal([entry_of(effects)], faults, undone.append))
    assert (healing.failures, undone) == ([], [1])
    assert asyncio.run(calls_to_undo(effects)) <= faults.calls


def test_journals_of_released_versions_name_effects_that_exist():
    stored = [
        {"type": "Joined", "node": "kv4"},
        {"type": "Shuffling", "what": "leader"},
        {"type": "Commanded", "name": "x"},
        {"type": "Lagging", "node": "kv1", "pools": ["apply"], "stall_ms": 50},
        {"type": "Reconfigured", "node": "kv1", "settings": [["a.b", 1]]},
        {"type": "Armed", "nodes": ["kv1"], "points": [{"name": "p", "action": "panic"}]},
    ]
    assert entry_of(effects_in(JournalEntry(1, "some", {"effects": stored}))).undo["effects"] == stored


def test_the_former_effects_on_links_are_read_as_those_of_today():
    late = {"type": "Late", "sources": ["kv1", "kv3"], "node": "kv2", "ms": 800}
    entry = JournalEntry(1, "some", {"effects": [late, {"type": "Unreachable", "nodes": ["kv1"]}]})
    assert effects_in(entry) == [late_links(["kv1", "kv3"], "kv2", 800), lost_by_clients(["kv1"])]
    for damaged in (late | {"sources": [1, "kv1"]}, late | {"ms": "800"}, {"type": "Late"}):
        with pytest.raises(msgspec.ValidationError):
            effects_in(JournalEntry(1, "some", {"effects": [damaged]}))


@pytest.mark.parametrize("effects", [[Dead("kv1"), Paused("kv1")], [Paused("kv1"), Dead("kv1")]])
def test_a_process_that_is_paused_and_killed_counts_as_dead(effects):
    active = ActiveFaults(AnyAbility())
    asyncio.run(active.inject(ActiveFault(1, "some", []), effects))
    assert active.down() == {"kv1": "dead"}


def test_two_effects_cannot_share_their_name_in_journals():
    with pytest.raises(TypeError, match="has an effect Paused"):

        class Paused(NodeEffect, frozen=True):
            pass
