"""The faults and operations that a run carries out at given times."""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

import msgspec

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import INFO, NEMESIS, WAIT_FOR, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND

LONG_RUN: Final = 1_000_000  # operations; what a run does only to last longer must not change a shorter history
STEP: Final = "step_name"  # in the value of an operation that injects a named fault


class State(NamedTuple):
    """A state that a fault can wait for: its usual limit, and its words, in which ``{}`` stands for the stores."""

    limit_s: int
    words: str

    @property
    def is_of_stores(self) -> bool:
        """Whether single stores have the state, and not the whole cluster."""
        return "{}" in self.words


LOG_BEHIND: Final = "log-behind"
LEADERS_LEFT: Final = "leaders-left"
EVICTED: Final = "evicted"
STATES: Final = frozendict({
    LOG_BEHIND: State(60, "the log of {} is behind"),
    LEADERS_LEFT: State(90, "the leaders have left {}"),
    EVICTED: State(180, "PD has evicted {}"),
    **{
        name: State(300, f"DR Auto-Sync is in the state {name}")
        for name in ("sync", "async", "async_wait", "sync_recover")
    },
})


class Wait(msgspec.Struct, frozen=True, omit_defaults=True):
    """A wait of at most ``limit`` ns for one of ``STATES``. ``on`` is as in the plan of a fault."""

    state: str
    limit: int
    on: str = ""


class Order(msgspec.Struct, frozen=True, omit_defaults=True):
    """The name of a scenario's step, and what its start depends on besides a time. Times are in ns.

    Attributes:
        step: the number of its table in the file, which all rounds share.
        name: the name of that step.
        after: the step whose end it follows.
        beside: the step whose start it follows.
        at: counts from that moment.
        round: which repetition of the step it is, from 1. Later rounds follow the one before.
        every: the least time from the start of one round to that of the next.
        wait: begins when the fault is due, and delays it.
    """

    step: int
    name: str = ""
    after: str = ""
    beside: str = ""
    at: int = 0
    round: int = 1
    every: int = 0
    wait: Wait | None = None

    @property
    def follows(self) -> str:
        """The step whose start or end it follows; empty if there is none."""
        return self.after or self.beside


class WrittenPlan(dict[str, Any]):
    """A plan that knows its file and line. It is compared and stored as any plan, without them."""

    def __init__(self, plan: Mapping[str, Any], place: str) -> None:
        super().__init__(plan)
        self.place = place


class PlannedFault(msgspec.Struct, frozen=True, omit_defaults=True):
    """A fault of the schedule. All times are nanoseconds since the start of the main phase.

    Attributes:
        id: unique in the schedule, from 1.
        kind: one of ``nemesis.registry.FAULTS``.
        start: when it starts; with an ``order``, at the earliest.
        duration: how long it lasts; 0 for an instant fault.
        plan: its targets, by name or by role, and its parameters.
        order: its name and what it follows; None if only ``start`` counts.
    """

    id: int
    kind: str
    start: int
    duration: int
    plan: dict[str, Any]
    order: Order | None = None

    @property
    def name(self) -> str:
        """The name of its step; empty if that has none."""
        return self.order.name if self.order else ""

    @property
    def wait(self) -> Wait | None:
        """What it waits for."""
        return self.order.wait if self.order else None

    @property
    def place(self) -> str:
        """The file and the line where it is written; empty if it comes from no file."""
        return self.plan.place if isinstance(self.plan, WrittenPlan) else ""

    @property
    def title(self) -> str:
        """The words by which a message names a fault of a scenario."""
        order = self.order or Order(0)
        when = f"after {order.after}" if order.after else f"with {order.beside}" if order.beside else ""
        when = when or f"at {exact_seconds(self.start)}"
        name = f"{order.name}: " if order.name else ""
        return f"fault {self.id} ({name}{self.kind} {when}{f', round {order.round}' if order.round > 1 else ''})"

    def sentence(self, reason: object) -> str:
        """Return the reason, prefixed with the file, the line and the title of the fault."""
        return ": ".join(filter(None, (self.place, self.title, str(reason))))

    def refusal(self, reason: object) -> UsageError:
        """Return the error that refuses the fault for this reason."""
        return UsageError(self.sentence(reason))

    @property
    def stop(self) -> int:
        """When the fault is undone, in nanoseconds since the start of the main phase."""
        return self.start + self.duration

    def start_op(self) -> Op:
        """The nemesis operation that injects a lasting fault, or carries out an instant one."""
        step = {STEP: self.name} if self.name else {}
        return _op(f"start-{self.kind}" if self.duration else self.kind, {"id": self.id, **step, **self.plan})

    def wait_op(self) -> Op:
        """The nemesis operation that carries out its wait."""
        return _op(WAIT_FOR, {"id": self.id, **msgspec.to_builtins(self.wait)})

    def stop_op(self) -> Op:
        """The nemesis operation that undoes a lasting fault."""
        return _op(f"stop-{self.kind}", {"id": self.id})


def exact_seconds(ns: int) -> str:
    """Return a time of a plan in seconds, with three decimals."""
    return f"{ns // SECOND}.{ns % SECOND // MILLISECOND:03} s"


def _op(f: str, value: dict[str, Any]) -> Op:
    return Op(-1, 0, NEMESIS, INFO, f, value)


class PlannedOp(msgspec.Struct, frozen=True):
    """An operation of a client, written down instead of drawn by the workload.

    Attributes:
        start: when it starts, in nanoseconds since the start of the main phase; later if the client is busy then.
        client: the number of the client thread.
        f: its name.
        value: what it is to do.
        modes: how its transactions lock, commit and read (``workloads.parts.modes``).
    """

    start: int
    client: int
    f: str
    value: Any = None
    modes: dict[str, Any] = {}


class RateChange(msgspec.Struct, frozen=True):
    """A new rate of the load, which holds after ``at``, in nanoseconds on the history's clock."""

    at: int
    rate: float
