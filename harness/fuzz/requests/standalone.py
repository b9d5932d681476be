"""Chooses the requests for the standalone Go program of a finding."""

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.checkers.fuzz.requests.judge import OTHER_BUILD
from quorumquake.cluster.tikv.clients.client_go.fuzz.sender import standalone_source
from quorumquake.harness.records.fuzz.steps import Trace


def source_of(trace: Trace, violation: Violation, about: str, keyspace: str) -> str:
    """Return a program that sends the requests of the build at fault, and looks for its answers to the marked steps."""
    ours, theirs = trace.outcomes, trace.against
    if violation.about == OTHER_BUILD and theirs:  # a crash has only the requests of its own build
        ours, theirs = theirs, ours
    numbered = [(step, sent) for step, outcome in enumerate(ours, start=1) for sent in outcome.sent]
    wrong = [place for place, (step, _) in enumerate(numbered) if step in violation.steps]
    if violation.rule == "feed-missing-write" and "wait" in trace.program.kinds and not violation.lacks_prewrite:
        wrong = []  # the program does not compare resolved timestamps, so it only prints them
    other = [sent for outcome in theirs for sent in outcome.sent]
    return standalone_source([sent for _, sent in numbered], wrong, about, keyspace=keyspace, other=other)
