"""Builds the anomaly of a stall: its name, its facts and its sentences."""

from collections.abc import Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.stalls.promise import OF_ONE_MEMBER
from quorumquake.checkers.stalls.sweeps import Stall
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.text import instant, listed, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.records.stalls.probes import WITHOUT_WRITE, Attempt, FirstLook, Kind, ReplicaState

_SYMPTOMS: Final[frozendict[Kind, str]] = frozendict({
    "timestamps": "PD gave no current timestamp",
    "region": "region {region} did not serve",
    "key": "key {name} in region {region} could not be read and locked",
    "resolved-ts": "the resolved timestamp of region {region} stood still on {node}",
    "replica": "the replica of region {region} on {name} was stuck",
    "library": "the client library failed to write key {name}",
    "member": "the member {name} of PD did not follow its leader",
    "route": "without a write, PD and the replicas of region {region} disagreed",
    "agreement": "without a write, the replica of region {region} on {name} did not agree with a leader",
    "read": "without a write, the replica of region {region} on {name} served no read",
    "safe-ts": "without a write, the safe timestamp of region {region} stayed behind on {name}",
})
_NAMES: Final[frozendict[Kind, str]] = frozendict({
    "member": "stalled-agreement",
    "route": "stalled-agreement",
    "read": "stalled-read",
    "safe-ts": "stalled-safe-ts",
})
_OF_ANY_SERVER: Final = ("stalled-timestamps", "stalled-region", "stalled-key")
_ERROR: Final = 300  # characters


def symptom_of(attempt: Attempt) -> str:
    """Return half a sentence that names what failed."""
    return _SYMPTOMS[attempt.kind].format(region=attempt.region, name=printable(attempt.name), node=attempt.node)


def name_of(stall: Stall) -> str:
    """Return the name of a stall's anomaly."""
    return _NAMES.get(stall.last.kind, f"stalled-{stall.last.kind}")


def summary_of(stall: Stall) -> str:
    """Return half a sentence with the symptom and its time."""
    return f"{symptom_of(stall.last)} for {(stall.end - stall.start) // SECOND} s from {instant(stall.start)} on"


def facts_of(stall: Stall) -> Facts:
    """Return the facts of a proved stall. The nodes are the stuck server, or else all, with the last asked first."""
    last, replicas = stall.last, (stall.proof and stall.proof.replicas) or {}
    if last.kind in OF_ONE_MEMBER:
        stuck = (last.name,)
    elif last.kind == "resolved-ts":
        stuck = (last.node,)
    else:
        stuck = ()
    applied = {node: state.applied for node, state in replicas.items() if isinstance(state, ReplicaState)}
    is_of_log = last.kind in ("replica", "agreement")
    is_behind = is_of_log and last.name in applied and applied[last.name] < max(applied.values())
    own = Facts(
        nodes=stuck or tuple(dict.fromkeys(filter(None, (last.node, *sorted(replicas))))),
        regions=(last.region,) if last.region else (),
        stored_keys=(last.name,) if last.kind in ("key", "library") else (),
        applied=applied[last.name] if is_behind else 0,
    )
    return own | replace(Facts.of_message(last.error), regions=())


def last_error(name: str, facts: Facts) -> str:
    """Return a sentence on the last error of the stall with this name and these facts."""
    asked = f" from {facts.node}" if name in _OF_ANY_SERVER else ""
    return f"The last error{asked}: {printable(facts.message, _ERROR).rstrip('.')}."


def explain(stall: Stall, faults: Sequence[InjectedFault]) -> str:
    """Return the explanation of a proved stall."""
    proof = stall.proof
    assert proof is not None
    although = f"{proof.node} served direct requests" if proof.kind == "library" else "a majority was healthy"
    sentences = [
        f"{summary_of(stall)}, although {although}; the bound is {stall.bound_ns / SECOND:g} s.",
        cause_of(stall.start, faults),
        last_error(name_of(stall), facts_of(stall)),
        describe_replicas(proof.region, proof.replicas or {}),
        "It then recovered while the probes went on." if stall.has_recovered else "",
    ]
    return " ".join(filter(None, sentences))


def describe_look(look: FirstLook) -> str:
    """Return half a sentence on what has passed without a write, and on what was not judged."""
    passed = [f"{look.passed[kind]} x {name}" for kind, name in WITHOUT_WRITE.items() if kind in look.passed]
    text = f"passed before any write in {(look.end - look.start) / SECOND:.0f} s: {', '.join(passed) or 'nothing'}"
    return f"{text}; not judged: {describe_probes(look.unjudged)}" if look.unjudged else text


def describe_probes(numbers: Mapping[str, int]) -> str:
    """Return a list of probes without a write that have no verdict, with the reasons."""
    return ", ".join(f"{number} x {printable(what, 200)}" for what, number in numbers.items())


def describe_replicas(region: int, replicas: Mapping[str, ReplicaState | str]) -> str:
    """Return a sentence on what the replicas of a region, or the members of PD, said at the bound."""
    states = "; ".join(f"{printable(node)}: {_state(state)}" for node, state in sorted(replicas.items()))
    return f"At the bound, the {'replicas' if region else 'members'} said: {states}."


def cause_of(start: int, faults: Sequence[InjectedFault]) -> str:
    """Return a sentence on the fault under or after which a stall began."""
    earlier = [fault for fault in faults if fault.error is None and fault.start_ns <= start]
    if not earlier:
        return "No fault preceded it."
    fault = max(earlier, key=lambda fault: (min(fault.end_ns, start), fault.start_ns))
    name = f"{fault.kind} on {listed(fault.targets)}" if fault.targets else fault.kind
    if fault.end_ns > start:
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
