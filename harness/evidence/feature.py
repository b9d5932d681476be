"""Saves the MVCC records of the keys of anomalies: after the check, and in a deep run also at the first anomaly."""

import asyncio
import contextlib
import dataclasses
from collections.abc import Callable, Mapping, Sequence
from typing import Final

import msgspec
from msgspec.structs import replace

from quorumquake.cluster.api import COLLECT_GARBAGE
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.check.background import BackgroundChecks, EpochJob, EpochOutcome
from quorumquake.harness.check.one_history import Check, acceptable_names
from quorumquake.harness.check.parts import load_common
from quorumquake.harness.config.capabilities.deep import DeepOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import describe
from quorumquake.harness.core.text import instant
from quorumquake.harness.core.time import Clock
from quorumquake.harness.core.verdict import Anomaly, Incident
from quorumquake.harness.evidence.keys import AnomalyCase, KeyFinder, entries_of, merge_keys
from quorumquake.harness.feature import BackgroundTask, Feature, Features, Stage
from quorumquake.harness.feature.rare_hooks import (
    FollowsAnomalies,
    LimitsSafePoint,
    Observer,
    ObservesEpochs,
    SavesEvidence,
)
from quorumquake.harness.feature.services import KeepsColdKeys, collects_garbage
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.mvcc_records import Capture, KeyRecords, Occasion
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder, write_whole
from quorumquake.harness.records.results import Results
from quorumquake.workloads.parts.registry import traits_of
lazy from quorumquake.cluster.tikv.access import Access
lazy from quorumquake.cluster.tikv.clients.client_go import build, mvcc
lazy from quorumquake.cluster.tikv.table_rows import stored

MOST_KEYS: Final = 64
MOST_ANOMALIES: Final = 40
MOST_EPOCHS: Final = 3  # the most epochs whose histories are loaded again
LEAST_PAUSE_S: Final = 3.0
PAUSE_FACTOR: Final = 20  # times the CPU time of the last check, so that the checks take 5 % of a core
_POLL_S: Final = 0.2


class MvccEvidence(Feature, SavesEvidence, ObservesEpochs, FollowsAnomalies, LimitsSafePoint):
    """Writes ``records.json``. If the run collects garbage, it holds the safe point from the first anomaly on."""

    stage = Stage.STORED_DATA

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return spec.uses_library

    def join(self) -> bool:
        if self.run.folder is None:
            return False
        self._folder = self.run.folder
        self._early = EarlyCheck(self._folder, self.run.features)
        self._checks_early = collects_garbage(self.features) and not self.spec.fail_fast
        self._safe_point = 0
        self._now: Callable[[], int] = int
        self._captures: list[Capture] = []
        return True

    def epoch_observer(self, epoch: int) -> Observer | None:
        return (lambda _: self._early.grown.add(epoch)) if self._checks_early else None

    def on_anomaly(self, anomaly: Anomaly) -> None:
        may_be_accepted = anomaly.name in acceptable_names(self.spec)
        if not may_be_accepted and len(self._early.found) < MOST_ANOMALIES:
            self._early.found.append(anomaly)

    def limit_safe_point(self, ts: int) -> int:
        if not self._early.found:
            self._safe_point = ts
        return min(ts, self._safe_point)

    def background_task(self, clock: Clock, origin_ns: int) -> BackgroundTask | None:
        self._now = clock.now
        return self._capture_first_anomaly() if self._checks_early else None

    async def _capture_first_anomaly(self) -> None:
        try:
            await self._early.wait_for_anomaly()
            anomalies = list(self._early.found)
            notice = f"{anomalies[0].name} was detected at {instant(self._now())}"
            if COLLECT_GARBAGE not in traits_of(self.run.workload).needs:  # such a workload sets its own safe points
                notice += ", so the run stopped raising the safe point to keep the evidence"
            self.run.watcher.say(notice)
            self.run.warn(notice)
            await self._capture("first-anomaly", lambda: self._find_keys(anomalies))
        except Exception as error:  # noqa: BLE001 (evidence never changes a verdict)
            self.run.warn(f"no MVCC records were saved during the run: {describe(error)[0]}")

    async def after_check(self, results: Results, history: History) -> None:
        if anomalies := results.anomalies():
            self.run.watcher.step("saving the MVCC records of the anomalies")
            await self._capture("after-check", lambda: self._find_keys(anomalies, results.incidents, history))

    async def _capture(self, occasion: Occasion, find_keys: Callable[[], list[KeyRecords]]) -> None:
        """Add a capture to the file: the records of the keys, or why they are missing."""
        capture = Capture(occasion, self._now(), missing="the run ended before the stores had answered")
        try:
            earlier = [key for saved in self._captures for key in saved.keys]
            keys = merge_keys([*await asyncio.to_thread(find_keys), *earlier])
            capture = replace(capture, keys=keys[:MOST_KEYS], omitted_keys=len(keys[MOST_KEYS:]))
            capture = await self._with_records(capture)
        except Exception as error:  # noqa: BLE001 (evidence never changes a verdict)
            capture = replace(capture, missing=describe(error)[0])
        finally:  # also after a cancellation
            self._captures.append(capture)
            write_whole(self._folder.records, msgspec.json.encode(self._captures))

    def _find_keys(
        self, anomalies: Sequence[Anomaly], incidents: Sequence[Incident] = (), loaded: History | None = None
    ) -> list[KeyRecords]:
        """Return the keys of the anomalies, beginning with the first proof of each incident."""
        folder = self._folder
        if not folder.is_long:
            anomalies = [replace(anomaly, epoch=msgspec.UNSET) for anomaly in anomalies]
        incident_keys = {at: incident.keys for incident in reversed(incidents) for at in incident.proof}
        first_proofs = [incident.proof[0] for incident in incidents if incident.proof]
        order = list(dict.fromkeys([*first_proofs, *range(len(anomalies))]))[:MOST_ANOMALIES]
        cases: dict[int, AnomalyCase] = {}
        for epoch in list(dict.fromkeys(anomalies[at].epoch for at in order))[:MOST_EPOCHS]:
            history = loaded if loaded is not None and not folder.is_long else self._load(epoch)
            for at in order:
                if anomalies[at].epoch == epoch:
                    cases[at] = AnomalyCase(
                        anomalies[at], entries_of(anomalies[at], history), incident_keys.get(at, ())
                    )
        finder = KeyFinder(self.run.workload, RequestTrace(folder), self._cold_keys())
        return finder.keys_of(cases[at] for at in order if at in cases)

    def _cold_keys(self) -> Mapping[int, bytes]:
        keeper = self.features.find(KeepsColdKeys)
        return keeper.cold_keys if keeper else {}

    def _load(self, epoch: int | msgspec.UnsetType) -> History | None:
        if epoch is msgspec.UNSET and self._folder.is_long:
            return load_common(self._folder)
        return Check(self.run.features).load(EpochFolder(self._folder, epoch if isinstance(epoch, int) else 0))

    async def _with_records(self, capture: Capture) -> Capture:
        """Return the capture with what the stores hold of its keys. Raises EnvironmentFailure."""
        if self.spec.uses_raw:
            return replace(capture, missing="raw keys have no MVCC records")
        if not capture.keys:
            return replace(capture, missing="no anomaly points to a key")
        if not build.is_built():
            return replace(capture, missing="only client-go can read them, and no run has built it yet")
        facilities = facilities_of(self.run.cluster)
        access = dataclasses.replace(Access.of(self.spec), names=facilities.names)
        pads = bool(DeepOptions.read(self.spec).padded_to) and not self.spec.through_tidb  # a row has a header
        cold = self._cold_keys().values()
        wanted = [
            mvcc.WantedKey(stored(asked.key), asked.around, pads and asked.key not in cold) for asked in capture.keys
        ]
        found = await mvcc.read_records(self.run.cluster.pd_addresses, access, mvcc.RecordsQuery(wanted))
        keys = []
        for asked, read in zip(capture.keys, found.keys, strict=True):
            replicas = [replace(replica, node=facilities.name_at(replica.node)) for replica in read.replicas]
            replicas.sort(key=lambda replica: replica.node)
            keys.append(
                replace(asked, encoded=read.encoded, region=read.region, replicas=replicas, missing=read.missing)
            )
        return replace(capture, keys=keys, safe_point=found.safe_point, missing="")


class EarlyCheck:
    """Runs the checkers of the workload again and again in a child process, so that no operation waits for them.

    Attributes:
        grown: the epochs with entries that no check has seen; the caller adds to it.
        found: the first anomalies; the caller may add some that were detected in another way.
    """

    def __init__(self, folder: RunFolder, features: Features) -> None:
        self._checks = BackgroundChecks(folder, features)
        self._due_s = 0.0
        self._epoch = 0
        self.grown: set[int] = set()
        self.found: list[Anomaly] = []

    async def wait_for_anomaly(self) -> None:
        """Check until ``found`` has an anomaly. A check that fails is skipped: the one after the run decides."""
        self._pause(0)
        with contextlib.closing(self._checks):
            while not self.found:
                await asyncio.sleep(_POLL_S)
                if self.grown and not self._checks and asyncio.get_running_loop().time() >= self._due_s:
                    self._epoch = min(self.grown)
                    self.grown.remove(self._epoch)
                    self._checks.submit(EpochJob(self._epoch, is_sealed=False), self._on_outcome)
                self._checks.poll()

    def _on_outcome(self, outcome: EpochOutcome) -> None:
        self.found += [msgspec.structs.replace(anomaly, epoch=self._epoch) for anomaly in outcome.anomalies]
        self._pause(LEAST_PAUSE_S if outcome.error else outcome.took_s)  # after an error, a new process must start

    def _pause(self, cpu_s: float) -> None:
        self._due_s = asyncio.get_running_loop().time() + max(LEAST_PAUSE_S, PAUSE_FACTOR * cpu_s)
