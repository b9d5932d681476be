"""Drives a simulated lab through a queue, with orders at times of its history, and on a virtual clock."""

from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future
from pathlib import Path
from typing import Any, NamedTuple

from quorumquake.harness.config.given_options import read_options
from quorumquake.harness.config.options import RUN, SERVERS
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.lab.order_queue import ORDER_QUEUE, OrderQueue
from quorumquake.harness.lab.plan import lab_spec
from quorumquake.harness.records.orders import Answer, Inject, LabOrder, Menu
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.run import Finished, run
from tests.support.labs import QUICK_ELECTIONS
from tests.support.virtual_clock import VirtualClock, in_force

type Script = Sequence[tuple[float, LabOrder | Callable[[], object]]]

SMALL = {"workload_opt": {"accounts": 40, "regions": 4, "deadline": 1}, "payments": 4, "set": QUICK_ELECTIONS}


class EndedLab(NamedTuple):
    """A lab's run, the answer to each order of its script, and its menu."""

    finished: Finished
    answers: list[Answer]
    menu: Menu


def inject(kind: str, on: Any = None, seconds: float | None = None, *, confirmed: bool = False, **keys: Any) -> Inject:
    """Return the order for a fault; without ``seconds``, it lasts until it is healed."""
    length = {} if seconds is None else {"for": f"{seconds}s"}
    return Inject({"kind": kind, **({"on": on} if on else {}), **length, **keys}, confirmed=confirmed)


class _User(Watcher):
    def __init__(self, queue: OrderQueue, script: Script) -> None:
        self._queue = queue
        self._left = deque(script)
        self.answers: list[Future[Answer]] = []

    def observe(self, op: Op) -> None:
        while self._left and self._left[0][0] * SECOND <= op.time:
            if callable(step := self._left.popleft()[1]):
                step()
            else:
                self.answers.append(self._queue.submit(step))


def run_lab(
    out: Path, script: Script, workload: str | None = None, clock: VirtualClock | None = None, **options: Any
) -> EndedLab:
    """Run a lab in this thread, by default at full speed.

    Args:
        out: the folder for the run folder.
        script: orders or functions, each with its second, in the order of time. Without ``End``, the lab lasts 5 min.
        workload: the default is that of a lab.
        clock: stands for the machine's clock, by which the lab paces itself, saves and takes snapshots.
        options: as for ``make_spec``.
    """
    usual = {"seed": 1, "time_limit": "5m", "out": str(out), "speed": 10_000}
    plan = plan_run(lab_spec(workload, read_options(usual | options, RUN | SERVERS), {}))
    queue = OrderQueue()
    user = _User(queue, script)
    with ORDER_QUEUE.set(queue), in_force(clock or VirtualClock()):
        finished = run(plan, user)
    assert queue.menu is not None
    return EndedLab(finished, [answer.result(0) for answer in user.answers], queue.menu)
