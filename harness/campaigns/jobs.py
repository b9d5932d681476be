"""Measures Docker engines for ``--jobs``, shows their plans, and makes a worker of each job."""

import math
from collections.abc import Mapping, Sequence

from quorumquake.cluster.hosts.docker.capacity import Capacity, measure_capacity
from quorumquake.cluster.tikv_in_docker.cluster import engine_answers
from quorumquake.harness.campaigns.job_plan import Demand, JobPlan, plan_jobs
from quorumquake.harness.campaigns.overlap import OverlappingWorker
from quorumquake.harness.campaigns.workers import SlotWorker, Worker
from quorumquake.harness.config.option_table import DOCKER
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.system.dry_run import is_dry_run
from quorumquake.harness.system.slot import Slot
from quorumquake.reports.terminal.console import as_json, say, show


def plan_machines(
    machines: Sequence[Worker], demand: Demand, asked: int, trials: float = math.inf, *, dry_run: bool = False
) -> dict[Worker, JobPlan]:
    """Return the plan of each machine for a search of ``trials`` trials. Raises like ``plan_jobs``."""
    most = trials if math.isinf(trials) else math.ceil(trials / len(machines))
    plans: dict[Worker, JobPlan] = {}
    measure = _estimate_capacity if dry_run else measure_capacity
    for machine, future in [(machine, machine.submit(measure)) for machine in machines]:
        try:
            plan = plan_jobs(machine.result(future), demand, asked, min(most, machine.most_jobs))
        except EnvironmentFailure as failure:  # the trials will show whether the machine works at all
            plan = JobPlan((), f"1 job at a time, because the engine cannot be measured: {failure}")
        if machine.address:  # its trials do not overlap, because that needs this machine's files
            threads = "; the worker has no more threads" if (len(plan.slots) or 1) == machine.most_jobs else ""
            plan = JobPlan(plan.slots, f"{machine.address}: {plan.sentence}{threads}")
        plans[machine] = plan
    return plans


def _estimate_capacity() -> Capacity:
    with without_engine(say):
        return measure_capacity()


def show_plans(plans: Mapping[Worker, JobPlan], output_format: str) -> ExitCode:
    """Print the plans with each job, as text or JSON."""
    if output_format != "json":
        show("\n".join(line for plan in plans.values() for line in plan.lines()))
        return ExitCode.VALID
    machines = [
        {
            "worker": machine.address,
            "jobs": len(plan.slots) or 1,
            "plan": plan.sentence,
            "slots": [{"subnet": slot.subnet, "cores": slot.cores} for slot in plan.slots],
        }
        for machine, plan in plans.items()
    ]
    show(as_json({"machines": machines}))
    return ExitCode.VALID


def side_by_side(plans: Mapping[Worker, JobPlan], *, overlap: bool = False) -> list[Worker]:
    """Print the plans, and return a worker for each job. With ``overlap``, a trial may start before a verdict."""
    workers: list[Worker] = []
    for machine, plan in plans.items():
        say(plan.sentence)
        single = OverlappingWorker(machine, plan.overlapping) if overlap and plan.overlapping else machine
        workers += [SlotWorker(machine, slot) for slot in plan.slots] or [single]
    return workers


def slots_for_runs(specs: Sequence[RunSpec], asked: int) -> tuple[Slot, ...]:
    """Return the slots for these runs, and print the plan. ``specs`` must not be empty.

    Raises:
        UsageError: the runs have no clusters of their own, or their subnet is too small.
        EnvironmentFailure: the engine does not answer.
    """
    if not all(spec.docker for spec in specs):
        raise UsageError(f"--jobs needs {DOCKER}, which gives each run a cluster of its own")
    if is_dry_run() and not engine_answers():
        return ()
    plan = plan_jobs(measure_capacity(), Demand.largest(map(Demand.of, specs)), asked, len(specs))
    say(plan.sentence)
    return plan.slots
