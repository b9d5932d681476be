"""Decides how many clusters run side by side on a Docker engine, and gives each its cores, memory and subnet."""

import ipaddress
import math
from collections.abc import Iterable
from typing import Final, NamedTuple

from quorumquake.cluster.hosts.docker.capacity import Capacity
from quorumquake.cluster.hosts.docker.memory_plan import PUBLISHED_DEBUG_INFO, MemoryNeed
from quorumquake.cluster.tikv.preload_room import PER_REPLICA, with_regions
from quorumquake.cluster.tikv.setup.layout import replicas_of
from quorumquake.harness.config.given_options import RESERVED_ADDRESSES
from quorumquake.harness.config.option_types import AUTO_JOBS, MOST_JOBS
from quorumquake.harness.config.options import SERVERS, RunSpec
from quorumquake.harness.config.preload import Preload
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import count
from quorumquake.harness.system.cores import as_ranges
from quorumquake.harness.system.memory import amount
from quorumquake.harness.system.slot import FEWEST_CORES, Slot

CORES_PER_JOB: Final = 4  # often two physical cores
_BENCHMARKS: Final = ipaddress.IPv4Network("198.18.0.0/15")  # RFC 2544 reserves it; the default subnet is its start


class Demand(NamedTuple):
    """The bytes of memory and the addresses that a trial needs, and the value of ``--subnet``."""

    memory: int
    addresses: int
    subnet: str

    @staticmethod
    def of(spec: RunSpec, clusters: int = 1, added_stores: int = 0) -> Demand:
        """Return the demand of a trial in Docker that holds ``clusters`` clusters at once."""
        servers = spec.docker
        assert servers is not None
        nodes, stores = sum(servers.counts.values()) + added_stores, servers.kv + added_stores
        debug_info = PUBLISHED_DEBUG_INFO if servers.debug_info == "keep" else 0  # otherwise a job can drop it
        preloaded = with_regions(Preload.of(spec.preload), [{}]).regions * replicas_of(servers) * PER_REPLICA
        need = MemoryNeed(clusters * nodes, clusters * stores, debug_info, preloaded, clusters * servers.tidb)
        return Demand(need.with_harness, clusters * (nodes + RESERVED_ADDRESSES), servers.subnet)

    @staticmethod
    def largest(demands: Iterable[Demand]) -> Demand:
        """Return the smallest demand that covers all ``demands``. They must have the same subnet."""
        return Demand._make(map(max, zip(*demands, strict=True)))


class JobPlan(NamedTuple):
    """A slot for each job, and the plan in one line. A single job has no slot: it gets the whole machine.

    ``overlapping`` has two slots if the machine can hold the cluster of that job's next trial too.
    """

    slots: tuple[Slot, ...]
    sentence: str
    overlapping: tuple[Slot, ...] = ()

    def lines(self) -> list[str]:
        """Return the sentence, and a line for each slot."""
        places = (f"{slot.subnet}, cores {as_ranges(slot.cores) or 'shared'}" for slot in self.slots)
        return [self.sentence, *(f"  job {number}: {place}" for number, place in enumerate(places, start=1))]


def plan_jobs(capacity: Capacity, demand: Demand, asked: int = AUTO_JOBS, most: float = MOST_JOBS) -> JobPlan:
    """Divide an engine among the ``asked`` number of jobs, or among as many as fit. ``most`` limits both numbers.

    Raises:
        UsageError: the subnet is too small for the asked number.
    """
    cores = min(len(capacity.cores), capacity.quota)
    subnets = _most_subnets(capacity, demand)
    fitting, limit = min(
        (cores // CORES_PER_JOB, "the cores allow"),
        (capacity.memory // demand.memory, "the memory allows"),
        (subnets, "the subnet allows"),
        (MOST_JOBS if capacity.can_pin else 1, "an engine without cpusets allows"),
        key=lambda bound: bound[0],
    )
    jobs = int(max(min(asked or fitting, most), 1))
    if jobs == asked:
        why = "as --jobs asks"
    elif jobs >= fitting and not asked:
        why = f"{limit} no more"
    else:
        why = ""
    free = f" and {amount(capacity.memory)} of free memory" if capacity.memory else ""
    engine = f"{cores:g} core{'' if cores == 1 else 's'}{free}"
    if jobs == 1:
        sentence = "; ".join(filter(None, (f"1 job at a time on {engine}", why)))
        return JobPlan((), sentence, _overlapping(capacity, demand) if most > 1 else ())
    if jobs > subnets:
        raise UsageError(f"subnet {demand.subnet} is too small for {jobs} jobs: give a larger one, or fewer --jobs")
    size = len(capacity.cores) // jobs if capacity.can_pin else 0  # all get equally many, so runs are comparable
    share, memory = round(min(cores / jobs, size or math.inf), 2), capacity.memory // jobs
    common = Slot(jobs, (), share, capacity.is_local, memory, demand.subnet, disk=capacity.disk)
    slots = tuple(
        common._replace(cores=capacity.cores[number * size : (number + 1) * size], subnet=subnet)
        for number, subnet in enumerate(_subnets(capacity, demand, jobs))
    )
    parts = [f"{jobs} jobs side by side on {engine}" + (f", each with {count(size, 'core')}" if size else ""), why]
    if share < FEWEST_CORES:
        parts.append(f"with fewer than {FEWEST_CORES} cores each, verdicts that rest on time may be unknown")
    if 0 < memory < demand.memory:
        parts.append(f"the memory may not suffice, because a job may need {amount(demand.memory)}")
    return JobPlan(slots, "; ".join(filter(None, parts)))


def _overlapping(capacity: Capacity, demand: Demand) -> tuple[Slot, ...]:
    memory = capacity.memory // 2
    if memory < demand.memory or _most_subnets(capacity, demand) <= 1:
        return ()
    return tuple(Slot(memory=memory, asked_subnet=demand.subnet, subnet=own) for own in _subnets(capacity, demand, 2))


def _is_default(demand: Demand) -> bool:
    return demand.subnet == SERVERS["subnet"].default


def _most_subnets(capacity: Capacity, demand: Demand) -> int:
    if _is_default(demand):
        return len(_free_subnets(capacity))
    return ipaddress.IPv4Network(demand.subnet).num_addresses >> (demand.addresses - 1).bit_length()


def _subnets(capacity: Capacity, demand: Demand, jobs: int) -> list[str]:
    """Return a subnet for each job. The jobs divide a subnet that the user gave: its neighbours may be in use."""
    if _is_default(demand):
        return _free_subnets(capacity)[:jobs]
    return [str(subnet) for subnet in ipaddress.IPv4Network(demand.subnet).subnets((jobs - 1).bit_length())][:jobs]


def _free_subnets(capacity: Capacity) -> list[str]:
    used = [ipaddress.IPv4Network(subnet, strict=False) for subnet in capacity.subnets]
    return [str(subnet) for subnet in _BENCHMARKS.subnets(new_prefix=24) if not any(map(subnet.overlaps, used))]
