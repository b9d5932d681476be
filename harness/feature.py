"""The interface through which a feature plugs into a run. ``harness.features.catalogue`` lists the features.

A feature overrides the hooks that it needs, and ``Features`` calls each hook of all features in the order of the list.
The plan, the run, each client process and each check make their own objects. So the hooks of a check learn about the
run only from its history and its folder.
"""

import contextlib
import enum
import pkgutil
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar, Literal, NamedTuple, Protocol

from quorumquake.cluster.api import Cluster, Store
from quorumquake.cluster.api.store import CollectsGarbage
from quorumquake.harness.config.epoch_sizes import why_no_epochs
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.errors import EarlyStop
from quorumquake.harness.core.interfaces import CheckContext, Checker, Generator, Watcher, Workload
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.record import Record, Writer
from quorumquake.harness.core.time import Clock
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results

if TYPE_CHECKING:  # a client process needs none of these
    from quorumquake.cluster.api.drill import Watch
    from quorumquake.harness.history.epoch_recorder import EpochRecorder
    from quorumquake.harness.history.history import History
    from quorumquake.harness.history.server_exits import ServerExit
    from quorumquake.harness.records.live import Snapshot
    from quorumquake.harness.records.series import Sample
    from quorumquake.nemesis.client import NemesisClient
    from quorumquake.nemesis.schedule import Schedule
    from quorumquake.nemesis.schedule_builder import ElectionTimes
    from quorumquake.nemesis.situation import Topology

Observer = Callable[[Op], None]
NemesisOps = Mapping[str, Callable[[Op], Awaitable[Op]]]
BackgroundTask = Coroutine[Any, Any, None]

Phase = Literal[
    "load",  # the operations that the workload draws
    "paced load",  # the load at the rate of the run, without a time limit
    "main",  # the main phase with its faults
    "final",  # the phases after the healing
    "all",  # all phases together
]


@dataclass
class Settings:
    """Values that features set, so that the planner and the checkers need not know which features a run has."""

    why_no_epochs: str  # why the run has no epochs however long it is; empty if it may have some
    rate: LoadRate = field(default_factory=lambda: LoadRate(None))  # the paced load follows its changes
    checked_until_ns: int | None = None  # a streaming checker has judged the history so far; None if none runs
    elections: ElectionTimes | None = None  # how long a fault must last to depose a leader; None: it need not
    has_quick_elections: bool = False
    collects_garbage: bool = False
    settles: bool = False  # the run needs the probes after the final reads; others on new servers only try them
    traces_requests: bool = False
    optional_modes: tuple[str, ...] = ()  # ways to commit and to read that the run tries, but does not require
    counts_modes: bool = False  # the results count the ways to commit and to read, even if none is required
    explained: frozenset[str] = frozenset()  # checkers explain more than the first anomalies of these names
    cold_keys: Mapping[int, bytes] = field(default_factory=dict)  # of a deep run, by number; set when it begins
    lone_key: bytes | None = None  # its region must get no other writes; set when the run begins
    is_timed: bool = False  # a drill times the payments: no feature may burden the servers, or plan a fault
    live_parts: list[Callable[[Snapshot], Snapshot]] = field(default_factory=list)  # each amends the live snapshots
    accepts_anomalies: bool = False  # the final check may accept an anomaly that the user has listed
    has_ordered_faults: bool = False  # the user orders faults during the run, so the check requires no nemesis
    watch: Watch | None = None  # see ``Run.watch``
    live_watch: Watch | None = None  # always fresh, with ``live``; only read it. No step or drill notices its polls
    sample_listeners: list[Callable[[Sample], None]] = field(default_factory=list)  # each gets the servers' series
    exits: Sequence[ServerExit] = ()  # the servers that have ended by themselves so far
    watched_keys: Sequence[bytes] = ()  # sorted; they replace the workload's keys for the watch. Set in ``join``
    is_recovering: Callable[[], bool] = bool  # whether the costs of a lab still need its load. Set in ``join``
    next_upgrade_step: Callable[[int], Op] | None = None  # for a drill; it takes an id. Set when the run begins


class AddedFaults(NamedTuple):
    """What a feature adds to a run whose options name no faults, or the set ``deep``."""

    nemeses: tuple[str, ...] = ()  # besides those of ``all``; the run gets the ones that its cluster supports
    workload_options: Mapping[str, Any] = {}  # that suit these faults; they apply only if the user sets none of them
    workload_defaults: Mapping[str, Any] = {}  # each of these applies unless the user sets it
    tick_ms: int | None = None  # Raft's tick on new stores, unless the user sets it


class ServerNeeds(NamedTuple):
    """What a feature needs of the servers that a run creates in Docker.

    Attributes:
        settings: by the reason, a function from the chosen settings of a store to those that replace them.
        setups: the parts that the cluster gets besides its servers.
        nemeses: those whose faults the feature injects itself. The cluster is set up as for a run that has them.
    """

    settings: Mapping[str, Callable[[Mapping[str, Any]], dict[str, Any]]] = {}
    setups: tuple[Setup, ...] = ()
    nemeses: tuple[str, ...] = ()


class StopMode(enum.Enum):
    """How a run ends when a feature calls ``Run.stop``."""

    ENOUGH = enum.auto()  # at once, because the run has shown enough; the reason becomes its first warning
    WIND_DOWN = enum.auto()  # the main phase ends, the healing and the final reads follow, and then the run fails
    ABORT = enum.auto()  # at once, and the run fails


class Workers(CollectsGarbage, Protocol):
    """The client processes of a run."""

    async def restart(self, addresses: tuple[str, ...]) -> None:
        """Kill them. Their open operations get no answer, and their successors connect to these members of PD."""
        ...

    async def call(self, what: str) -> None:
        """Let one of them call this method of the workload with a store. Raises EnvironmentFailure."""
        ...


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
        return self.features.settings.watch

    def warn(self, warning: str, *, first: bool = False) -> None:
        """Add a warning to the results of the run; with ``first``, before the earlier warnings."""
        warnings = self._state.warnings
        warnings.insert(0 if first else len(warnings), warning)

    def share_anomaly(self, anomaly: Anomaly) -> None:
        """Pass an anomaly that was detected during the run to ``on_anomaly`` of all features."""
        for feature in self._state.joined:
            feature.on_anomaly(anomaly)

    def limit_safe_point(self, ts: int) -> int:
        """Return how far all features let garbage collection go, up to ``ts``. Call it before each collection."""
        for feature in self._state.joined:
            ts = feature.limit_safe_point(ts)
        return ts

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


@dataclass
class CheckCase:
    """The input of one check: the history of a short run, of one epoch, or the common history of a long run."""

    history: History
    workload: Workload
    context: CheckContext
    folder: RunFolder | None
    run_checker: Callable[[Checker], Verdict]  # apart from the others, and with all faults of the case
    has_load: bool = True  # the history has the operations of the workload; false for the common one
    is_whole: bool = True  # the case speaks for the whole run; false for an epoch
    of_epochs: Sequence[Verdict] = ()  # the verdicts of all epochs, added up
    exits: Sequence[ServerExit] | None = None  # what the caller of ``judge`` gives instead of a folder
    in_progress: bool = False  # the run checks itself, to decide how it goes on


class Feature:
    """The base of features. By default, each hook does nothing.

    Attributes:
        amends_early: whether ``amend`` also gets the intermediate results, which count if a check is stopped.
        run: set before ``join``.
    """

    amends_early: ClassVar[bool] = False
    run: Run

    def __init__(self, spec: RunSpec, settings: Settings) -> None:
        self.spec = spec
        self.settings = settings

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
    def added_workloads(given: Mapping[str, Any]) -> tuple[str, ...]:
        """Return the workloads that ``gate`` and ``guarantees`` also run with these options."""
        return ()

    @staticmethod
    def server_needs(options: RunOptions) -> ServerNeeds:
        """Return what a run with these options needs for this feature. This hook runs even if ``applies`` is false."""
        return ServerNeeds()

    def refuse(self, workload: Workload) -> None:
        """Raise a UsageError if the options or the workload do not work with this feature. Must contact no server."""

    def notes(self) -> list[str]:
        """Return sentences that the user must read before the run starts; ``--dry-run`` prints them too."""
        return []

    def meet_cluster(self, cluster: Cluster) -> None:
        """Receive the cluster, which has not started. This hook runs between ``refuse`` and ``wrap_schedule``."""

    def wrap_schedule(self, schedule: Schedule, topology: Topology) -> Schedule:
        """Return the schedule of faults, with the changes of this feature."""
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

    def open_recorder(
        self, observe: Observer, epoch_observer: Callable[[int], Observer], rewrite_spec: Callable[[], None]
    ) -> EpochRecorder | None:
        """Return a recorder that replaces the usual one, or None.

        Args:
            observe: must receive each recorded entry once.
            epoch_observer: takes the number of an epoch, and returns the observer of that epoch's history.
            rewrite_spec: must be called when the format of the run folder changes.
        """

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

    async def before_set_up(self, split_keys: Sequence[bytes]) -> None:
        """Change a real cluster that serves, before the clients connect. The workload's regions begin at these keys."""

    async def judge_start(self, clock: Clock, record: Callable[[Op], Op]) -> None:
        """Record operations on a cluster whose regions did not get ready. No phase follows; ``join`` is ignored."""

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

    def epoch_observer(self, epoch: int) -> Observer | None:
        """Return a function that receives the entries of one epoch's history. A short run has only epoch 0."""

    def on_anomaly(self, anomaly: Anomaly) -> None:
        """Receive an anomaly that a feature has passed to ``Run.share_anomaly``."""

    def limit_safe_point(self, ts: int) -> int:
        """Return the safe point that another feature is about to set, or a lower one to keep old versions."""
        return ts

    def tick(self, recorded_until: int) -> None:
        """Do periodic work, about ten times a second. The history is complete up to ``recorded_until``, in ns."""

    def take_signal(self) -> bool:
        """Return True to keep a Ctrl-C or SIGTERM from interrupting the run. This hook runs in the signal's handler."""
        return False

    def proof_in_work(self) -> str:
        """Return a clause on the suspicion that this feature is proving, if any. A search then lets the run go on."""
        return ""

    def close(self) -> None:
        """Finish this feature's work after the history was closed, also if the run has failed."""

    async def after_check(self, results: Results, history: History) -> None:
        """Save evidence from a real TiKV once the verdict is known. The servers still run, but the clients do not."""

    # The check.

    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        """Return the list of checkers for a history, with this feature's additions and removals."""
        return checkers

    def amend(self, results: Results, case: CheckCase) -> Results:
        """Return the results of a check with this feature's changes. The verdicts are merged afterwards."""
        return results


class Features:
    """The features of one run, made of those in ``catalogue`` that apply to it."""

    def __init__(self, spec: RunSpec, catalogue: Sequence[type[Feature]]) -> None:
        self.spec = spec
        self.catalogue = catalogue
        self.settings = Settings(why_no_epochs(spec), LoadRate(spec.first_rate, spec.rates))
        self.each = [feature(spec, self.settings) for feature in catalogue if feature.applies(spec)]

    @staticmethod
    def named(spec: RunSpec, names: Sequence[str]) -> Features:
        """Make the features again in another process, from what ``names_of`` has returned."""
        return Features(spec, [pkgutil.resolve_name(name) for name in names])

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
        return [each for each in self.each if getattr(type(each), hook.__name__) is not hook]


def names_of(classes: Sequence[type[Feature]]) -> list[str]:
    """Return the names by which another process can import these classes."""
    return [f"{each.__module__}:{each.__qualname__}" for each in classes]


def wrapped_store(features: Sequence[Feature], store: Store, context: Callable[[int], Any] = lambda _: None) -> Store:
    """Let each feature wrap a store. ``context`` takes a feature's position, and returns its ``client_context``."""
    for position, feature in enumerate(features):
        store = feature.wrap_store(store, lambda position=position: context(position))
    return store
