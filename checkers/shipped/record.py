"""The parts of a run's record from which the proofs of the shipped findings argue."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, NamedTuple

from quorumquake.checkers.register.raw import FOUND, READS
from quorumquake.harness.core.broken_rule import BrokenRule
from quorumquake.harness.core.op import ATTEMPTS, FAIL, OK, Op
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.columns import INVOKE_CODE
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder


@dataclass
class RunRecord:
    """What the recognition reads of a run.

    Attributes:
        history: the history to which the anomalies refer.
        versions: for each component that took part, its versions; an empty text stands for an unknown one.
        commit: the value of ``--commit``.
        has_other_library: whether the library is the user's checkout or driver. Our proofs rest on the source that we
            have read, so they do not hold for it.
        folder: the run folder, for the trace of requests and the logs; None if the run has none.
        addresses: by the name of a server, the addresses at which clients reach it.
        settings: those of the stores, as lines of TOML; none if they are unknown.
        broken_rules: the rules that the stores have broken.
    """

    history: History
    versions: Mapping[str, Sequence[str]]
    commit: str = ""
    has_other_library: bool = False
    folder: RunFolder | None = None
    addresses: Mapping[str, Sequence[str]] = field(default_factory=dict)
    settings: Sequence[str] = ()
    broken_rules: Sequence[BrokenRule] = ()
    _parts: dict[object, Any] = field(default_factory=dict, init=False)

    def part[T](self, read: Callable[[RunFolder | None], T]) -> T:
        """Return what a capability's proof reads from the run folder. It is read once for all anomalies."""
        if read not in self._parts:
            self._parts[read] = read(self.folder)
        return self._parts[read]

    @cached_property
    def trace(self) -> RequestTrace | None:
        """The requests of the clients; None without a run folder."""
        return RequestTrace(self.folder) if self.folder else None

    @cached_property
    def faults(self) -> list[InjectedFault]:
        """The faults of the history."""
        return faults_of(self.history)

    @cached_property
    def resent_keys(self) -> set[object]:
        """The raw keys with a write that took several requests, and with none whose requests were not counted."""
        resent: set[object] = set()
        uncounted: set[object] = set()
        for call in self.history.ops(INVOKE_CODE):
            if call.f not in READS and isinstance(call.value, list):
                end = self.completion(call.index)
                keys = [key for key, _ in call.value]
                counts = (end.ext or {}).get(ATTEMPTS, ())
                resent.update(key for key, times in zip(keys, counts, strict=False) if times > 1)
                uncounted.update(keys if not counts and end.type not in (OK, FAIL) else ())
                resent.update(keys if was_refused_in_retry(call, end) else ())
        return resent - uncounted

    def completion(self, invoked: int) -> Op:
        """Return the completion of the operation at this position, or its invocation if it is still open."""
        return self.history.op(max(int(self.history.pair[invoked]), invoked))


class Proof(NamedTuple):
    """How a run shows that an anomaly is a shipped finding.

    Attributes:
        holds: whether the record proves the finding's cause.
        sign: a part of the symptom that ``findings.toml`` cannot express. It proves nothing.
    """

    holds: Callable[[Anomaly, RunRecord], bool]
    sign: Callable[[Anomaly, RunRecord], bool] = lambda _anomaly, _record: True


def was_refused_in_retry(call: Op, end: Op) -> bool:
    """Return whether one request of a swap may have taken effect, and another one then found an unexpected value."""
    notes = end.ext or {}
    return FOUND in notes and any(notes.get(ATTEMPTS, ())) and notes[FOUND] != call.value[0][1][0]
