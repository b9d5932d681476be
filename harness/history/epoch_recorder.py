"""Records a run that may go on in epochs. Until its first border, the files are those of any other run."""

import contextlib
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.core.op import AT, EPOCH, HEAL_ALL, NEMESIS, Op
from quorumquake.harness.history.epoch_folder import EpochFolder, common_history
from quorumquake.harness.history.recorder import Prepared, Recorder
from quorumquake.harness.history.run_folder import RunFolder

Observer = Callable[[Op], None]

_AT: Final = b'"%b":%%d}}' % AT.encode()
_DECODE: Final = msgspec.json.Decoder(Op).decode


@dataclass(eq=False)
class EpochRecorder:
    """A recorder that writes each entry to the history of its epoch, or to the common history.

    A kill at any moment leaves all entries up to one, and none of the later ones.

    Args:
        folder: the run folder.
        make_encoder: each epoch gets a new encoder, because some remember all values.
        observe: receives each entry once.
        observer_of: returns what receives the entries of one epoch's history, the copies of the nemesis included.
        on_long: called at the first border, before the history moves.

    Attributes:
        ops: the number of entries of the whole run.
        written: the number of entries of clients in each epoch that is not sealed.
    """

    folder: RunFolder
    make_encoder: Callable[[], RowEncoder]
    observe: Observer
    observer_of: Callable[[int], Observer | None]
    on_long: Callable[[], None]

    def __post_init__(self) -> None:
        self._open = {0: Recorder(self.folder.history, self.folder.columns, self.make_encoder(), self.observer_of(0))}
        self._common: Recorder | None = None
        self._of_nemesis: list[bytes] = []  # before the first border, for the common history
        self._in_force = _FaultsInForce()
        self._warning = ""
        self.ops = 0
        self.written: Counter[int] = Counter()

    @property
    def warning(self) -> str:
        """The warning that cached columns could not be written; empty if they could."""
        return self._warning or next((each.warning for each in self._open.values() if each.warning), "")

    def record(self, op: Op) -> Op:
        """Write an operation to the history to which it belongs, and return it with its index."""
        return self.append(self.prepare(op), op.time)

    def prepare(self, op: Op) -> Prepared:
        """Encode an operation for ``append``. The first one that names an epoch switches the folder to epochs."""
        if self._common is None and op.ext and EPOCH in op.ext:
            self._become_long()
        return self._recorder_of(op).prepare(op)

    def append(self, prepared: Prepared, time: int) -> Op:
        """Write a prepared operation with this time, and return it. Open epochs get copies of the nemesis's entries."""
        op = prepared.op
        at = self.ops
        recorder = self._recorder_of(op)
        if recorder is not self._common and op.process != NEMESIS:
            if not recorder.ops:
                for entry in self._in_force.entries():
                    recorder.record(entry.replace())
            self.written[op.epoch] += 1
        if self._common is None:
            recorder.append(prepared, time)
        else:
            recorder.append(_with_place(prepared if op.process != NEMESIS else recorder.prepare(op), at), time)
        self.ops += 1
        if op.process == NEMESIS:
            self._spread(op)
        self.observe(op)
        return op

    def _spread(self, op: Op) -> None:
        """Copy an entry of the nemesis to the epochs that have begun, and keep it for those that will."""
        self._in_force.observe(op)
        if self._common is None:
            self._of_nemesis.append(msgspec.json.encode(op))
            return
        for number, recorder in self._open.items():
            if recorder.ops or not number:
                recorder.record(op.replace())

    def _recorder_of(self, op: Op) -> Recorder:
        if self._common is None:
            return self._open[0]
        if op.process == NEMESIS or op.is_between_epochs:
            return self._common
        if op.epoch not in self._open:
            epoch = EpochFolder(self.folder, op.epoch)
            with self._writing():
                epoch.path.mkdir()
            self._open[op.epoch] = Recorder(
                epoch.history, epoch.columns, self.make_encoder(), self.observer_of(op.epoch)
            )
        return self._open[op.epoch]

    def _become_long(self) -> None:
        """Switch the run folder from one history to one for each epoch (segment of the run).

        The history so far becomes that of epoch 0. Its nemesis entries also begin the file that all epochs share.
        """
        run = self.folder
        first = EpochFolder(self.folder, 0)
        draft = run.path / f".{run.epochs.name}"  # a kill must not leave half of the nemesis
        with self._writing():
            (draft / first.path.name).mkdir(parents=True)
            common = Recorder(draft / common_history(run).name)
            for op in map(_DECODE, self._of_nemesis):
                at = op.index
                common.append(_with_place(common.prepare(op), at), op.time)
            draft.rename(run.epochs)
            self._common = common
            self._of_nemesis = []
            self.on_long()
            run.history.rename(first.history)
            with contextlib.suppress(FileNotFoundError):
                run.columns.rename(first.columns)

    def _writing(self) -> contextlib.AbstractContextManager[None]:
        return EnvironmentFailure.wrapping(OSError, f"cannot record to {self.folder.epochs}")

    def seal(self, number: int) -> None:
        """Close the history of an epoch, which gets no more entries."""
        recorder = self._open.pop(number)
        recorder.close(sync=False)  # the load would wait for it; the compressed copy is synced
        self._warning = self._warning or recorder.warning
        del self.written[number]

    def close(self) -> None:
        """Close all histories. ``written`` keeps the epochs that were not sealed."""
        with contextlib.ExitStack() as all_of_them:
            for recorder in filter(None, (*self._open.values(), self._common)):
                all_of_them.callback(recorder.close)


def _with_place(prepared: Prepared, at: int) -> Prepared:
    """Add ``at``, the entry's index in the whole run, to the ``ext`` of a prepared line.

    ``ext`` is the last field, so the bytes are patched, which is faster than encoding the line again.
    """
    ext = prepared.op.ext
    rest = prepared.rest
    if ext is None:
        begin = rest[:-1] + b',"ext":{'
    elif ext:
        begin = rest[:-2] + b","
    else:
        begin = rest[:-2]
    return Prepared(prepared.op, begin + _AT % at, prepared.encoded)


class _FaultsInForce:
    """Keeps the nemesis entries of the active faults, with which the history of a new epoch begins."""

    def __init__(self) -> None:
        self._of_fault: dict[tuple[str, Any], list[Op]] = {}

    def entries(self) -> list[Op]:
        return sorted((op for ops in self._of_fault.values() for op in ops), key=lambda op: op.time)

    def observe(self, op: Op) -> None:
        starts, stops = op.f.startswith("start-"), op.f.startswith("stop-")
        key = (op.f.partition("-")[2] if starts or stops else op.f, op.value.get("id"))
        ops = self._of_fault.setdefault(key, [])
        ops.append(op)
        if sum(each.f == op.f for each in ops) % 2:  # an invocation
            return
        if op.f == HEAL_ALL:
            self._of_fault.clear()
        elif not (stops if op.error else starts):
            del self._of_fault[key]
