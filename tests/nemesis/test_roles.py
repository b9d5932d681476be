"""The nemesis on clusters that are not TiKV: their nodes have other roles, and only processes and a network."""

import re

import pytest

from quorumquake.cluster.api import INJECTIONS, Capability, CombinedFaults, Degradation, Evidence, Node
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.history.run_folder import Journal, open_entries
from quorumquake.nemesis.registry import FAULTS, select
from quorumquake.nemesis.schedule import complete_schedule, draw_schedule
from quorumquake.nemesis.situation import Topology
from tests.nemesis.any_cluster import draw_for, run_schedule
from tests.support import properties

KINDS = ("partition", "kill", "stop", "pause", "network", "rolling-restart")
THREE, PAIR, TIERS = {"db": 3}, {"primary": 1, "standby": 1}, {"web": 2, "db": 5, "cache": 3}
CLUSTERS = [PAIR, TIERS, {"pd": 3}, {"tikv": 3}]
DONE = Evidence(verified=True)


class Servers:
    """``Processes`` and ``Network`` in memory."""

    def __init__(self, names):
        self.states = dict.fromkeys(names, "running")
        self.cuts, self.degraded = set(), set()

    def change(self, node, before, after):
        assert self.states[node] in before, f"{node} is {self.states[node]}"
        self.states[node] = after
        return DONE

    async def kill(self, node):
        return self.change(node, {"running", "paused", "dead"}, "dead")

    async def stop(self, node):
        return self.change(node, {"running"}, "dead")

    async def start(self, node):
        return self.change(node, {"dead"}, "running")

    async def pause(self, node):
        return self.change(node, {"running", "paused"}, "paused")

    async def resume(self, node):
        return self.change(node, {"paused"}, "running")

    async def partition(self, cut):
        assert {node for link in cut.links for node in link} <= set(self.states)
        self.cuts.add(cut)
        return Evidence(verified=bool(cut.links))

    async def heal(self, cut):
        self.cuts.remove(cut)
        return DONE

    async def degrade(self, nodes, how):
        self.degraded = self.degraded - set(nodes) if how == Degradation() else self.degraded | set(nodes)
        return DONE


class MemoryCluster:
    def __init__(self, counts, *, deterministic=True):
        self.nodes = tuple(Node(f"{role}{i + 1}", role) for role, count in counts.items() for i in range(count))
        self.topology = Topology.of(self.nodes, (), ())
        self.servers = Servers(node.name for node in self.nodes)
        self.faults = CombinedFaults(self.servers)
        self.clock = VirtualLoop()
        self.run = self.clock.run_until_complete
        self.deterministic = deterministic

    def capabilities(self):
        return self.faults.capabilities() | {"loss": Capability(True)}


def completed(cluster, *faults):
    """Return the schedule of a scenario with these kinds and plans, one after the other."""
    planned = [
        PlannedFault(0, kind, (1 + 3 * i) * SECOND, 0 if kind == "rolling-restart" else 2 * SECOND, plan)
        for i, (kind, plan) in enumerate(faults)
    ]
    return complete_schedule(planned, cluster.topology, 100 * SECOND)


@pytest.mark.parametrize("counts", CLUSTERS, ids=str)
def test_every_kind_is_injected_journalled_and_healed(counts, tmp_path):
    journal = Journal(path := tmp_path / "journal")
    for seed in range(2 * properties.SEEDS):
        cluster = MemoryCluster(counts, deterministic=seed % 2 == 0)
        schedule = draw_for(cluster, ["all"], seed, 200, interval_s=8)
        done = cluster.run(run_schedule(cluster, schedule, None if seed else journal))  # a journal syncs each line
        verified = {op.f.removeprefix("start-") for op in done if op.value["evidence"]["verified"]}
        assert set(KINDS) <= verified, seed
        excuses = r"every node is down already|no majority of the .* is connected just now"
        assert [op for op in done if op.error and not re.fullmatch(excuses, op.error)] == []
        servers = cluster.servers
        assert (set(servers.states.values()), servers.cuts, servers.degraded) == ({"running"}, set(), set())
    journal.close()
    assert all(kind in path.read_text() for kind in KINDS)
    assert open_entries(path) == []


@pytest.mark.parametrize("counts", [THREE, PAIR, TIERS], ids=str)
def test_no_drawn_fault_speaks_of_tikv_and_quorums_count_within_a_role(counts):
    cluster = MemoryCluster(counts)
    hit = set()
    for seed in range(8 * properties.SEEDS):
        schedule = draw_for(cluster, ["all"], seed, 120)
        assert not re.search(r"pd|PD|leader|region|store|key", schedule.describe())
        assert complete_schedule(schedule.faults, cluster.topology, 120 * SECOND) == schedule
        for plan in (fault.plan for fault in schedule.faults):
            shares = {role: sum(node.startswith(role) for node in plan["nodes"]) for role in counts}
            if plan.get("shape") == "minority":
                assert shares == {role: (count - 1) // 2 for role, count in counts.items()}
            elif plan["on"] in {"minority", "majority"}:
                [role] = [role for role in shares if shares[role]]
                assert (2 * shares[role] > counts[role]) == (plan["on"] == "majority") or counts == PAIR
                hit.add(role)
    assert hit == set(counts) - {"web"}


def test_a_scenario_names_nodes_roles_and_shares():
    cluster = MemoryCluster(TIERS)
    schedule = completed(
        cluster,
        ("kill", {"on": "web"}),
        ("pause", {"on": "minority"}),
        ("stop", {"on": "majority"}),
        ("partition", {"on": "cache"}),
        ("network", {"on": "db2", "loss_ppm": 1000}),
        ("rolling-restart", {"on": "cache"}),
    )
    assert [line[44:] for line in schedule.describe().splitlines()] == [
        "web: web1, web2",
        "minority: db1, db2",
        "majority: db1, db2, db3",
        "cache: cache1, cache2, cache3; shape alone; links <-> all other servers",
        "db2; loss_ppm 1000; delay_ms 0; links with all servers and clients",
        "cache: cache1, cache2, cache3",
    ]
    done = cluster.run(run_schedule(cluster, schedule))
    assert all(op.value["evidence"]["verified"] for op in done)
    starts = [op.value["targets"] for op in done if op.f.startswith(("start-", "rolling"))]
    assert starts == [fault.plan["nodes"] for fault in schedule.faults]
    assert done[-2].time - schedule.faults[-1].start < SECOND  # a restart waits for no leaders


@pytest.mark.parametrize(
    ("kind", "plan", "sentence"),
    [
        ("kill", {"on": "pd-leader"}, "on = 'pd-leader' is not possible: the cluster has no node with the role pd"),
        ("kill", {"on": "region-leader"}, "the cluster has no node with the role tikv"),
        ("kill", {"on": "kv1"}, "nodes: db1, db2, db3; roles: minority, majority, all, db$"),
        ("kill", {}, 'a node such as "db1"'),
        ("partition", {"on": "db1", "shape": "from-stores"}, "too few servers for the shape from-stores"),
        ("store-replacement", {}, "the cluster has no node with the role tikv"),
    ],
)
def test_a_scenario_that_needs_tikv_is_refused(kind, plan, sentence):
    with pytest.raises(UsageError, match=sentence):
        completed(MemoryCluster(THREE), (kind, plan))


def test_a_fault_is_left_out_or_refused_if_its_ability_or_its_nodes_are_missing():
    cluster = MemoryCluster(THREE)
    assert select(["all"], cluster.capabilities(), cluster.nodes).kinds == KINDS
    everything = dict.fromkeys(INJECTIONS, Capability(True))
    no_tikv = "the cluster has no node with the role tikv"
    assert select(["membership"], everything, cluster.nodes).skipped == {"store-replacement": no_tikv}
    with pytest.raises(EnvironmentFailure, match=no_tikv):
        select(["stale-lease"], everything, cluster.nodes)
    with pytest.raises(UsageError, match=no_tikv):
        draw_schedule(["stale-lease"], cluster.topology, Streams(1), interval_ns=SECOND, limit_ns=60 * SECOND)
    single = MemoryCluster({"db": 1})
    assert {fault.kind for fault in draw_for(single, ["all"], 1, 120).faults} == set(KINDS) - {"partition"}


def test_a_fault_can_need_a_whole_ability(monkeypatch):
    capabilities = MemoryCluster(THREE).capabilities()
    monkeypatch.setattr(type(FAULTS["kill"]), "needs", ("processes",))
    assert select(["kill"], capabilities).kinds == ("kill",)
    with pytest.raises(EnvironmentFailure, match="no freezer"):
        select(["kill"], capabilities | {"pause": Capability(False, "no freezer")})
