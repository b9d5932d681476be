"""Explains cycles and refutations in words: one sentence for each edge, and why they contradict each other.

A ``GraphNarrator`` describes the transactions and their dependencies, which differ between kinds of histories.
"""

from abc import ABC, abstractmethod
from collections.abc import Iterable, Sequence
from typing import Final

from quorumquake.checkers.evidence import Explained
from quorumquake.checkers.graph.dsg import LabelledEdge
from quorumquake.checkers.graph.order_search import Refutation
from quorumquake.checkers.graph.refutation import Argument, Dependency
from quorumquake.checkers.models import GRID, ORDERS, stronger
from quorumquake.harness.core.arrays import Integers
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Edge

PATH: Final = "path"  # the label of an edge that stands for the middle of a long cycle
_LONGEST: Final = 40  # edges of a cycle that is explained completely
_SHOWN_AT_EACH_END: Final = 8  # edges of a longer one

_WHAT: Final = frozendict({
    "G0": "a cycle of writes",
    "G1c": "a cycle of writes and reads",
    "G-single": "a read missed a write that it must have seen (read skew)",
    "G-nonadjacent": "several reads each missed a write that they must have seen (long fork)",
    "G2-item": "transactions each missed the other's write (write skew)",
})


class GraphNarrator(ABC):
    """Describes the transactions of a kind of history.

    Attributes:
        history: the history.
        invocation: the position of the invocation of each transaction.
        completion: the position of its completion; below 0 for none.
    """

    def __init__(self, history: HistoryLike, invocation: Integers, completion: Integers) -> None:
        self.history = history
        self.invocation = invocation
        self.completion = completion

    @abstractmethod
    def name(self, txn: int) -> str:
        """The short name of a transaction, such as ``T40``."""

    @abstractmethod
    def describe(self, txn: int) -> str:
        """The name, the process and the operations of a transaction."""

    @abstractmethod
    def dependency(self, source: int, target: int, label: str) -> str:
        """A sentence that explains a ``ww``, ``wr`` or ``rw`` edge."""

    @abstractmethod
    def missed(self, reader: int, read: int, written: int) -> str:
        """Return a sentence: ``reader`` read the version ``read``, although it saw the writer of ``written``."""

    def describe_all(self, txns: Iterable[int]) -> str:
        """Describe several transactions."""
        return "; ".join(map(self.describe, txns))

    def edge(self, source: int, target: int, label: str, why: str = "") -> Edge:
        """Return an edge of an anomaly. Without ``why``, it gets the usual sentence for its label."""
        explain = self._order if label in ORDERS else self.dependency
        return Edge(
            int(self.invocation[source]), int(self.invocation[target]), label, why or explain(source, target, label)
        )

    def rw_cycle(self, one: int, other: int) -> list[Edge]:
        """The edges between two transactions that each missed the write of the other one."""
        return [self.edge(one, other, "rw"), self.edge(other, one, "rw")]

    def _order(self, source: int, target: int, label: str) -> str:
        """Explain a ``process`` or ``realtime`` edge, with the times of its entries if they differ."""
        history = self.history
        done = int(self.completion[source])
        begun = int(self.invocation[target])

        def when(position: int) -> str:
            at = f" at {seconds(int(history.time[position]))}" if history.time[done] < history.time[begun] else ""
            return f"{at} (index {history.number(position)})"

        also = f", both by process {int(history.process[begun])}" if label == "process" else ""
        return (
            f"{self.name(source)} had completed{when(done)} before {self.name(target)} was invoked{when(begun)}{also}."
        )


def seconds(time_ns: int) -> str:
    """Format a time since the start of the run in seconds."""
    return f"{time_ns // SECOND}.{time_ns % SECOND // 1000:06d} s"


def explain_cycle(name: str, steps: Sequence[LabelledEdge], narrator: GraphNarrator) -> Explained:
    """Explain a cycle, whose last step leads back to the first. Return its transactions, the text and its edges."""
    members = len({source for source, _, _ in steps})
    left_out = 0
    if len(steps) > _LONGEST:
        left_out = len(steps) - 2 * _SHOWN_AT_EACH_END
        steps = _shortened(steps)
    edges = []
    for source, target, label in steps:
        why = ""
        if label == PATH:
            why = f"{left_out} further dependencies lead from {narrator.name(source)} to {narrator.name(target)}."
        edges.append(narrator.edge(source, target, label, why))
    txns = list(dict.fromkeys(source for source, _, _ in steps))
    who = narrator.describe_all(txns)
    base = name.removesuffix("-process").removesuffix("-realtime")
    sentences = [
        f"{_WHAT.get(base, 'a cycle')}, among {members} transactions: {who}.",
        *(edge.why for edge in edges),
        _conclusion([narrator.name(source) for source, _, _ in steps]),
    ]
    return txns, " ".join(sentences), edges


def _shortened(steps: Sequence[LabelledEdge]) -> list[LabelledEdge]:
    """Shorten a long cycle: begin at the first edge that is no ``ww`` or ``wr``, and replace the middle by one edge."""
    first = next((at for at, step in enumerate(steps) if step[2] not in ("ww", "wr")), 0)
    turned = [*steps[first:], *steps[:first]]
    head, tail = turned[:_SHOWN_AT_EACH_END], turned[-_SHOWN_AT_EACH_END:]
    return [*head, (head[-1][1], tail[0][0], PATH), *tail]


def _conclusion(names: list[str]) -> str:
    way = " before ".join([*names, names[0]])
    return f"So {way}: {names[0]} would have to come before itself, which no order of the transactions allows."


NO_ORDER: Final = "no-version-order"
_BECAUSE: Final = frozendict({
    "ww": "{a} wrote before {b}",
    "wr": "{b} read the value of {a}",
    "rw": "{a} read a value that {b} overwrote",
    "process": "{a} completed before {b} of the same process",
    "realtime": "{a} had completed before {b} was invoked",
})


def explain_refutation(refutation: Refutation, narrator: GraphNarrator) -> Anomaly:
    """Explain why every order of the versions breaks a model."""
    model = GRID[refutation.level][refutation.order]
    argument = refutation.argument
    who = narrator.describe_all(refutation.members)
    count = len(refutation.members)
    text = [f"{NO_ORDER}: every order of the writes breaks {model}, among {count} transactions: {who}."]
    if argument:
        text += _sentences(argument, narrator)
    ops = [int(narrator.invocation[txn]) for txn in refutation.members]
    return Anomaly(NO_ORDER, ops, " ".join(text), rules_out=stronger(model))


def _sentences(argument: Argument, narrator: GraphNarrator) -> list[str]:
    name = narrator.name
    text = []
    for first, second, cycle, otherwise in argument.steps:
        if otherwise:
            text.append(f"Suppose {name(second)} wrote before {name(first)}.")
            text += _sentences(otherwise, narrator)
            text.append(f"So {name(first)} wrote before {name(second)}.")
        else:
            text.append(f"{name(first)} wrote before {name(second)}, because otherwise {_cycle(cycle, narrator)}.")
    one, two = (name(txn) for txn in argument.pair)
    but = "But " if argument.steps else ""
    text.append(
        f"{but}{one} cannot have written before {two}, because {_cycle(argument.cycles[0], narrator)}; "
        f"nor after it, because {_cycle(argument.cycles[1], narrator)}."
    )
    return text


def _cycle(cycle: Sequence[Dependency], narrator: GraphNarrator) -> str:
    steps = [_BECAUSE[label].format(a=narrator.name(a), b=narrator.name(b)) for a, b, label in cycle]
    return f"{', '.join(steps[:-1])} and {steps[-1]}, which is a cycle" if len(steps) > 1 else steps[0]
