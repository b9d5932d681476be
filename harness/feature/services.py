"""What the plan, the check or a feature may ask of a feature that it must not import.

The provider derives from the class of its service, and keeps the state. A reader asks ``Features`` for that class, and
lists it in ``after`` if the provider's hooks must run first.
"""

from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence

from quorumquake.harness.core.op import Op
from quorumquake.harness.feature.base import Features, Run
lazy from quorumquake.harness.records.live import Snapshot
lazy from quorumquake.harness.records.series import Sample
lazy from quorumquake.nemesis.schedule_builder import ElectionTimes


class TunesElections:
    """The feature that knows how long elections take. Without one, no fault must last until a leader is replaced."""

    election_times: ElectionTimes
    has_quick_elections: bool


class RaisesSafePoint:
    """The feature that can collect garbage during the run."""

    collects_garbage: bool


class NeedsSettling:
    """A feature that may require the probes after the final reads. Other runs on new servers only try them."""

    needs_settling = True


class TriesModes:
    """A feature that chooses ways to commit and to read, which the run tries but does not require."""

    optional_modes: tuple[str, ...]
    counts_modes = True  # the results count the modes, even if none is required


class TimesLoad:
    """The feature that times the payments. No other one may burden the servers, or plan a fault."""


class KeepsColdKeys:
    """The feature that writes keys beside those of the workload. It knows them once its ``during_run`` has begun."""

    cold_keys: Mapping[int, bytes] = frozendict()  # by number
    lone_key: bytes | None = None  # its region must get no other writes


class UpgradesServers(ABC):
    """The feature that carries out the steps of an upgrade, which a drill orders."""

    @abstractmethod
    def next_step(self, step_id: int) -> Op:
        """Return the operation of the nemesis that upgrades the next server."""


class ChoosesWatchedKeys(ABC):
    """A feature that needs the regions of other keys than those that the workload lists."""

    @abstractmethod
    def watched_keys(self) -> Sequence[bytes]:
        """Return the sorted keys for the watch; empty for those of the workload."""


class FollowsSamples(ABC):
    """A feature that receives the series of the servers while the watch records them."""

    @abstractmethod
    def on_sample(self, sample: Sample) -> None:
        """Receive one sample."""


class AmendsSnapshots(ABC):
    """A feature with a part in the live page."""

    @abstractmethod
    def amend_snapshot(self, snapshot: Snapshot) -> Snapshot:
        """Return the snapshot with this feature's changes."""


def watched_keys(run: Run) -> Sequence[bytes]:
    """Return the sorted keys whose regions the watch follows."""
    chooser = run.features.find(ChoosesWatchedKeys)
    return (chooser and chooser.watched_keys()) or sorted(set(run.workload.keys()))


def collects_garbage(features: Features) -> bool:
    """Return whether a feature collects garbage during the run."""
    return any(feature.collects_garbage for feature in features.all(RaisesSafePoint))


def needs_settling(features: Features) -> bool:
    """Return whether a feature requires the probes after the final reads."""
    return any(feature.needs_settling for feature in features.all(NeedsSettling))


def optional_modes(features: Features) -> tuple[str, ...]:
    """Return the ways to commit and to read that the run tries, but does not require."""
    return tuple(mode for feature in features.all(TriesModes) for mode in feature.optional_modes)


def counts_modes(features: Features) -> bool:
    """Return whether the results count the ways to commit and to read, even if none is required."""
    return any(feature.counts_modes for feature in features.all(TriesModes))
