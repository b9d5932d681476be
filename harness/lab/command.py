"""Carries out a lab: an ordinary run, a queue for its orders, and the page that fills this queue."""

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from msgspec.structs import replace

from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import printable
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.lab.addresses import RunningLab, published
from quorumquake.harness.lab.order_queue import ORDER_QUEUE, OrderQueue
from quorumquake.harness.live.server import with_page
from quorumquake.harness.live.snapshots import read_snapshot, write_snapshot
from quorumquake.harness.records.costs import costs_of
from quorumquake.harness.records.live import announcements_folder
from quorumquake.harness.records.orders import Address
from quorumquake.harness.run.plan import Plan, plan_run
from quorumquake.reports.lab.words import final_cost
from quorumquake.reports.words.verdicts import tested_cluster


def run_lab(
    spec: RunSpec,
    carry_out: Callable[[Plan, Address], ExitCode],
    *,
    port: int = 0,
    metrics: tuple[str, int] | None = None,
) -> ExitCode:
    """Plan a lab, serve its page, and let ``carry_out`` run the plan meanwhile. Return the exit code.

    Raises:
        UsageError: the options do not fit together.
        EnvironmentFailure: a port is not free, or the cluster does not start.
    """
    if spec.cluster_choice.in_kubernetes:
        raise UsageError("a lab cannot run on Kubernetes, because no order reaches a run in a job: give a --hosts file")
    plan = plan_run(spec)
    title = printable(spec.name or f"{spec.workload}{tested_cluster(spec.cluster)}")
    queue = OrderQueue()

    def take_orders(address: Address) -> ExitCode:
        with published(RunningLab(address, title)), ORDER_QUEUE.set(queue), closing(queue):
            code = carry_out(plan, address)
        _show_final_costs(Path(spec.out))
        return code

    return with_page(
        take_orders, Path(spec.out), port=port, metrics=metrics, orders=queue, idle_step="starting the lab"
    )


def _show_final_costs(out: Path) -> None:
    """Replace the provisional costs in the last snapshot by those of the check."""
    if (announcements := announcements_folder()) and (last := read_snapshot(announcements)):
        results = read_results(RunFolder(out / last.run))
        if (costs := costs_of(results)) and costs.groups:
            write_snapshot(announcements, replace(last, costs=[final_cost(group) for group in costs.groups]))
