"""Detects the kind of a history from its operations."""

from collections.abc import Hashable, Iterable, Sequence
from itertools import islice
from typing import Any, Final

from quorumquake.checkers.kinds import COUNTER, KINDS, REGISTER, SET, Kind
from quorumquake.checkers.txn.columns import micro_op_name
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.core.op import OK, READ, Op
from quorumquake.harness.system.tuning import no_garbage_collection

SAMPLE: Final = 500  # the kind is detected from so many operations, unless they fit several
_SHAPES: Final = 50  # later operations that are looked at
_GLANCE: Final = 8  # operations that say which kinds to try first
_NAMED: Final = 8  # kinds of operations that an error lists


class UnknownKind(UsageError):
    """No kind fits a history. The fewest operations contradict the ``nearest`` one."""

    def __init__(self, name: str, operations: str, nearest: Kind) -> None:
        self.nearest = nearest
        self.advice = (
            "no other kind fits better: say what an operation does, as in --columns read=NAME, or choose one with "
            f"--kind: {', '.join(KINDS)}"
        )
        super().__init__(f"{name}, with {operations}, is no {nearest.name} history, and {self.advice}")


def detect_kind(ops: Iterable[Op], name: str = "this history") -> Kind:
    """Detect the kind of a history from its first operations.

    The kind that the fewest operations contradict wins. The reader later reports these operations with their lines.
    If several kinds fit, later operations of a new shape are examined until one proves a kind. Nemesis operations are
    ignored.

    Args:
        ops: the entries of the history.
        name: what error messages call the history.

    Raises:
        UsageError: no kind fits, or several do.
    """
    rest = (op for op in ops if op.is_regular)
    with no_garbage_collection():
        clients = list(islice(rest, SAMPLE))
    if not clients:
        raise UsageError(f"{name} has no operations of clients: name its kind with --kind")
    found = _fitting(clients, name)
    shapes = {_shape(op) for op in clients} if len(found) > 1 else set()
    while len(found) > 1 and len(clients) < SAMPLE + _SHAPES:
        op = next((op for op in rest if _shape(op) not in shapes), None)
        if op is None:
            break
        shapes.add(_shape(op))
        clients.append(op)
        found = _fitting(clients, name)
    if found == [SET.name, COUNTER.name] and _finds_nothing(clients):
        return COUNTER
    if len(found) > 1:
        raise UsageError(f"{name} could be of several kinds ({', '.join(found)}): choose one with --kind")
    return KINDS[found[0]]


def _finds_nothing(ops: Sequence[Op]) -> bool:
    """Whether a read succeeded and all added values are positive integers.

    This decides for a counter when all reads returned nil, so that the history fits a set too.
    """
    amounts = [op.value[-1] if isinstance(op.value, list) else op.value for op in ops if op.f != READ and op.value]
    return any(op.f == READ and op.type == OK for op in ops) and all(type(it) is int and it > 0 for it in amounts)


def _shape(op: Op) -> Hashable:
    """Return a hashable signature of an operation: its name, its type, and the nested types of its value."""

    def shape(value: Any, depth: int) -> Hashable:
        if not isinstance(value, list) or not depth:
            return type(value)
        if len(value) > 3 or (value and isinstance(value[0], list)):
            return frozenset(shape(part, depth - 1) for part in value)
        return (micro_op_name(value), *(shape(part, depth - 1) for part in value))

    return op.f, op.type, shape(op.value, 2)


def _fitting(clients: Sequence[Op], name: str) -> list[str]:
    """Return the kind of these operations, or the several that fit; raise a UsageError if none does."""
    contradicting: dict[str, int] = {}
    is_proved: set[str] = set()
    for kind in sorted(KINDS.values(), key=lambda kind: [*map(kind.recognises, clients[:_GLANCE])].count(False)):
        most = min((contradicting[name] for name in is_proved), default=len(clients))
        contradicting[kind.name] = 0
        for answer in map(kind.recognises, clients):
            contradicting[kind.name] += answer is False
            if answer:
                is_proved.add(kind.name)
            if contradicting[kind.name] > most:  # it cannot be the best any more
                break
    proved = [name for name in KINDS if name in is_proved]
    candidates = proved or KINDS
    fewest = min(contradicting[name] for name in candidates)
    best = [name for name in candidates if contradicting[name] == fewest]
    if len(best) > 1:  # each operation may fit, but not all of them together
        best = [name for name in best if _fits(clients, KINDS[name].encoder())] or best
    if not fewest or (len(best) == 1 and fewest * 2 < len(clients) and proved):
        return best
    done = ", ".join(f"{f!a:.40}" for f in sorted({op.f for op in clients})[:_NAMED])
    raise UnknownKind(name, done, KINDS[REGISTER.name if REGISTER.name in best else best[0]])


def _fits(ops: Iterable[Op], encoder: RowEncoder) -> bool:
    try:
        for op in ops:
            encoder.encode(op)
    except ValueError:
        return False
    return True
