"""How many jobs share an engine, and that no two of them share a core or an address."""

import dataclasses
import itertools
from ipaddress import IPv4Network

import pytest

from quorumquake.cluster.hosts.docker.capacity import Capacity
from quorumquake.harness.campaigns.job_plan import Demand, plan_jobs
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.explore.rounds.command import demand_of_round
from quorumquake.harness.fuzz.lockstep import servers_of
from quorumquake.harness.run.plan import spec_of
from quorumquake.harness.system.memory import GB

DEFAULT = "198.18.0.0/24"
USUAL = Demand(4 * GB, 18, DEFAULT)
OWN = USUAL._replace(subnet="198.19.7.0/24")


def engine(cores, gigabytes=1000, **others):
    return Capacity(tuple(range(cores)), gigabytes * GB, **others)


def spec(**options):
    return spec_of("bank", {"cluster": "docker", "nemesis": (), **options}, {})


@pytest.mark.parametrize(
    ("capacity", "demand", "jobs", "why"),
    [
        (engine(1), USUAL, 1, "cores"),
        (engine(7), USUAL, 1, "cores"),
        (engine(8), USUAL, 2, "cores"),
        (engine(64, quota=12.5), USUAL, 3, "cores"),
        (engine(64, 23), USUAL, 5, "memory"),
        (engine(64, 0), USUAL, 1, "memory"),
        (engine(64), OWN, 8, "subnet"),
        (engine(64, subnets=("198.18.0.0/15",)), USUAL, 1, "subnet"),
        (engine(64, can_pin=False), USUAL, 1, "cpusets"),
    ],
)
def test_the_scarcest_resource_decides_and_is_named(capacity, demand, jobs, why):
    plan = plan_jobs(capacity, demand)
    assert len(plan.slots) == (jobs if jobs > 1 else 0)
    assert plan.sentence.startswith(f"{jobs} job")
    assert why in plan.sentence.rpartition(";")[2]


def test_there_are_no_more_jobs_than_trials_and_they_get_all_cores():
    for asked in (0, 8):
        assert [len(slot.cores) for slot in plan_jobs(engine(64), USUAL, asked, most=2).slots] == [32, 32]


def test_the_option_overrides_the_plan_with_a_warning():
    plan = plan_jobs(engine(2, 6), USUAL, 2)
    assert [slot.cores for slot in plan.slots] == [(0,), (1,)]
    assert all(words in plan.sentence for words in ("as --jobs asks", "may be unknown", "memory may not suffice"))
    assert [slot.cores for slot in plan_jobs(engine(2), USUAL, 3).slots] == [(), (), ()]
    assert "may" not in plan_jobs(engine(4), USUAL, 2).sentence
    assert not plan_jobs(engine(64), USUAL, 1).slots
    with pytest.raises(UsageError, match=r"198\.19\.7\.0/24 .* 9 jobs"):
        plan_jobs(engine(64), OWN, 9)


@pytest.mark.parametrize("demand", [USUAL, OWN])
@pytest.mark.parametrize("jobs", [3, 8])
def test_jobs_share_no_core_and_no_address_even_in_lockstep(demand, jobs):
    taken = ("198.18.0.0/23", "198.18.3.128/25")
    capacity = Capacity((2, 10, 3, 11, *range(20, 33)), 100 * GB, subnets=taken)
    slots = plan_jobs(capacity, demand, jobs).slots
    cores = [core for slot in slots for core in slot.cores]
    assert len(cores) == len(set(cores) & set(capacity.cores)) == 17 // jobs * jobs
    assert slots[0].cores[:2] == (2, 10)  # hyperthreads stay together
    halves = servers_of(spec(subnet=demand.subnet).docker, "v8.5.7")
    networks = [IPv4Network(slot.own_subnet(half.subnet)) for slot in slots for half in halves]
    assert not any(a.overlaps(b) for a, b in itertools.combinations([*networks, *map(IPv4Network, taken)], 2))
    assert all(2 * network.num_addresses >= demand.addresses for network in networks)
    assert all(network.subnet_of(IPv4Network(OWN.subnet if demand is OWN else "198.18.0.0/15")) for network in networks)
    assert [slot.own_subnet(demand.subnet) for slot in slots] == [slot.subnet for slot in slots]


def test_the_demand_counts_the_second_cluster_the_debug_information_and_the_preload():
    usual, kept = spec(), spec(**{"debug-info": "keep"})
    alone, both = (demand_of_round(spec(kv=5), in_lockstep=in_lockstep) for in_lockstep in (False, True))
    assert both.memory > alone.memory
    assert both.addresses > alone.addresses
    assert Demand.of(kept).memory > Demand.of(usual).memory + 5 * GB
    assert Demand.of(dataclasses.replace(usual, preload="20000-regions")).memory > Demand.of(usual).memory + 10 * GB
