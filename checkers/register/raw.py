"""Checks histories of RawKV with the checker of registers, and tells the anomalies of client-go from those of TiKV.

The value of an operation is a list of keys with their values. A batch or a scan promises nothing across keys, so it
counts as one operation on each of its keys. A compare-and-swap that did not swap counts as a read of what it found.

client-go sends a write again if it gets no clear answer, and each of these attempts may take effect, now or later. TiKV
is judged with all attempts as writes of unknown outcome. If that passes, the library is judged by what it reported.
"""

from collections.abc import Iterator
from typing import Any, Final

import numpy as np
from msgspec.structs import replace

from quorumquake.checkers.client_library import CLIENT_ERRORS, REPEATED_WRITE, VERDICTS
from quorumquake.checkers.evidence import Explained, FoundAnomalies
from quorumquake.checkers.mentions import mention
from quorumquake.checkers.models import LINEARIZABLE
from quorumquake.checkers.register.columns import CAS, RegisterEncoder, operations_of, seen
from quorumquake.checkers.register.explain import OperationNarrator
from quorumquake.checkers.register.linearizability import Judgement, linearizability, verdict_on
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import ATTEMPTS, FAIL, INFO, INVOKE, NEMESIS, OK, READ, Op, OpType
from quorumquake.harness.core.text import count
from quorumquake.harness.core.verdict import Doubt, Verdict
from quorumquake.harness.history.history import History

READS: Final = ("get", "batch-get", "scan")
FOUND: Final = "found"  # in ``ext`` of a compare-and-swap that did not swap: the value that it found
DENIED_SWAP: Final = "denied-swap"  # the kind of a repeated write that the library reported as not swapped
UNCOUNTED: Final = 10  # the attempts that are assumed if the library never returned, as when its process was killed
_MOST: Final = 1_000  # attempts, whatever a file says


class RawRegisters:
    """Decides whether TiKV kept each key linearizable."""

    name = "registers"

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Decide linearizability, allowing each repeated attempt of a write to take effect."""
        judged = _Registers(history, with_repeats=True).judge(context)
        verdict = verdict_on(self.name, judged.evidence, {LINEARIZABLE: judged.valid}, {}, context)
        verdict.details, verdict.note = judged.details, judged.note
        return verdict


class RepeatedWrites:
    """Finds what only the library's repeated attempts explain. Use it only if ``RawRegisters`` has passed."""

    name = CLIENT_ERRORS

    def __init__(self, library: str = "client-go") -> None:
        self._library = library

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Report the anomalies that only the client library's retries of writes explain.

        These are a cas that took effect but was reported as not swapped, and a history that is not linearizable if each
        write happens at most once.
        """
        once = _Registers(history, with_repeats=False)
        say = OperationNarrator(once.history, once.ops)
        evidence = FoundAnomalies()

        def explain(number: int) -> Explained:
            reader = int(np.argmax(once.ops.observed == once.ops.slot[number]))
            ops = [once.origin[at] for at in say.indices([number, reader])]
            mention(Facts(kind=DENIED_SWAP))
            shown = "it found its own new value" if ops[0] == ops[1] else f"{say.op(reader)} saw its new value"
            return ops, (
                f"{say.op(number)} did not swap, according to {self._library}, but {shown}. The library had sent it "
                "more than once, and reported only the last answer."
            )

        unsure = np.flatnonzero((once.ops.access == CAS) & (once.ops.completed == once.history.n)).tolist()
        denied = [at for at in unsure if FOUND in _notes(history, once.origin[once.ops.invoked[at]])]
        evidence.add_all(REPEATED_WRITE, denied, explain)
        judged = once.judge(context)
        for anomaly in judged.evidence.anomalies:
            text = f"only a write that {self._library} sent more than once explains this: {anomaly.text}"
            evidence.add_stated(REPEATED_WRITE, anomaly.ops, text, anomaly.about)
        twice = judged.details["keys_broken"]
        details = {"denied_swaps": len(denied), "keys_written_twice": twice}
        if not evidence.counts:
            doubts = [Doubt.OUT_OF_TIME] if judged.valid == "unknown" else []
            return evidence.verdict(self.name, judged.note, details=details, shortfall=True, doubts=doubts)
        effects = (
            f"it reported {count(len(denied), 'swap')} as not swapped" if denied else "",
            f"a write took effect twice on {count(twice, 'key')}" if twice else "",
        )
        note = f"{self._library} repeated writes that had no clear answer: {', and '.join(filter(None, effects))}"
        return evidence.verdict(self.name, valid=VERDICTS[context.client_anomalies], details=details, note=note)


class _Registers:
    """A history of RawKV as one of registers.

    Attributes:
        origin: for each entry of ``history``, the position of the entry that it comes from.
        ops: the operations that happened.
    """

    def __init__(self, raw: History, *, with_repeats: bool) -> None:
        entries: list[Op] = []
        for call, end in _calls(raw):
            for f, value, outcome in _by_key(call, end, with_repeats=with_repeats):
                process = len(entries)  # one process cannot have several open operations
                entries.append(Op(call.index, call.time, process, INVOKE, f, value))
                if outcome != INFO:
                    entries.append(Op(end.index, end.time, process, outcome, f, value))
        entries.sort(key=lambda op: op.index)
        self.origin = [op.index for op in entries]
        self.history = History.from_ops(entries or [Op(0, 0, NEMESIS, INFO, "none")], RegisterEncoder())
        if entries:  # explanations name the processes and the indices of the raw history
            self.history.process = raw.process[self.origin]
            self.history.source.numbers = np.array(self.origin)
        possible, self._failed = operations_of(self.history)
        self.ops = possible.where(seen(possible, self.history.n))

    def judge(self, context: CheckContext) -> Judgement:
        """Decide whether the registers are linearizable; return the verdict and the anomalies.

        Weaker models are not decided: they need an order within each process, which the keys of a batch request lack.
        """
        judged = linearizability(self.history, self.ops, self._failed, context.deadline)
        found = judged.evidence.anomalies
        found[:] = [
            replace(anomaly, ops=list(dict.fromkeys(self.origin[at] for at in anomaly.ops))) for anomaly in found
        ]
        return judged


def _calls(history: History) -> Iterator[tuple[Op, Op]]:
    """Yield the invocation and the completion of each operation. One that is still open ends as ``info``."""
    begun: dict[int | str, Op] = {}
    for op in history.ops():
        if op.process == NEMESIS:
            continue
        if op.type in (INVOKE, OK) and not _is_well_formed(op):
            raise history.malformed(op.index, "the value of a raw operation must be a list of keys with their values")
        if op.type == INVOKE:
            begun[op.process] = op
        else:
            yield begun.pop(op.process), op
    yield from ((op, op.replace(type=INFO)) for op in begun.values())


def _is_well_formed(op: Op) -> bool:
    return isinstance(op.value, list) and all(isinstance(pair, list) and len(pair) == 2 for pair in op.value)


def _by_key(call: Op, end: Op, *, with_repeats: bool) -> Iterator[tuple[str, Any, OpType]]:
    """Yield name, value and outcome of the operations on single registers that an operation consists of.

    With ``with_repeats``, retries of a write are yielded too, as writes of unknown outcome.
    """
    if call.f in READS:
        if end.type == OK:
            for pair in end.value:
                yield READ, pair, OK
        return
    f = "cas" if call.f == "cas" else "write"
    notes = end.ext or {}
    if FOUND in notes:
        key, (expected, _) = call.value[0]
        found = notes[FOUND]  # a refusal that returns the expected value contradicts itself: nothing wrote this text
        yield READ, [key, f"not swapped at the expected value {found}" if found == expected else found], OK
    counted = notes.get(ATTEMPTS) or [UNCOUNTED if end.type == INFO else 1] * len(call.value)
    for pair, attempts in zip(call.value, counted, strict=True):
        yield f, pair, end.type if attempts else FAIL
        for _ in range(min(attempts, _MOST) - 1 if with_repeats else 0):
            yield f, pair, INFO


def _notes(history: History, invoked: int) -> dict[str, Any]:
    """Return ``ext`` of the completion of an operation."""
    completed = int(history.pair[invoked])
    return (history.op(completed).ext or {}) if completed >= 0 else {}
