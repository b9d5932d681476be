"""Carries out a lab: an ordinary run, a queue for its orders, and the page that fills this queue."""

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import printable
from quorumquake.harness.lab.addresses import RunningLab, published
from quorumquake.harness.lab.order_queue import ORDER_QUEUE, OrderQueue
from quorumquake.harness.live.server import with_page
from quorumquake.harness.records.orders import Address
from quorumquake.harness.run.plan import Plan, plan_run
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
            return carry_out(plan, address)

    return with_page(
        take_orders, Path(spec.out), port=port, metrics=metrics, orders=queue, idle_step="starting the lab"
    )
