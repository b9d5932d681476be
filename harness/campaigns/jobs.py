"""Decides how many clusters run side by side on a Docker engine, and gives each its cores, memory and subnet."""

from __future__ import annotations

import ipaddress
import math
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from quorumquake.cluster.hosts.docker.capacity import Capacity, measure_capacity
from quorumquake.cluster.hosts.docker.memory_plan import PUBLISHED_DEBUG_INFO, MemoryNeed
from quorumquake.harness.campaigns.workers import SlotWorker, Worker
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.config.given_options import RESERVED_ADDRESSES
from quorumquake.harness.config.option_table import DOCKER
from quorumquake.harness.config.option_types import AUTO_JOBS
from quorumquake.harness.config.options import SERVERS, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import count
from quorumquake.harness.system.memory import amount
from quorumquake.harness.system.slot import FEWEST_CORES, Slot
from quorumquake.reports.console import say

CORES_PER_JOB: Final = 4
_BENCHMARKS: Final = ipaddress.IPv4Network("198.18.0.0/15")  # RFC 2544 reserves it; the default subnet is its start
_ADDED_STORES: Final = 3  # a round may draw more stores than the options of the search have


class Demand(NamedTuple):
    """The bytes of memory and the addresses that the largest trial needs, and the value of ``--subnet``."""

    memory: int
    addresses: int
    subnet: str

    @staticmethod
    def of(servers: DockerOptions, clusters: int = 1, added_stores: int = 0) -> Demand:
        """Return the demand of a trial that holds so many clusters at once."""
        nodes, stores = servers.pd + servers.kv + added_stores, servers.kv + added_stores
        debug_info = PUBLISHED_DEBUG_INFO if servers.debug_info == "keep" else 0
        need = MemoryNeed(clusters * nodes, clusters * stores, debug_info)
        return Demand(need.with_harness, clusters * (nodes + RESERVED_ADDRESSES), servers.subnet)

    @staticmethod
    def of_round(sample: RunSpec, *, in_lockstep: bool = False) -> Demand:
        """Return the demand of a search, given the run of a usual round."""
        assert sample.docker is not None
        demands = [Demand.of(sample.docker, added_stores=_ADDED_STORES), Demand.of(sample.docker, 1 + in_lockstep)]
        return _largest(demands)


class JobPlan(NamedTuple):
    """A slot for each job, and the plan in one line. A single job has no slot, but the whole machine."""

    slots: tuple[Slot, ...]
    sentence: str


def plan_jobs(capacity: Capacity, demand: Demand, asked: int = AUTO_JOBS, most: float = math.inf) -> JobPlan:
    """Divide an engine among the ``asked`` number of jobs, or among as many as fit, but among ``most`` at most.

    Raises:
        UsageError: the subnet is too small for the asked number.
    """
    cores = min(len(capacity.cores), capacity.quota)
    limits = {
        "the cores allow": cores // CORES_PER_JOB,
        "the memory allows": capacity.memory // demand.memory,
        "--subnet allows": _most_subnets(capacity, demand),
        "an engine without cpusets allows": math.inf if capacity.can_pin else 1,
    }
    reason, fitting = min(limits.items(), key=lambda limit: limit[1])
    jobs = int(max(min(asked or fitting, most), 1))
    why = "as --jobs asks" if jobs == asked else f"{reason} no more" if jobs >= fitting and not asked else ""
    engine = f"{cores:g} core{'' if cores == 1 else 's'} and {amount(capacity.memory)} of free memory"
    if jobs == 1:
        return JobPlan((), "; ".join(filter(None, (f"1 job at a time, on {engine}", why))))
    if jobs > limits["--subnet allows"]:
        raise UsageError(f"subnet {demand.subnet} is too small for {jobs} jobs: give a larger one, or fewer --jobs")
    share, memory = round(min(cores / jobs, len(capacity.cores) // jobs or math.inf), 2), capacity.memory // jobs
    common = Slot(jobs, (), share, capacity.is_local, memory, demand.subnet, disk=capacity.disk)
    slots = tuple(
        common._replace(cores=_cores_of(capacity, number, jobs), subnet=subnet)
        for number, subnet in enumerate(_subnets(capacity, demand, jobs))
    )
    own = f"{count(len(slots[0].cores), 'core')} and " if slots[0].cores else ""
    parts = [f"{jobs} jobs side by side, on {engine}: each has {own}{amount(memory)}", why]
    if share < FEWEST_CORES:
        parts.append(f"with fewer than {FEWEST_CORES} cores each, stalls and limits may be unknown")
    if memory < demand.memory:
        parts.append(f"a job may need {amount(demand.memory)}")
    return JobPlan(slots, "; ".join(filter(None, parts)))


def side_by_side(machines: Sequence[Worker], demand: Demand, asked: int, trials: float = math.inf) -> list[Worker]:
    """Return a worker for each job of each machine, and say the plans. Raises like ``plan_jobs``, and if one fails."""
    most = trials if math.isinf(trials) else math.ceil(trials / len(machines))
    workers: list[Worker] = []
    for machine, future in [(each, each.submit(measure_capacity)) for each in machines]:
        plan = plan_jobs(machine.result(future), demand, asked, min(most, machine.most_jobs))
        threads = ["the worker has no more threads"] if max(len(plan.slots), 1) == machine.most_jobs else []
        say("; ".join([": ".join(filter(None, (machine.address, plan.sentence))), *threads]))
        workers += [SlotWorker(machine, slot) for slot in plan.slots] or [machine]
    return workers


def slots_for_runs(specs: Sequence[RunSpec], asked: int) -> tuple[Slot, ...]:
    """Return the slots for these runs, of which there is at least one, and say the plan.

    Raises:
        UsageError: the runs have no clusters of their own.
        EnvironmentFailure: the engine does not answer.
    """
    if not all(spec.docker for spec in specs):
        raise UsageError(f"--jobs needs {DOCKER}, which gives each run a cluster of its own")
    demand = _largest(Demand.of(spec.docker) for spec in specs if spec.docker)
    plan = plan_jobs(measure_capacity(), demand, asked, len(specs))
    say(plan.sentence)
    return plan.slots


def _largest(demands: Iterable[Demand]) -> Demand:
    return Demand._make(map(max, zip(*demands, strict=True)))


def _cores_of(capacity: Capacity, number: int, jobs: int) -> tuple[int, ...]:
    """Return the cores of a job; none if the jobs must share them. All get equally many, so that runs compare."""
    size = len(capacity.cores) // jobs if capacity.can_pin else 0
    return capacity.cores[number * size : (number + 1) * size]


def _is_default(demand: Demand) -> bool:
    return demand.subnet == SERVERS["subnet"].default


def _most_subnets(capacity: Capacity, demand: Demand) -> int:
    if _is_default(demand):
        return len(_free_subnets(capacity))
    return ipaddress.IPv4Network(demand.subnet).num_addresses >> (demand.addresses - 1).bit_length()


def _subnets(capacity: Capacity, demand: Demand, jobs: int) -> list[str]:
    """Return a subnet for each job. The user's is divided, because its neighbours may be real networks."""
    if _is_default(demand):
        return _free_subnets(capacity)[:jobs]
    return [str(each) for each in ipaddress.IPv4Network(demand.subnet).subnets((jobs - 1).bit_length())][:jobs]


def _free_subnets(capacity: Capacity) -> list[str]:
    used = [ipaddress.IPv4Network(each, strict=False) for each in capacity.subnets]
    return [str(each) for each in _BENCHMARKS.subnets(new_prefix=24) if not any(map(each.overlaps, used))]
