"""``Feature`` with the common hooks, the ``Features`` of one run, and their view of that ``Run``."""

import contextlib
import enum
import pkgutil
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any, ClassVar, Literal, Protocol

from quorumquake.cluster.api import Cluster, Store
from quorumquake.cluster.api.store import CollectsGarbage
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.errors import EarlyStop
from quorumquake.harness.core.interfaces import Checker, Generator, Watcher, Workload
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.record import Record, Writer
from quorumquake.harness.core.time import Clock
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.feature.check_case import CheckCase
from quorumquake.harness.feature.needs import AddedFaults, ServerNeeds
from quorumquake.harness.feature.order import Ordered
from quorumquake.harness.feature.rare_hooks import FollowsAnomalies
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results

if TYPE_CHECKING:  # a client process needs none of these, and ``dataclass`` would resolve lazy imports
    from quorumquake.cluster.api.drill import Watch
    from quorumquake.nemesis.client import NemesisClient
    from quorumquake.nemesis.schedule import Schedule
    from quorumquake.nemesis.situation import Topology

NemesisOps = Mapping[str, Callable[[Op], Awaitable[Op]]]
BackgroundTask = Coroutine[Any, Any, None]

Phase = Literal[
    "load",  # the operations that the workload draws
    "paced load",  # the load at the rate of the run, without a time limit
    "main",  # the main phase with its faults
    "final",  # the phases after the healing
    "all",  # all phases together
]


class StopMode(enum.Enum):
    """How a run ends when a feature calls ``Run.stop``."""

    ENOUGH = enum.auto()  # at once, because the run has shown enough; the reason becomes its first warning
    WIND_DOWN = enum.auto()  # the main phase ends, the healing and the final reads follow, and then the run fails
    ABORT = enum.auto()  # at once, and the run fails


class Workers(CollectsGarbage, Protocol):
    """The client processes of a run."""

    @property
    def traces_requests(self) -> bool:
        """Whether they append their requests to the trace in the run folder."""
        ...

    async def restart(self, addresses: tuple[str, ...]) -> None:
        """Kill them. Their open operations get no answer, and their successors connect to these members of PD."""
        ...

    async def call(self, what: str) -> None:
        """Let one of them call this method of the workload with a store. Raises EnvironmentFailure."""
        ...


class WatchesCluster:
    """The feature that asks the servers for their state. Its ``join`` makes the watches, if the cluster has a lookout.

    Attributes:
        watch: see ``Run.watch``.
        live_watch: a watch that is always fresh, for the live page; only read it. No step or drill notices its polls.
    """

    watch: Watch | None = None
    live_watch: Watch | None = None


@dataclass
class RunState:
    """The changing part of a run. ``LiveRun`` owns it, and features reach it only through the methods of ``Run``."""

    joined: Sequence[Feature] = ()
    nemesis: NemesisClient | None = None
    warnings: list[str] = field(default_factory=list)
    stops: dict[StopMode, str | EarlyStop] = field(default_factory=dict)  # the first reason for each mode
    attachments: dict[str, list[bytes]] = field(default_factory=dict)
    got_signal: Callable[[], bool] = bool
    save_scenario: Callable[[RunSpec, Sequence[str]], None] = lambda *_: None


@dataclass(frozen=True)
class Run:
    """A feature's read-only view of a run in progress, with methods to warn, to share an anomaly and to stop."""

    features: Features
    cluster: Cluster
    workload: Workload
    schedule: Schedule
    folder: RunFolder | None  # None if the run keeps its history in memory, and writes no files
    watcher: Watcher
    workers: Workers | None  # None if the clients run in this process
    _state: RunState

    @property
    def nemesis(self) -> NemesisClient | None:
        """The client that injects the faults; None during ``join``, and if the run needs no nemesis."""
        return self._state.nemesis

    @property
    def watch(self) -> Watch | None:
        """What the servers show; None if the cluster has no lookout."""
        watching = self.features.find(WatchesCluster)
        return watching.watch if watching else None

    @cached_property
    def rate(self) -> LoadRate:
        """The rate of the load. The paced load follows its changes."""
        spec = self.features.spec
        return LoadRate(spec.first_rate, spec.rates)

    def joined[S](self, service: type[S]) -> list[S]:
        """Return the features of this type that take part in the run."""
        return [feature for feature in self._state.joined if isinstance(feature, service)]

    def warn(self, warning: str, *, first: bool = False) -> None:
        """Add a warning to the results of the run; with ``first``, before the earlier warnings."""
        warnings = self._state.warnings
        warnings.insert(0 if first else len(warnings), warning)

    def share_anomaly(self, anomaly: Anomaly) -> None:
        """Pass an anomaly that was detected during the run to the features that follow anomalies."""
        for feature in self.joined(FollowsAnomalies):
            feature.on_anomaly(anomaly)

    def writer[E](self, record: Record[E]) -> Writer[E]:
        """Return a writer for a record. In a run without a folder, ``History.attachments`` will have the lines."""
        if self.folder is None:
            return Writer(self._state.attachments.setdefault(record.name, []))
        return record.writer(self.folder)

    def save_scenario(self, spec: RunSpec, comments: Sequence[str]) -> None:
        """Write ``scenario.toml`` for a run that ``spec`` repeats, unlike its own. Raises EnvironmentFailure."""
        self._state.save_scenario(spec, comments)

    def stop(self, how: StopMode, reason: str | EarlyStop) -> None:
        """End the run early. Of several calls with the same ``how``, the first reason counts."""
        self._state.stops.setdefault(how, reason)

    def is_asked_to_stop(self) -> bool:
        """Return whether the user has asked the run to end. A feature that waits after the last operation must ask."""
        return self._state.got_signal()

    def is_stopping(self, how: StopMode) -> bool:
        """Return whether a feature has called ``stop`` with this way to end."""
        return how in self._state.stops


class Feature(Ordered):
    """The base of features. A feature overrides the hooks that it needs; by default, each does nothing.

    Attributes:
        amends_early: whether ``amend`` also gets the intermediate results, which count if a check is stopped.
        features: all features of the run, which this one may ask for a service.
        run: set before ``join``.
    """

    amends_early: ClassVar[bool] = False
    run: Run

    def __init__(self, features: Features) -> None:
        self.features = features
        self.spec = features.spec

    # The plan.

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        """Return whether a run with these options has the feature."""
        return True

    @staticmethod
    def defaults(workload: str, given: Mapping[str, Any]) -> dict[str, Any]:
        """Return this feature's defaults for options that are not in ``given``. Runs even if ``applies`` is false."""
        return {}

    @staticmethod
    def added_faults(options: RunOptions) -> AddedFaults:
        """Return the faults to add by default, or for ``deep``. This hook runs whether or not ``applies`` is true."""
        return AddedFaults()

    @staticmethod
    def server_needs(options: RunOptions) -> ServerNeeds:
        """Return what a run with these options needs for this feature. This hook runs even if ``applies`` is false."""
        return ServerNeeds()

    def refuse(self, workload: Workload) -> None:
        """Raise a UsageError if the options or the workload do not work with this feature. Must contact no server."""

    def notes(self) -> list[str]:
        """Return sentences that the user must read before the run starts; ``--dry-run`` prints them too."""
        return []

    def wrap_schedule(self, schedule: Schedule, topology: Topology, cluster: Cluster) -> Schedule:
        """Return the schedule of faults, with the changes of this feature. The cluster has not started."""
        return schedule

    # The run.

    def join(self) -> bool:
        """Prepare for ``self.run``, before its cluster starts.

        Return False to skip this feature's other hooks during the run; ``wrap_store`` and ``client_context`` still run.
        """
        return True

    def nemesis_ops(self) -> NemesisOps:
        """Return the functions that carry out this feature's nemesis operations, by name. Each gets its own thread."""
        return {}

    def wrap_store(self, store: Store, context: Callable[[], Any]) -> Store:
        """Wrap the store of a client or of the set-up. On a real cluster, this hook runs in a client process.

        ``context`` returns what ``client_context`` has returned for the current operation; None during the set-up.
        """
        return store

    def client_context(self, process: int) -> Any:
        """Return a JSON value for the wrapped store of a process that begins an operation; see ``wrap_store``."""

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        """Return the operations of a phase. A later feature wraps what the earlier ones have returned."""
        return generator

    def during_run(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a context that the run enters when the cluster serves, and leaves after the last operation."""
        return contextlib.nullcontext()

    def background_task(self, clock: Clock, origin_ns: int) -> BackgroundTask | None:
        """Return a coroutine that starts at time 0 of the history, and is cancelled before ``during_run`` ends.

        Args:
            clock: the clock of the history.
            origin_ns: the wall clock at time 0 of the history; 0 on a simulated cluster.
        """

    def observe(self, op: Op) -> None:
        """Receive each entry after it was recorded."""

    def tick(self, recorded_until: int) -> None:
        """Do periodic work, about ten times a second. The history is complete up to ``recorded_until``, in ns."""

    def close(self) -> None:
        """Finish this feature's work after the history was closed, also if the run has failed."""

    # The check.

    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        """Return the list of checkers for a history, with this feature's additions and removals."""
        return checkers

    def amend(self, results: Results, case: CheckCase) -> Results:
        """Return the results of a check with this feature's changes. The verdicts are merged afterwards."""
        return results


class Features:
    """The features of one run: those of ``catalogue`` that apply to it, in that order. See ``in_order``."""

    def __init__(self, spec: RunSpec, catalogue: Sequence[type[Feature]]) -> None:
        self.spec = spec
        self.catalogue = catalogue
        self.each = [feature(self) for feature in catalogue if feature.applies(spec)]

    @staticmethod
    def named(spec: RunSpec, names: Sequence[str]) -> Features:
        """Make the features again in another process, from what ``names_of`` has returned."""
        return Features(spec, [pkgutil.resolve_name(name) for name in names])

    def all[S](self, service: type[S]) -> list[S]:
        """Return the features of this type, which is a service or a feature. No constructor may ask."""
        return [feature for feature in self.each if isinstance(feature, service)]

    def find[S](self, service: type[S]) -> S | None:
        """Return the first feature of this type; None if the run has none."""
        return next(iter(self.all(service)), None)

    def get[S](self, service: type[S]) -> S:
        """Return the one feature of this type, which the run must have."""
        [feature] = self.all(service)
        return feature

    def refuse(self, workload: Workload) -> None:
        """Raise the UsageError of the first feature whose options do not fit."""
        for feature in self.each:
            feature.refuse(workload)

    def join(self, run: Run) -> list[Feature]:
        """Give the run to each feature, and return those that take part in it."""
        for feature in self.each:
            feature.run = run
        return [feature for feature in self.each if feature.join()]

    def having(self, hook: Callable[..., Any]) -> list[Feature]:
        """Return the features of the run that override ``hook``, a method of ``Feature``."""
        return [feature for feature in self.each if getattr(type(feature), hook.__name__) is not hook]


def names_of(classes: Sequence[type[Feature]]) -> list[str]:
    """Return the names by which another process can import these classes."""
    return [f"{feature.__module__}:{feature.__qualname__}" for feature in classes]


def wrapped_store(features: Sequence[Feature], store: Store, context: Callable[[int], Any] = lambda _: None) -> Store:
    """Let each feature wrap a store. ``context`` takes a feature's position, and returns its ``client_context``."""
    for position, feature in enumerate(features):
        store = feature.wrap_store(store, lambda position=position: context(position))
    return store
