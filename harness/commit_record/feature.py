"""The base of features for which all clients record their commits in one file."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, ClassVar, Final, cast

from quorumquake.cluster.api import Store
from quorumquake.harness.commit_record.record import CommitRecord
from quorumquake.harness.commit_record.store import RecordedStore, Recording
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import Modified, NextOp, each, later, phases
from quorumquake.harness.core.interfaces import Context, Generator, Workload
from quorumquake.harness.core.record import Record, Writer
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.feature import Phase, Stage
from quorumquake.harness.feature.rare_hooks import LimitsSafePoint, SavesEvidence
from quorumquake.harness.recorded_check import RecordedCheck
from quorumquake.harness.tested_system import system_of
from quorumquake.workloads.parts.registry import prefix_of, traits_of

_POLL_NS: Final = 100 * MILLISECOND

ClientContext = tuple[str, str, int, int]  # the file, the prefix, and the timestamps of a ``Recording``


class RecordsCommits(RecordedCheck, LimitsSafePoint):
    """Wraps each client's store, and limits garbage collection as ``recording`` says.

    Attributes:
        record_class: writes the entries.
    """

    stage = Stage.STORED_DATA  # so its last reads follow ``settle``, which resolves locks
    after = (SavesEvidence,)  # which may lower the safe point before this feature records it
    record_class: ClassVar[type[CommitRecord]] = CommitRecord
    _writer: Writer[Any] | None = None
    _path = ""

    def recording(self) -> Recording | None:
        """Return how an operation that begins now must record; None if it need not, and in a client process."""
        raise NotImplementedError

    def end_main_phase(self) -> None:
        """Note that the main phase has no further operation."""
        raise NotImplementedError

    def finish(self) -> bool:
        """Note that the last operation has ended, and return whether the record has ended too."""
        raise NotImplementedError

    def open_record(self, record: Record[Any]) -> Callable[[Any], None]:
        """Return the function that appends an entry. The client processes will append to the same file."""
        if self.run.folder is not None:
            self._path = str(record.path(self.run.folder).absolute())
        self._writer = self.run.writer(record)
        return self._writer.add

    def refuse(self, workload: Workload) -> None:
        """Refuse the runs whose commits cannot be recorded."""
        spec, option = self.spec, f"--{self.switch}"
        system_of(spec).require_tikv(option)
        if spec.through_tidb:
            raise UsageError(f"{option} does not work through TiDB, whose rows it cannot compare with the commits")
        if not traits_of(workload).has_transactions:
            raise UsageError(f"{option} is for transactions, and the workload {spec.workload} has none")
        if "pipelined" in (spec.commit, *(op.modes.get("commit") for op in spec.operations or ())):
            raise UsageError(f"{option} does not work with --commit pipelined, which TiCDC and BR do not support")
        if spec.uses_library and spec.client == "tikv-client":
            raise UsageError(f"{option} does not work with {spec.client}; add --client client-go")
        if not prefix_of(workload).startswith(b"qq/"):
            raise UsageError(f"{option} follows the keys below qq/WORKLOAD/RUN/, and {spec.workload} has others")

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        """Call ``end_main_phase`` when the main phase has no more operations, and extend the final phase.

        After its last operation, the final phase goes on until ``finish`` reports that the record is complete.
        """

        def note_end(ctx: Context) -> NextOp:
            if (answer := generator.next(ctx)) is None:
                self.end_main_phase()
            return answer

        if phase == "final":
            return phases(generator, each(lambda ctx: None if self.finish() else later(ctx, ctx.time + _POLL_NS)))
        return Modified(generator, note_end) if phase == "main" else generator

    def limit_safe_point(self, ts: int) -> int:
        """Return the safe point, at most ``ts``, that the recording allows, and record it. Return 0 if that fails."""
        recording = self.recording()
        try:
            return recording.admit_safe_point(ts) if recording else ts
        except OSError:  # the checker would trust reads below a safe point that is not recorded
            return 0

    def close(self) -> None:
        """Close the file."""
        if self._writer is not None:
            self._writer.close()

    def client_context(self, process: int) -> ClientContext | None:
        """Tell a client process how to record."""
        del process
        if self.run.workers is None or (recording := self.recording()) is None:
            return None
        return self._path, recording.record.prefix.decode("latin-1"), recording.began_ts, recording.garbage_limit

    def wrap_store(self, store: Store, context: Callable[[], Any]) -> Store:
        """Return a layer over ``store`` that records the client's transactions."""
        return cast("Store", RecordedStore(store, lambda: self._recording_in(context())))

    def _recording_in(self, context: ClientContext | None) -> Recording | None:
        if context is None:
            return self.recording()
        path, prefix, began_ts, garbage_limit = context
        self._writer = self._writer or Writer(Path(path))
        return Recording(self.record_class(prefix.encode("latin-1"), self._writer.add), began_ts, garbage_limit)
