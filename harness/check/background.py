"""Checks epochs in another process, one after the other, while the run goes on."""

import contextlib
import os
import socket
import time
from collections import deque
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.check.one_history import Check
from quorumquake.harness.check.parts import check_epoch
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.core.errors import EnvironmentFailure, describe
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.feature import Features, names_of
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.run_folder import REPORT, RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.system.children import Child, Frames, die_with_parent, frame
from quorumquake.reports.epochs.words import REPORTED
from quorumquake.reports.words.verdicts import first_finding
lazy from quorumquake.reports.run.html import write_epoch_report

SEARCH_S: Final = 120  # of CPU time for the searches in an epoch
RENEW_AFTER: Final = 1_000_000  # entries; a new process starts without the memory that the old one has kept
NICENESS: Final = 5  # the cluster under test may share the machine


class EpochJob(msgspec.Struct):
    """An epoch to check.

    Attributes:
        epoch: its number.
        is_sealed: its history is complete, so the outcome is saved and the history is compressed.
    """

    epoch: int
    is_sealed: bool = True


class EpochOutcome(msgspec.Struct):
    """The outcome of the background check of one epoch.

    Attributes:
        entries: the length of the history.
        finding: the first anomaly in a sentence; empty unless the verdict is invalid.
        anomalies: the anomalies that make the epoch invalid.
        error: why the job was not done.
        took_s: the CPU seconds of the job.
    """

    entries: int = 0
    finding: str = ""
    anomalies: list[Anomaly] = []
    error: str = ""
    took_s: float = 0.0


OnOutcome = Callable[[EpochOutcome], None]


class BackgroundChecks:
    """A queue of epochs that a child process checks. The child starts with the first job, and ends with the harness."""

    def __init__(self, folder: RunFolder, features: Features) -> None:
        self._arguments = str(folder.path), os.getpid(), *names_of(features.catalogue)
        self._jobs: deque[tuple[EpochJob, OnOutcome]] = deque()  # the process works on the first one
        self._child: Child | None = None
        self._entries = 0

    def __len__(self) -> int:
        """Return the number of jobs that are not done."""
        return len(self._jobs)

    def submit(self, job: EpochJob, on_outcome: OnOutcome) -> None:
        """Queue the check of an epoch. A later ``poll`` passes its outcome to ``on_outcome``."""
        self._jobs.append((job, on_outcome))
        if len(self._jobs) == 1:
            self._begin()

    def _begin(self) -> None:
        try:
            if self._child is None:  # in a session of its own, because Ctrl-C must not end it
                self._child = Child.spawn(serve, *self._arguments, start_new_session=True)
            self._child.connection.sendall(frame(msgspec.json.encode(self._jobs[0][0])))
        except OSError as error:
            self._end(EpochOutcome(error=f"its process did not start: {error.strerror}"))

    def poll(self, timeout_s: float = 0) -> None:
        """Wait up to ``timeout_s`` for the running background check; if it ends, call its callback with the outcome."""
        child = self._child
        if not self._jobs or child is None:
            return
        try:
            outcomes = [msgspec.json.decode(each, type=EpochOutcome) for each in child.receive(timeout_s)]
        except EOFError:
            outcomes = [EpochOutcome(error="its process was killed, perhaps because the memory was exhausted")]
        for outcome in outcomes:
            self._end(outcome)

    def _end(self, outcome: EpochOutcome) -> None:
        _, on_outcome = self._jobs.popleft()
        self._entries += outcome.entries
        if outcome.error or self._entries >= RENEW_AFTER:
            self.close()
        if self._jobs:
            self._begin()
        on_outcome(outcome)

    def close(self) -> None:
        """Kill the checking process, even in the middle of a job."""
        if self._child is not None:
            self._child.kill()
        self._child = None
        self._entries = 0


def serve(connection: socket.socket, path: str, harness_pid: int, *features: str) -> None:
    """In the child process, check each epoch that the harness requests over ``connection``, and send the outcome."""
    die_with_parent(harness_pid)
    os.nice(NICENESS)
    folder = RunFolder(Path(path))
    frames = Frames()
    while block := connection.recv(1 << 16):
        for message in frames.feed(block):
            began_s = time.process_time()
            try:
                outcome = _do(folder, features, msgspec.json.decode(message, type=EpochJob))
            except Exception as error:  # noqa: BLE001 (the harness says it, and checks the epoch again at the end)
                outcome = EpochOutcome(error=describe(error)[0])
            outcome.took_s = time.process_time() - began_s
            connection.sendall(frame(msgspec.json.encode(outcome)))


def _do(folder: RunFolder, features: Sequence[str], job: EpochJob) -> EpochOutcome:
    check = Check(Features.named(read_spec(folder, is_own=True), features), deadline=time.process_time() + SEARCH_S)
    epoch = EpochFolder(folder, job.epoch)
    history = check.load(epoch)
    if history is None:
        return EpochOutcome()
    if not job.is_sealed:
        return _outcome(check.history(history, folder, is_whole=False), history.n)
    checked = check_epoch(check, history, folder)
    with contextlib.suppress(EnvironmentFailure):  # a full disk must not hide an anomaly
        epoch.compress()
        checked.save(epoch)
        if checked.results.valid is False and len(list(folder.epochs.glob(f"*/{REPORT}"))) < REPORTED:
            write_epoch_report(epoch, checked.results, history)
    return _outcome(checked.results, history.n)


def _outcome(results: Results, entries: int) -> EpochOutcome:
    anomalies = [anomaly for verdict in results.verdicts if verdict.valid is False for anomaly in verdict.anomalies]
    return EpochOutcome(entries, first_finding(results) if anomalies else "", anomalies)
