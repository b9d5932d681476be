"""Where the time of a failure went, and which timers governed the waits.

A step names a setting only if the failure is one in which that timer runs, and the wait lies in the timer's range.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from quorumquake.checkers.drill.down import Downtime
from quorumquake.checkers.drill.failure_times import FailureTimes, seconds
from quorumquake.checkers.drill.record import DrillRecord
from quorumquake.harness.core.durations import parse_duration
from quorumquake.harness.core.text import count, listed, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.drill.entries import Event, Regions, Started
from quorumquake.harness.records.drill.table import Seconds, Step

_SILENCING: Final = ("kill", "pause", "partition", "zone-loss")
_OF_PD: Final = ("pd-dies", "pd-cut-off")  # older drills named the member, and not its role
_OF_FAULT: Final = ("The fault took effect", "The fault was repaired")
_OF_DISASTER: Final = ("The servers were lost", "The recovery had ended")
_OF_STEPS: Final = ("The first step began", "The last step ended")
_OUTAGES: Final = 8  # the most outages that a row lists
_FAULTS: Final = 12  # likewise for faults
_SLACK_S: Final = 1.0  # for the vote, the report to PD, and the polls of PD

_TICK: Final = "raftstore.raft-base-tick-interval"
_TICKS: Final = "raftstore.raft-election-timeout-ticks"
_MOST_TICKS: Final = "raftstore.raft-max-election-timeout-ticks"
_HEARTBEAT_TICKS: Final = "raftstore.raft-heartbeat-ticks"
_SIMULATED: Final = "simulated election timeout"
_LEASE: Final = "pd.lease"
_PD_ELECTION: Final = "pd.election-interval"
_INSPECT: Final = "raftstore.inspect-interval"
_STORE_HEARTBEAT: Final = "raftstore.pd-store-heartbeat-tick-interval"
# TiKV at most doubles a slow score after each round of 30 inspections, so from 1 it reaches 100 in the seventh round.
_ROUND: Final = 30
_ROUNDS: Final = 7


class _Settings:
    """The timers of a drill. Each method returns the settings that explain a wait, or nothing."""

    def __init__(self, texts: Mapping[str, str]) -> None:
        self._texts = texts

    def _value(self, name: str) -> float:
        """Return a number, or a time in seconds; 0 if it is missing, or differs between the servers."""
        return (parse_duration(self._texts.get(name, "")) or 0) / SECOND

    def _if_within(self, wait: Seconds, low: float, high: float, *names: str) -> str:
        fits = all(map(self._value, names)) and low - _SLACK_S <= wait.least and wait.most <= high + _SLACK_S
        return ", ".join(f"{name} = {printable(self._texts[name], 40)}" for name in names) if fits else ""

    def election(self, wait: Seconds) -> str:
        """Explain a region's election. A follower waits one to two timeouts after the leader's last heartbeat."""
        if timeout := self._value(_SIMULATED):
            return self._if_within(wait, timeout, 2 * timeout, _SIMULATED)
        tick, ticks = self._value(_TICK), self._value(_TICKS)
        low, high = ticks - self._value(_HEARTBEAT_TICKS), self._value(_MOST_TICKS) or 2 * ticks
        return self._if_within(wait, low * tick, high * tick, _TICK, _TICKS)

    def pd_election(self, wait: Seconds) -> str:
        """Explain PD's election. PD renews its lease after a third of its time, and etcd may have to elect first."""
        lease = self._value(_LEASE)
        return self._if_within(wait, lease * 2 / 3, lease + 2 * self._value(_PD_ELECTION), _LEASE, _PD_ELECTION)

    def eviction(self, wait: Seconds) -> str:
        """Explain an eviction. The slow score must reach 100, and a heartbeat must report it to PD."""
        round_s = _ROUND * self._value(_INSPECT)
        return self._if_within(
            wait, (_ROUNDS - 1) * round_s, (_ROUNDS + 1) * round_s + self._value(_STORE_HEARTBEAT), _INSPECT
        )


def steps_of(started: Started, record: DrillRecord, downtime: Downtime) -> list[Step]:
    """Return what happened after the start of a fault, in order. PD reports an election a moment after it happened."""
    times = downtime.times
    settings = _Settings(record.begin.settings if record.begin else {})
    events = [event for event in record.events if times.start < event.time <= times.end]
    first, last = _OF_STEPS if times.has_steps else _OF_DISASTER if record.recovered else _OF_FAULT
    steps = [
        *(_step_of(event, started.failure, times, settings) for event in events),
        *(_fault_steps(times) if times.has_steps else _leader_steps(record, times, settings)),
        *_client_steps(downtime),
        *_state_steps(record, times),
        Step(last, times.after_fault(times.repair, times.repaired)),
    ]
    return [Step(first, seconds(0, times.effect - times.start)), *sorted(steps, key=lambda step: step.at.most)]


def _silences(times: FailureTimes) -> bool:
    """Whether the failure is one fault, after which the other servers hear nothing of its targets."""
    are_whole = all(fault.kind in _SILENCING and "direction" not in fault.plan for fault in times.faults)
    return are_whole and not times.has_steps


def _step_of(event: Event, failure: str, times: FailureTimes, settings: _Settings) -> Step:
    at, node = times.after_fault(event.since, event.time), printable(event.node, 40)
    is_during = event.time < times.repair
    if event.kind == "pd-leader":
        hits_leader = any(fault.plan.get("on") == "pd-leader" or fault.kind == "zone-loss" for fault in times.faults)
        fits = is_during and _silences(times) and (hits_leader or failure in _OF_PD)
        return Step(f"{node} became PD's leader", at, settings.pd_election(at) if fits else "")
    if event.kind == "evicted":
        hangs = not times.has_steps and all(fault.kind.endswith("disk-stall") for fault in times.faults)
        fits = is_during and hangs and event.node in times.nodes
        return Step(f"PD began to evict {node} as slow", at, settings.eviction(at) if fits else "")
    return Step(f"The eviction of {node} ended", at)


def _fault_steps(times: FailureTimes) -> Iterator[Step]:
    """Yield the start and the repair of each fault, if there are several, and the state for which it has waited."""
    for number, fault in enumerate(times.faults[:_FAULTS] if times.faults[1:] else (), start=1):
        what = printable(f"Step {number} ({' of '.join(filter(None, (fault.kind, listed(fault.targets))))})", 120)
        waited = f"; it waited {printable(fault.plan['waited'], 200)}" if "waited" in fault.plan else ""
        yield Step(f"{what} began{waited}", times.after_fault(fault.start_ns, fault.start_ns))
        if fault.lasting and fault.end_ns < times.repaired:
            yield Step(f"{what} was repaired", times.after_fault(fault.removal_ns or fault.end_ns, fault.end_ns))


def _state_steps(record: DrillRecord, times: FailureTimes) -> Iterator[Step]:
    for change in record.changes_of_state():
        if change.time > times.start:
            yield Step(f"PD's state became {printable(change.state, 20)}", times.after_fault(change.since, change.time))


def _leader_steps(record: DrillRecord, times: FailureTimes, settings: _Settings) -> Iterator[Step]:
    """Yield when the first and the last accounts had left the failed stores, if that was before the repair."""
    before = record.regions_at(times.start)
    if before is None or not (held := _accounts_led(before, times.nodes)):
        return
    regions = count(len({before.of_accounts[account] for account in held}), "region")
    left = held
    for snapshot in record.snapshots:
        if times.start < snapshot.time <= times.repair and left:
            still = left & _accounts_led(snapshot, (*times.nodes, None))
            if still != left and (left == held or not still):
                which = "the last of " if left != held else "the first of " if still else ""
                at = times.after_fault(snapshot.since, snapshot.time)
                is_evicted = any(
                    event.kind == "evicted" and times.start < event.time <= snapshot.time for event in record.events
                )
                setting = settings.election(at) if _silences(times) and not is_evicted else ""
                yield Step(f"PD reported a new leader for {which}the {regions} that the fault had hit", at, setting)
            left = still


def _accounts_led(snapshot: Regions, nodes: tuple[str | None, ...]) -> set[int]:
    return {account for account, region in enumerate(snapshot.of_accounts) if snapshot.leaders.get(region) in nodes}


def _client_steps(downtime: Downtime) -> Iterator[Step]:
    times = downtime.times
    for outage in downtime.outages[:_OUTAGES]:
        if outage.served > times.effect:
            yield Step("Writes began to fail or to wait", times.after_fault(outage.served, outage.proven))
        parts = [part for part in downtime.of_regions if outage.onset <= part.onset <= outage.last]
        first = min(parts, key=lambda part: part.back)
        if first.back < outage.last:
            yield Step(
                "The clients' first success in a region that was down", times.after_fault(first.last, first.back)
            )
        if outage.back <= times.limit:
            yield Step("All regions took writes again", times.after_fault(outage.last, outage.back))
