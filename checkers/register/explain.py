"""Describes operations on registers in words, and how they break the models that are weaker than linearizability."""

from collections.abc import Sequence
from itertools import pairwise
from typing import Any, Final

from quorumquake.checkers.evidence import Explained
from quorumquake.checkers.graph.dsg import RW, WR, WW, LabelledEdge
from quorumquake.checkers.mentions import mention_key, mention_op
from quorumquake.checkers.models import MONOTONIC_READS, MONOTONIC_WRITES, READ_YOUR_WRITES
from quorumquake.checkers.register.causal import ProcessPositions
from quorumquake.checkers.register.columns import Operations
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.core.op import Op

_SHOWN: Final = 60  # characters of a value
_LISTED: Final = 6  # operations of a list
_SEARCHED: Final = 200_000  # operations, for a path from one to another
_STEPS: Final = 12  # of a path that are shown


def _is_read(op: Op) -> bool:
    return op.f == "get" or op.f.endswith("read")


class OperationNarrator:
    """Describes the operations of a history by their numbers in ``Operations``."""

    def __init__(self, history: HistoryLike, ops: Operations) -> None:
        self._history = history
        self.ops = ops

    def op(self, number: int) -> str:
        """Describe an operation: ``the write of 5 to key 2 by process 3 (index 40)``."""
        invoked = int(self.ops.invoked[number])
        op = self._history.op(invoked)
        if _is_read(op):
            completion = self._history.op(int(self._history.pair[invoked]))
            return f"the {op.f} of {self.value(number)}{self._of(completion, 'from')} by {self._who(number)}"
        if op.f == "cas":
            old, new = self._without_key(op)
            return f"the cas from {_text(old)} to {_text(new)}{self._of(op, 'of')} by {self._who(number)}"
        return f"the {op.f} of {self.value(number)}{self._of(op, 'to')} by {self._who(number)}"

    def value(self, number: int) -> str:
        """The value that was read or written."""
        invoked = int(self.ops.invoked[number])
        op = self._history.op(invoked)
        source = self._history.op(int(self._history.pair[invoked])) if _is_read(op) else op
        value = self._without_key(source)
        return _text(value[1] if op.f == "cas" else value)

    def expected(self, number: int) -> str:
        """The value that a read or a cas observed."""
        op = self._history.op(int(self.ops.invoked[number]))
        return _text(self._without_key(op)[0]) if op.f == "cas" else self.value(number)

    def key(self, number: int) -> str:
        """``key 2``, or ``the register`` if there is only one."""
        op = self._history.op(int(self.ops.invoked[number]))
        return f"key {_text(mention_key(op.value[0]))}" if self._keyed(op) else "the register"

    def indices(self, numbers: Sequence[int]) -> list[int]:
        """Return the position in the history at which each of these operations was invoked."""
        return [int(self.ops.invoked[number]) for number in numbers]

    def begun(self, number: int) -> str:
        """Say where an operation began: ``was invoked at index 12``."""
        return f"was invoked at {self.place(int(self.ops.invoked[number]))}"

    def done(self, number: int) -> str:
        """Say where an operation ended: ``had completed at index 14``."""
        return f"had completed at {self.place(int(self.ops.completed[number]))}"

    def listed(self, numbers: Sequence[int], most: int = _LISTED) -> str:
        """A list of operations, shortened after ``most``."""
        shown = [self.op(number) for number in numbers[:most]]
        more = len(numbers) - len(shown)
        return "; ".join(shown) + (f"; and {more} more" if more > 0 else "")

    def place(self, position: int) -> str:
        """``index 12``: the index in the file."""
        return f"index {self._history.number(position)}"

    def _who(self, number: int) -> str:
        return f"{self._process(number)} (index {mention_op(self._history.number(int(self.ops.invoked[number])))})"

    def _process(self, number: int) -> str:
        return f"process {int(self.ops.process[number])}"

    def _keyed(self, op: Op) -> bool:
        return isinstance(op.value, list) and (op.f != "cas" or isinstance(op.value[1], list))

    def _without_key(self, op: Op) -> Any:
        return op.value[1] if self._keyed(op) else op.value

    def _of(self, op: Op, preposition: str) -> str:
        return f" {preposition} key {_text(mention_key(op.value[0]))}" if self._keyed(op) else ""


class CausalNarrator(OperationNarrator):
    """Explains anomalies of causal and sequential consistency, and of the session guarantees."""

    def cycle(self, numbers: list[int]) -> Explained:
        """Explain a cycle in the causal order."""
        text = "each of these comes before the next in the causal order, and the last before the first"
        return self.indices(numbers[:_STEPS]), f"{text}: {self.listed(numbers, _STEPS)}."

    def missed(self, place: ProcessPositions, miss: list[int]) -> Explained:
        """Explain that an operation saw an old value although a newer write causally precedes it.

        ``miss`` is the operation, the writer of the value (-1 for the initial one), and the newer write.
        """
        observer, written, write = miss
        operations = [observer, write, *([written] if written >= 0 else [])]
        text = f"{self._saw(observer, written)}, but {self.op(write)} comes before it: "
        text += self._path(place, write, observer)
        if written >= 0:
            text += f"; and the value that it saw comes before that write: {self._path(place, written, write)}"
        return self.indices(operations), f"{text}."

    def session(self, model: str, miss: list[int]) -> Explained:
        """Explain how an operation broke the session guarantee ``model``.

        ``miss`` is the operation, the writer of the value that it saw, and the operation that it had to reflect.
        """
        observer, written, by = miss
        if model == READ_YOUR_WRITES:
            why = f"its process had already done {self.op(by)}, which is newer"
        elif model == MONOTONIC_READS:
            why = f"its process had already seen a newer value: {self.op(by)}"
        else:
            why = f"{self._process(observer)} had read a value that {self._process(by)} wrote after {self.op(by)}"
            why += ", which is newer" if model == MONOTONIC_WRITES else ", which saw a newer value"
        return self.indices([by, observer]), f"{self._saw(observer, written)}, but {why}."

    def no_order(self, cycle: list[LabelledEdge], members: list[int]) -> Explained:
        """Explain why the operations have no sequentially consistent order.

        The proof is ``cycle``, or else ``members``, a subset that has no order either. Both may be empty.
        """
        text = "no order of all operations keeps the order of each process and fits what was read"
        if cycle:
            steps = [self._step(*step) for step in cycle[:_STEPS]]
            more = len(cycle) - len(steps)
            if more:
                steps.append(f"{more} more steps lead back to the first")
            text += ", because each of these must come before the next: "
            return self.indices([source for source, _, _ in cycle[:_STEPS]]), f"{text}{'; '.join(steps)}."
        if members:
            return self.indices(members), f"{text}. Even these have none: {self.listed(members, len(members))}."
        return [], f"{text}. The search tried all of them."

    def _step(self, source: int, target: int, label: str) -> str:
        first, second = self.op(source), self.op(target)
        if label == RW:
            return f"{first} did not see {second}"
        if label == WR:
            return f"{second} saw the value of {first}"
        if label == WW:
            return f"{second} replaced the value of {first}, or a newer one"
        return f"{self._process(source)} did {first} before {second}"

    def _saw(self, observer: int, written: int) -> str:
        return f"{self.op(observer)} saw the initial value" if written < 0 else self._step(written, observer, WR)

    def _path(self, place: ProcessPositions, first: int, last: int) -> str:
        """Describe in words the steps by which operation ``first`` causally precedes ``last``."""
        came: dict[int, int] = {last: -1}
        rim = [last]
        for at in rim:
            if at == first or len(rim) > _SEARCHED:
                break
            for before in (int(place.writer[at]), int(place.previous[at])):
                if before >= 0 and before not in came:
                    came[before] = at
                    rim.append(before)
        path = [first]
        at = first
        while at in came and came[at] >= 0:
            at = came[at]
            path.append(at)
        # Join steps within one process.
        own = [int(place.process[node]) for node in path]
        turns = [at for at in range(len(path)) if at in (0, len(path) - 1) or not own[at - 1] == own[at] == own[at + 1]]
        steps = [
            self._step(path[a], path[b], "process" if own[a] == own[b] or place.previous[path[b]] == path[a] else WR)
            for a, b in pairwise(turns)
        ]
        more = len(steps) - _STEPS
        return ", ".join(steps[:_STEPS]) + (f", and {more} more steps" if more > 0 else "")


def _text(value: Any) -> str:
    text = "nil" if value is None else str(value) if not isinstance(value, str) else repr(value)
    return text if len(text) <= _SHOWN else f"{text[: _SHOWN - 3]}..."
