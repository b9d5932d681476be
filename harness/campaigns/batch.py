"""Carries out a list of named trials, several at a time, and says what they test."""

from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import Executor

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.facilities import notes_of
from quorumquake.harness.campaigns.loop import Counted, Source, carry_out
from quorumquake.harness.campaigns.processes import is_stopping
from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME, RunTrial, Trial, failed_outcome
from quorumquake.harness.campaigns.workers import MANY, ProcessKilled, SlotWorker, Worker
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import listed
from quorumquake.harness.run.stored import features_of
from quorumquake.harness.system.slot import Slot
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.terminal.console import say, say_notes
from quorumquake.reports.words.run_facts import planted_bug, planted_words
from quorumquake.reports.words.verdicts import tested_cluster

OnEnd = Callable[[str, RunOutcome], None]


class _NamedTrials(Source[RunOutcome]):
    """A queue of trials. If the process of a trial fails, that trial gets a failed outcome, and the others go on."""

    def __init__(self, names: Iterable[str], trial_of: Callable[[str], Trial], on_end: OnEnd, attempts: int) -> None:
        self._waiting = deque(names)
        self._drawn: list[str] = []
        self._trial_of = trial_of
        self._on_end = on_end
        self._attempts = attempts

    def draw(self, worker: Worker) -> Trial | None:
        del worker
        if not self._waiting:
            return None
        self._drawn.append(self._waiting.popleft())
        return self._trial_of(self._drawn[-1])

    def record(self, place: int, outcome: RunOutcome, worker: Worker | None = None) -> Counted:
        del worker
        name = self._drawn[place]
        if outcome.code == ExitCode.ENVIRONMENT and self._drawn.count(name) < self._attempts:
            self._waiting.append(name)
        else:
            self._on_end(name, outcome)
        return Counted.ENDED

    def record_loss(self, place: int, error: Exception) -> None:
        is_killed = isinstance(error, ProcessKilled)
        self.record(place, failed_outcome(error, "The run did not end") if is_killed else failed_outcome(error))


def workers_of(executor: Executor, slots: Sequence[Slot], capacity: int) -> list[Worker]:
    """Return a worker for each slot; without slots, a single worker that runs ``capacity`` trials at a time."""
    machine = Worker(executor, capacity)
    return [SlotWorker(machine, slot) for slot in slots] or [machine]


def run_trials(
    trials: Mapping[str, Trial],
    executor: Executor,
    on_end: OnEnd,
    slots: Sequence[Slot] = (),
    *,
    attempts: int = 1,
    adapt: Callable[[Trial], Trial] = lambda trial: trial,
    has_stopped: Callable[[], bool] = lambda: False,
) -> dict[str, RunOutcome]:
    """Carry out trials, and return their outcomes in the same order.

    After an interruption, the trials that did not end have the exit code INTERRUPTED.

    Args:
        trials: the trials by name.
        executor: decides how many simulated trials run at a time.
        on_end: called with the name and the outcome of each trial when it ends.
        slots: the slots of ``--jobs``, if any. Each slot runs one trial at a time.
        attempts: how often a trial may run if its environment fails.
        adapt: changes a trial just before it begins.
        has_stopped: returns whether no further trial may begin. The remaining trials then get no outcome.
    """
    outcomes: dict[str, RunOutcome] = {}

    def record(name: str, outcome: RunOutcome) -> None:
        outcomes[name] = outcome
        on_end(name, outcome)

    source = _NamedTrials(trials, lambda name: adapt(trials[name]), record, attempts)
    workers = workers_of(executor, slots, MANY if are_simulated(trials.values()) else 1)
    carry_out(source, workers, must_stop=lambda: is_stopping() or has_stopped())
    for name in trials:
        if name not in outcomes and not has_stopped():
            record(name, INTERRUPTED_OUTCOME)
    return {name: outcomes[name] for name in trials if name in outcomes}


def are_simulated(trials: Iterable[Trial]) -> bool:
    """Return whether all trials are runs on the simulated cluster."""
    return all(isinstance(trial, RunTrial) and trial.spec.simulated for trial in trials)


def announce_notes(clusters: Iterable[Cluster], specs: Iterable[RunSpec] = ()) -> None:
    """Print what the user must know about these clusters and the features of these runs. Each note appears once."""
    say_notes(notes_of(clusters))
    features = (feature for spec in specs for feature in features_of(spec).each)
    for note in dict.fromkeys(note for feature in features for note in feature.notes()):
        say(note)


def tested_words(specs: Sequence[RunSpec]) -> str:
    """Name the workloads of runs on one cluster, that cluster and its images: ``bank on a simulated cluster``.

    The name that the user gave the runs follows the workloads.
    """
    workloads = listed(list(dict.fromkeys(spec.workload for spec in specs)))
    name = specs[0].name and f' ("{specs[0].name}")'
    return " on ".join(filter(None, (workloads + name, cluster_words(specs))))


def cluster_words(specs: Sequence[RunSpec]) -> str:
    """Name the cluster of these runs, its images if the harness starts it, and a planted bug; empty if unknown."""
    words = tested_cluster(specs[0].cluster).removeprefix(" on ")
    if docker := specs[0].docker:
        tags = listed(list(dict.fromkeys(tag for spec in specs for tag in spec.releases)))
        words += f" ({docker.kv_image} and {docker.pd_image} at {tags})"
    return words and words + planted_words(planted_bug(spec.bug, spec.workload_options) for spec in specs)
