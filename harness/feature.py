"""The interface through which a feature plugs into a run. ``harness.features.catalogue`` lists the features.

A feature overrides the hooks that it needs, and ``Features`` calls each hook of all features in the order of the list.
The plan, the run, each client process and each check make their own objects. So the hooks of a check learn about the
run only from its history and its folder.
"""

from __future__ import annotations

import contextlib
import pkgutil
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, ClassVar, Literal

from quorumquake.cluster.api import Cluster, Store
from quorumquake.cluster.api.store import CollectsGarbage
from quorumquake.harness.config.epoch_sizes import why_no_epochs
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import CheckContext, Checker, Generator, Section, Watcher, Workload
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import Clock
from quorumquake.harness.core.verdict import Anomaly, Results, Verdict
from quorumquake.harness.history.run_folder import RunFolder

if TYPE_CHECKING:  # a client process needs none of these
    from quorumquake.harness.history.epoch_recorder import EpochRecorder
    from quorumquake.harness.history.history import History
    from quorumquake.harness.history.server_exits import ServerExit
    from quorumquake.nemesis.client import NemesisClient
    from quorumquake.nemesis.schedule import Schedule
    from quorumquake.nemesis.schedule_builder import Elections
    from quorumquake.nemesis.situation import Topology

Observer = Callable[[Op], None]
# The operations that the workload draws; the main phase with its faults; the phases after the healing; all phases.
Phase = Literal["load", "main", "final", "all"]


@dataclass
class Settings:
    """What a feature may change for code that must not know it."""

    one_history: str  # why the run has no epochs however long it is; empty if it may have some
    elections: Elections | None = None  # how long a fault must last to depose a leader; None: it need not
    has_quick_elections: bool = False
    collects_garbage: bool = False
    optional_modes: tuple[str, ...] = ()  # ways to commit and to read that the run tries, but does not require
    counts_modes: bool = False  # even if it requires none
    explained: frozenset[str] = frozenset()  # checkers explain more than the first anomalies of these names


@dataclass
class Run:
    """A run in progress, as its features see it. Without a folder it writes nothing."""

    features: Features
    cluster: Cluster
    workload: Workload
    schedule: Schedule
    folder: RunFolder | None
    watcher: Watcher
    write_spec: Callable[[], None]  # again, if the format of the folder has changed
    workers: CollectsGarbage | None  # the client processes; None if the clients run in this process
    # In ``join``, a feature may add to these.
    nemesis_ops: dict[str, Callable[[Op], Awaitable[Op]]] = field(default_factory=dict)  # each gets a thread
    followers: list[Callable[[int], Observer]] = field(default_factory=list)  # make the observer of an epoch
    on_anomaly: list[Callable[[Anomaly], None]] = field(default_factory=list)  # of those that features notice
    closing: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)  # after the history is closed
    open_recorder: Callable[[Observer, Callable[[int], Observer]], EpochRecorder] | None = None
    # The run sets these before its first operation.
    nemesis: NemesisClient | None = None
    work: Generator = field(init=False)  # the load at the rate of the run, without a time limit
    clock: Clock = field(init=False)  # that of the history
    origin_ns: int = 0  # the wall clock at its time 0; 0 on a simulated cluster
    recorded_until: int = 0  # the history is complete until this time
    # A feature may set these at any time.
    tasks: list[Callable[[], Coroutine[Any, Any, None]]] = field(default_factory=list)  # see ``Feature.beside``
    warnings: list[str] = field(default_factory=list)  # for the results
    has_seen_enough: bool = False  # the run ends now, and that is no failure
    alarm: str = ""  # why the run must end now, as a failure
    failure: str = ""  # why the run has failed, although its phases go on


@dataclass
class Case:
    """A history under check: that of a run, one of its epochs, or what its epochs have in common."""

    history: History
    workload: Workload
    context: CheckContext
    folder: RunFolder | None
    run_checker: Callable[[Checker], Verdict]  # apart from the others, and with all faults of the case
    has_load: bool = True  # the history has the operations of the workload; false for the common one
    is_whole: bool = True  # the case speaks for the whole run; false for an epoch
    of_epochs: Sequence[Verdict] = ()  # the verdicts of all epochs, added up
    exits: Sequence[ServerExit] | None = None  # what the caller of ``judge`` gives instead of a folder


class Feature:
    """The base of features. Each hook does nothing.

    Attributes:
        amends_early: whether ``amend`` also gets the intermediate results, which count if a check is stopped.
        run: set before ``join``.
    """

    amends_early: ClassVar[bool] = False
    run: Run

    def __init__(self, spec: RunSpec, settings: Settings) -> None:
        self.spec, self.settings = spec, settings

    # The plan.

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        """Return whether a run with these options has the feature."""
        return True

    @staticmethod
    def defaults(workload: str, given: Mapping[str, Any]) -> dict[str, Any]:
        """Return the options that a run has unless the user gives others. It is asked for every run."""
        return {}

    def refuse(self, workload: Workload) -> None:
        """Raise a UsageError if the options do not fit. This must ask no server."""

    def wrap_schedule(self, schedule: Schedule, topology: Topology) -> Schedule:
        """Return what the nemesis does."""
        return schedule

    # The run.

    def join(self) -> bool:
        """Prepare for ``run``, before its cluster starts. After False, only ``wrap_store`` is called in it."""
        return True

    def wrap_store(self, store: Store, handed: Callable[[], Any]) -> Store:
        """Return the store of a client or of the set-up. On a real cluster, an object in a client process does this.

        ``handed`` returns what ``hand_over`` has returned for the current operation; None during the set-up.
        """
        return store

    def hand_over(self, process: int) -> Any:
        """Return a JSON value for the store of a process that begins an operation."""

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        """Return the operations of a phase. A later feature wraps what the earlier ones have returned."""
        return generator

    def beside(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Return a context that begins when the cluster serves, and ends after the last operation.

        What it adds to ``run.tasks`` starts at time 0 of the history, and is cancelled before the context ends.
        """
        return contextlib.nullcontext()

    def observe(self, op: Op) -> None:
        """Receive each entry after it was recorded."""

    def tick(self) -> None:
        """Called about ten times a second of the cluster's time."""

    # The check and the report.

    def checkers(self, checkers: list[Checker], case: Case) -> list[Checker]:
        """Return the checkers of a case."""
        return checkers

    def amend(self, results: Results, case: Case) -> Results:
        """Return the results of a case. Their verdicts are merged afterwards."""
        return results

    @staticmethod
    def sections(results: Results, folder: RunFolder) -> list[Section]:
        """Return parts of the report. It is asked for every run, since the spec may be missing."""
        return []


class Features:
    """The features of one run, made of those in ``catalogue`` that apply to it."""

    def __init__(self, spec: RunSpec, catalogue: Sequence[type[Feature]]) -> None:
        self.spec, self.catalogue = spec, catalogue
        self.settings = Settings(why_no_epochs(spec))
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
        """Return those that override a method of ``Feature``."""
        return [each for each in self.each if getattr(type(each), hook.__name__) is not hook]


def names_of(classes: Sequence[type[Feature]]) -> list[str]:
    """Return the names by which another process can import these classes."""
    return [f"{each.__module__}:{each.__qualname__}" for each in classes]


def sections_of(classes: Sequence[type[Feature]]) -> Callable[[Results, RunFolder], list[Section]]:
    """Return the function that gives what all these features add to a report."""
    return lambda results, folder: [section for each in classes for section in each.sections(results, folder)]


def wrapped_store(features: Sequence[Feature], store: Store, handed: Callable[[int], Any] = lambda _: None) -> Store:
    """Let the features wrap a store. ``handed`` takes the position of one, and returns what it has handed over."""
    for position, feature in enumerate(features):
        store = feature.wrap_store(store, lambda position=position: handed(position))
    return store
