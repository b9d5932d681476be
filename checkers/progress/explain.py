"""The sentences about a stall."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.progress.stalls import Stall
from quorumquake.harness.core.probes import Attempt, Kind, ReplicaState
from quorumquake.harness.core.text import instant, listed, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault

_SYMPTOMS: Final[dict[Kind, str]] = {
    "timestamps": "PD gave no current timestamp",
    "region": "region {region} did not serve",
    "key": "key {name} in region {region} could not be read and locked",
    "resolved-ts": "the resolved timestamp of region {region} stood still on {node}",
    "replica": "the replica of region {region} on {name} was stuck",
    "library": "the client library failed to write key {name}",
}
_ERROR: Final = 300  # characters


def symptom_of(attempt: Attempt) -> str:
    """Return half a sentence that names what failed."""
    return _SYMPTOMS[attempt.kind].format(region=attempt.region, name=printable(attempt.name), node=attempt.node)


def summary_of(stall: Stall) -> str:
    """Return half a sentence with the symptom and its time."""
    return f"{symptom_of(stall.last)} for {(stall.end - stall.start) // SECOND} s from {instant(stall.start)} on"


def explain(stall: Stall, bound_ms: int, faults: Sequence[InjectedFault]) -> str:
    """Return the explanation of a proved stall."""
    proof = stall.proof
    assert proof is not None
    although = f"{proof.node} served direct requests" if proof.kind == "library" else "a majority was healthy"
    replicas = "; ".join(f"{node}: {_state(each)}" for node, each in sorted((proof.replicas or {}).items()))
    asked = f" from {stall.last.node}" if proof.kind in ("timestamps", "region", "key") else ""
    sentences = [
        f"{summary_of(stall)}, although {although}; the bound is {bound_ms / 1000:g} s.",
        _cause(stall, faults),
        f"The last error{asked}: {printable(stall.last.error, _ERROR).rstrip('.')}.",
        f"At the bound, the {'members' if proof.kind == 'timestamps' else 'replicas'} said: {replicas}.",
        "It then recovered while the probes went on." if stall.has_recovered else "",
    ]
    return " ".join(filter(None, sentences))


def _cause(stall: Stall, faults: Sequence[InjectedFault]) -> str:
    earlier = [each for each in faults if each.error is None and each.start_ns <= stall.start]
    if not earlier:
        return "No fault preceded it."
    fault = max(earlier, key=lambda each: (min(each.end_ns, stall.start), each.start_ns))
    name = f"{fault.kind} on {listed(fault.targets)}" if fault.targets else fault.kind
    if fault.end_ns > stall.start:
        return f"It began under the fault {name}, in force since {instant(fault.start_ns)}."
    return f"The last fault before it was {name}, which ended at {instant(fault.end_ns)}."


def _state(state: ReplicaState | str) -> str:
    if isinstance(state, str):
        return printable(state)
    words = [
        f"{state.role} in term {state.term}",
        "" if state.role == "leader" else f"leader {state.leader or 'unknown'}",
        f"log up to {state.last}, committed {state.committed}, applied {state.applied}",
        f"merging into region {state.merges_into}" if state.merges_into else "",
        "hibernating" if state.hibernates else "",
    ]
    return ", ".join(filter(None, words))
