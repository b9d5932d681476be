"""The hooks that few features need. A feature derives from the class of such a hook, and its caller asks by type."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import Clock
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records.results import Results
lazy from quorumquake.cluster.facilities import StoreRecipe
lazy from quorumquake.harness.history.epoch_recorder import EpochRecorder
lazy from quorumquake.harness.history.history import History

type Observer = Callable[[Op], None]


class AddsWorkloads(ABC):
    """A feature that needs further workloads to show its effect."""

    @staticmethod
    @abstractmethod
    def added_workloads(given: Mapping[str, Any]) -> tuple[str, ...]:
        """Return the workloads that ``gate`` and ``guarantees`` also run with these options."""


class PreparesCluster(ABC):
    """A feature that acts on a real cluster when it serves, and before the clients connect."""

    @abstractmethod
    async def before_set_up(self, split_keys: Sequence[bytes]) -> None:
        """Prepare the cluster. The workload's regions begin at these keys."""


class OpensStores(ABC):
    """The feature that decides how the clients reach the data, and so under which keys the stores have it."""

    @abstractmethod
    async def prepare_stores(self, split_keys: Sequence[bytes]) -> StoreRecipe:
        """Prepare a cluster that has started without splits, split its regions, and return how clients connect."""


class OpensRecorder(ABC):
    """The feature that replaces the usual recorder of a run with a folder."""

    @abstractmethod
    def open_recorder(
        self, observe: Observer, epoch_observer: Callable[[int], Observer], rewrite_spec: Callable[[], None]
    ) -> EpochRecorder:
        """Return the recorder.

        Args:
            observe: must receive each recorded entry once.
            epoch_observer: takes the number of an epoch, and returns the observer of that epoch's history.
            rewrite_spec: must be called when the format of the run folder changes.
        """


class ObservesEpochs(ABC):
    """A feature that follows the history of each epoch on its own. A short run has only epoch 0."""

    @abstractmethod
    def epoch_observer(self, epoch: int) -> Observer | None:
        """Return a function that receives the entries of one epoch's history."""


class FollowsAnomalies(ABC):
    """A feature that reacts to anomalies while the run goes on."""

    @abstractmethod
    def on_anomaly(self, anomaly: Anomaly) -> None:
        """Receive an anomaly that a feature has passed to ``Run.share_anomaly``."""


class LimitsSafePoint(ABC):
    """A feature that must know of garbage collection, or hold it back."""

    @abstractmethod
    def limit_safe_point(self, ts: int) -> int:
        """Return the safe point that another feature is about to set, or a lower one to keep old versions."""


class TakesSignals(ABC):
    """A feature that ends the run in its own way when the user asks."""

    @abstractmethod
    def take_signal(self) -> bool:
        """Return True to keep a Ctrl-C or SIGTERM from interrupting the run. The signal's handler calls this."""


class ProvesStalls(ABC):
    """The feature that probes the regions, and so can judge a cluster that does not serve."""

    @abstractmethod
    async def judge_start(self, clock: Clock, record: Callable[[Op], Op]) -> None:
        """Record operations on a cluster whose regions did not get ready. No phase follows; ``join`` is ignored."""

    @abstractmethod
    def proof_in_work(self) -> str:
        """Return a clause on the suspicion that this feature is proving, if any. A search then lets the run go on."""


class KnowsPanics(ABC):
    """A feature whose requests can make the stores of some releases panic."""

    @abstractmethod
    def panic_notes(self, versions: Sequence[str]) -> list[str]:
        """Return a sentence for each such known bug of these versions of TiKV."""


class SavesEvidence(ABC):
    """A feature that asks a real TiKV for evidence once the verdict is known."""

    @abstractmethod
    async def after_check(self, results: Results, history: History) -> None:
        """Save the evidence. The servers still run, but the clients do not."""
