"""An anomaly: a broken promise, with its evidence and the facts that it is about."""

import re
from typing import Final

import msgspec

from quorumquake.harness.core.broken_rule import BROKEN_RULE, BrokenRule
from quorumquake.harness.core.facts import NO_FACTS, Facts
from quorumquake.harness.core.known import Recognition

_HEXADECIMAL: Final = re.compile(r"(?:[0-9a-fA-F]{2})+")


class Edge(msgspec.Struct, frozen=True):
    """A dependency between two transactions: ``source`` must come before ``target``.

    Attributes:
        source: the index of the invocation of the first transaction.
        target: the index of the invocation of the second transaction.
        label: ``ww``, ``wr``, ``rw``, ``process`` or ``realtime``.
        why: the reason in one sentence, which quotes the operations.
    """

    source: int
    target: int
    label: str
    why: str


class FaultSpan(msgspec.Struct, frozen=True, omit_defaults=True):
    """A fault and the time during which it was in force, in nanoseconds since the start of the run.

    A fault of the network with two sides or a direction has its ``links`` in words: ``kv1 <-> pd1, pd2``.
    """

    kind: str
    targets: list[str]
    start_ns: int
    end_ns: int
    links: str = ""


class Anomaly(msgspec.Struct, frozen=True):
    """A broken promise and the evidence for it.

    Attributes:
        name: the standard name: ``G-single-realtime``, ``lost-update``, ``wrong-total`` ...
        ops: the operations involved, by the indices of their invocations. Checkers return positions in the history; the
            user sees the indices in the file, which can differ in a foreign history (``History.number``).
        explanation: the explanation for the user.
        cycle: the edges if the anomaly is a cycle. The last edge leads back to the first transaction.
        rules_out: the consistency models that the anomaly disproves.
        start_ns: when the first of ``ops`` started, in ns since the start of the run; None if ``ops`` is empty.
        end_ns: when the last of them ended.
        faults: the faults in force between ``start_ns`` and ``end_ns``; None if the history records no faults.
        epoch: in a long run, the epoch whose history has ``ops``; unset: the common history has them.
        requests: a sentence for each of the first ``ops`` whose requests had faults; unset if there is none.
        lines: the last lines of a driver that failed; otherwise unset.
        recognition: ``recognised`` as it is stored: unset instead of None, so that JSON omits it.
        rule: the ``label`` of a broken rule; unset for other anomalies.
        facts: ``about`` as it is stored: unset instead of empty, so that JSON omits it.
    """

    name: str
    ops: list[int]
    explanation: str
    cycle: list[Edge] = []
    rules_out: list[str] = []
    start_ns: int | None = None
    end_ns: int | None = None
    faults: list[FaultSpan] | None = None
    epoch: int | msgspec.UnsetType = msgspec.UNSET
    requests: list[str] | msgspec.UnsetType = msgspec.UNSET
    lines: list[str] | msgspec.UnsetType = msgspec.UNSET
    recognition: Recognition | msgspec.UnsetType = msgspec.field(default=msgspec.UNSET, name="recognised")
    rule: str | msgspec.UnsetType = msgspec.UNSET
    facts: Facts | msgspec.UnsetType = msgspec.UNSET

    @property
    def text(self) -> str:
        """The explanation without the name of the anomaly before it."""
        return self.explanation.removeprefix(f"{self.name}: ")

    @staticmethod
    def of_rule(broken: BrokenRule) -> Anomaly:
        """Return one anomaly for all breaches of a rule that have the same cause. It rules out no model."""
        first = broken.breaches[0]
        sentences = [f"{BROKEN_RULE}: the rule {broken.label} was broken.", first.explanation, *broken.doubts()]
        keys = (bytes.fromhex(first.key).decode("latin-1"),) if _HEXADECIMAL.fullmatch(first.key) else ()
        return Anomaly(
            BROKEN_RULE,
            [],
            " ".join(sentences),
            start_ns=min(each.time_ns for each in (first, *first.messages)),
            end_ns=first.time_ns,
            recognition=broken.recognised or msgspec.UNSET,
            rule=broken.label,
            facts=Facts(
                regions=(first.region,), stored_keys=keys, transactions=(first.start_ts,) if first.start_ts else ()
            ),
        )

    @property
    def recognised(self) -> Recognition | None:
        """The shipped finding that the anomaly matches or resembles; None if there is none."""
        return self.recognition or None

    @property
    def about(self) -> Facts:
        """The stores, regions, keys and other facts that the explanation names."""
        return self.facts or NO_FACTS
