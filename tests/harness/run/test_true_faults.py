"""Holds drawn scenarios, and what their runs record, against what really happened in the simulator.

The expectations come from the text of the scenario and from the manual, and share no code with the nemesis.
"""

import itertools
from typing import NamedTuple

import pytest

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.shrink.simulated import simulate_and_judge
from tests.support.properties import SEEDS
from tests.support.truth.faults import DEAD, PAUSED, FaultTruth, Thing, recording_faults
from tests.support.truth.scenarios import PDS, ROLES, SERVERS, STORES, Step, draw_scenario

CLIENT = "client-0"  # stands for all clients
MACHINES = (*SERVERS, CLIENT)
SLACK = SECOND  # a step may begin so much later without a warning


class Done(NamedTuple):
    """One round of a step, and what the history says of it."""

    step: Step
    fault: InjectedFault
    in_force: int

    @property
    def start(self) -> int:
        return self.fault.start_ns

    @property
    def repair(self) -> int:
        return self.fault.removal_ns or self.fault.end_ns


def ns(seconds: float) -> int:
    return round(seconds * SECOND)


def listed(side) -> list[str]:
    return [side] if isinstance(side, str) else side


class Case:
    """A drawn scenario after its run."""

    def __init__(self, seed: int, folder) -> None:
        self.drawn = draw_scenario(seed)
        with recording_faults() as truth:
            self.results, history = simulate_and_judge(self.drawn.spec(folder))
        self.truth: FaultTruth = truth
        ops = map(history.op, range(history.n))
        self.client_since = next(op.time for op in ops if op.process == 0)  # it connects for its first operation
        self.is_excused = any(verdict.checker == "scenario" for verdict in self.results.verdicts)
        steps = {step["name"]: step for step in self.drawn.steps}
        ends = [op for op in history.nemesis_ops() if op.f.startswith("start-") and "evidence" in op.value]
        self.done: list[Done] = []
        for fault in faults_of(history):
            if not fault.error:
                name = fault.plan["step_name"]
                end = next(op for op in ends if op.value["step_name"] == name and op.time >= fault.start_ns)
                self.done.append(Done(steps[name], fault, end.time))

    def rounds(self, name: str) -> list[Done]:
        return [done for done in self.done if done.step["name"] == name]

    def nodes(self, entry: str, done: Done) -> set[str]:
        """Return the nodes that an entry stands for; for a role, those that may have it."""
        leaders = self.truth.leaders[done.start]
        running = {node for node in SERVERS if not self.truth.at(("process", node), done.start - 1)}
        if earlier := [other for other in self.rounds(entry) if other.in_force <= done.start]:
            return set(earlier[-1].fault.targets)
        if entry == "most-leaders":
            others = [other for other in self.done if other is not done and other.step["kind"] in ("kill", "pause")]
            held = {node for o in others if o.start <= done.start <= o.fault.end_ns for node in o.fault.targets}
            most = max((leaders.regions[node] for node in running - held if node in STORES), default=0)
            return {node for node in STORES if leaders.regions[node] >= most}
        return {
            "stores": set(STORES),
            "pds": set(PDS),
            "clients": {CLIENT},
            "pd-leader": {leaders.pd},
            "pd-follower": set(PDS) - {leaders.pd} if leaders.pd else set(),
            "region-leader": {leaders.of_first_key},
        }.get(entry, {node for node in SERVERS if entry in (node, f"zone={self.truth.zones[node]}")})

    def links(self, done: Done) -> list[tuple[str, str]]:
        step, targets = done.step, set(done.fault.targets)
        direction = step.get("direction", "both")
        if "to" in step:
            others = {node for entry in listed(step["to"]) for node in self.nodes(entry, done)}
        elif direction == "both" and step["kind"] != "partition":
            others = set(MACHINES)
        else:
            others = set(SERVERS) - targets
        out = [(a, b) for a in targets for b in others if a != b]
        return out * (direction != "in") + [(b, a) for a, b in out] * (direction != "out")

    def harm(self, done: Done) -> dict[Thing, int]:
        """Return what a step does to each thing, by its text."""
        step, kind = done.step, done.step["kind"]
        delay = step.get("delay_ms", 0) * MILLISECOND
        if kind in ("kill", "pause", "disk-latency"):
            what, value = {"kill": ("process", DEAD), "pause": ("process", PAUSED)}.get(kind, ("sync", delay))
            return {(what, node): value for node in done.fault.targets}
        if kind == "partition":  # the clients lose all messages instead
            return dict(
                (("loss", *ends), 1_000_000) if CLIENT in ends else (("cut", *ends), 1) for ends in self.links(done)
            )
        values = {"loss": step.get("loss_ppm", 0), "delay": delay}
        return {(what, *ends): value for ends in self.links(done) for what, value in values.items()}


def assert_named_targets(case: Case) -> None:
    for done in case.done:
        entries, hit = listed(done.step["on"]), set(done.fault.targets)
        choices = [
            [{node} for node in case.nodes(entry, done)] if entry in ROLES else [case.nodes(entry, done)]
            for entry in entries
        ]
        assert hit in [set().union(*choice) for choice in itertools.product(*choices)], f"wrong target: {done}"


def assert_worst_fault_counts(case: Case) -> None:
    """While a fault begins or ends, a thing may have it or not. At all other times, its state is certain."""
    harms = [(done, case.harm(done)) for done in case.done]
    things = {thing for thing in case.truth.changes if {*thing[1:]} <= {*MACHINES}}
    for thing in sorted(things.union(*(harm for _, harm in harms))):
        acting = [(done, harm[thing]) for done, harm in harms if thing in harm]
        edges = {time for done, _ in acting for time in (done.start, done.in_force + 1, done.repair - 1)}
        edges |= {done.fault.end_ns + 1 for done, _ in acting}
        for time in edges.union(time for time, _ in case.truth.changes.get(thing, ())):
            possible = [value for done, value in acting if done.start <= time <= done.fault.end_ns]
            certain = max((value for done, value in acting if done.in_force < time < done.repair), default=0)
            if thing[0] == "process" and any(v == DEAD and d.repair <= time <= d.fault.end_ns for d, v in acting):
                certain = 0 if certain == PAUSED else certain  # a process must start before it can be frozen
            if CLIENT in thing and time < case.client_since:
                certain = 0
            found = case.truth.at(thing, time)
            assert found >= certain, f"cancelled fault: {thing} is {found} at {time}, and not {certain}"
            assert found in (0, *possible), f"unrecorded fault: {thing} is {found} at {time}"


def assert_journal_comes_first(case: Case) -> None:
    """At any moment, the journal has an open entry for each unsound thing."""
    truth = case.truth
    for thing, changes in truth.changes.items():
        ends = {"clients" if end not in SERVERS else end for end in thing[1:]}
        for time in {time for time, _ in (*changes, *truth.journal)}:
            if truth.at(thing, time):
                effects = [effects for since, effects in truth.journal if since <= time][-1]
                assert any(_covers(effect, thing[0], ends) for effect in effects), f"no entry for {thing} at {time}"
    assert not truth.journal[-1][1]


def _covers(effect: dict, what: str, ends: set[str]) -> bool:
    if "node" in effect:
        return {effect["node"]} == ends and (what == "sync") == (effect["type"] == "SyncsDelayed")
    if "nodes" in effect:
        return what in ("loss", "delay") and not ends.isdisjoint(effect["nodes"])
    return any(set(link) == ends for link in effect["cut"]["links"])


def due_of(case: Case, done: Done) -> int:
    step, rounds = done.step, case.rounds(done.step["name"])
    if done is not rounds[0]:
        return rounds[0].fault.end_ns
    if "after" in step:
        return case.rounds(step["after"])[-1].fault.end_ns + ns(step["at"])
    return (case.rounds(step["with"])[0].in_force if "with" in step else 0) + ns(step["at"])


def assert_times_or_unknown(case: Case) -> None:
    if case.is_excused:
        return
    assert len(case.done) == sum(step.get("repeat", 1) for step in case.drawn.steps)
    late = [done for done in case.done if done.start > due_of(case, done) + SLACK]
    assert len(late) == sum("s late" in warning for warning in case.results.warnings)
    for done in case.done:
        due, length = due_of(case, done), ns(done.step["for"])
        assert (done.fault.verified, done.fault.removal_verified) == (True, True), done
        assert done.start >= due
        assert length - SLACK <= done.repair - done.start <= length + done.in_force - done.start + SLACK, done
        for other in case.done:
            other_due = due_of(case, other)
            if due + length == other_due:
                assert done.fault.end_ns <= other.start, f"{other} does not follow the repair of {done}"
            if due + SLACK < other_due:
                assert done.start <= other.start, f"{other} has overtaken {done}"
            if due <= other_due < due + length - SLACK:
                assert other.start < done.repair, f"{other} does not overlap {done}"


def assert_no_false_alarm(case: Case) -> None:
    assert case.results.valid is not False
    needs_luck = any(
        step["kind"] == "disk-latency" or {*listed(step["on"])} & {*ROLES} for step in case.drawn.steps
    )  # a server that runs, or a leader
    assert needs_luck or not case.is_excused, case.results.verdicts[-1].note


CHECKS = (
    assert_named_targets,
    assert_worst_fault_counts,
    assert_times_or_unknown,
    assert_journal_comes_first,
    assert_no_false_alarm,
)


@pytest.mark.long
@pytest.mark.parametrize("seed", range(25 * SEEDS))
def test_a_run_does_what_its_scenario_says_and_records_what_it_does(seed, tmp_path):
    print(draw_scenario(seed).text)  # noqa: T201 (pytest shows it after a failure)
    try:
        case = Case(seed, tmp_path)
    except UsageError:  # such as a link from a node to itself
        assert any("to" in step for step in draw_scenario(seed).steps)
        return
    for check in CHECKS:
        check(case)
