"""The first look: checks every replica, and PD, before any probe writes.

A write renews the index that a safe timestamp waits for, and wakes a hibernating region. A read can wake it too. So a
region first gets only questions that its stores answer from memory, and gets reads once its replicas agree.
"""

import math
from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.stalls.explain import symptom_of
from quorumquake.cluster.api.stalls import Answer, Route, SafeTs
from quorumquake.cluster.api.store import LOGICAL_BITS
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.records.stalls.probes import WITHOUT_WRITE, Attempt, FirstLook, Kind, ReplicaState, Subject
from quorumquake.harness.stalls import agreement
from quorumquake.harness.stalls.prober import SWEEP_NS, Prober
from quorumquake.harness.system.aio import all_of

_GRACE_NS: Final = 6 * SWEEP_NS  # in which a probe may still pass although the cluster promises nothing
_NO_STATE: Final = "a server does not reveal its state"
_HAS_ENDED: Final = "a server has ended"
_NAMES: Final = frozendict({"timestamps": "timestamp of PD", **WITHOUT_WRITE})
_QUIET_SHARE: Final = 4  # of the bound; a sound cluster often needs an election, or a round of resolved timestamps


@dataclass
class _Goal:
    """The index that the replicas of a region must apply, for the ``epoch`` at which its leader had committed it."""

    epoch: tuple[int, int]
    index: int


class FirstLookProbe:
    """Follows the regions that PD lists at the start, until each has passed, has stalled or cannot be judged.

    Args:
        patience: a failure that proves no stall gets so many times its deadline.
        ended: returns the servers that have ended for good. The checker of the servers judges that.
    """

    def __init__(self, prober: Prober, notice: WaitNotice, patience: int, ended: Callable[[], Collection[str]]) -> None:
        self._prober = prober
        self._notice = notice
        self._patience = patience
        self._ended = ended
        self._timers = prober.record.begin.timers
        self._present = 0  # PD's first timestamp
        self._open: set[int] | None = None
        self._goals: dict[int, _Goal] = {}  # by region; 0 is PD
        self._passed: set[Subject] = set()
        self._skipped: dict[Subject, str] = {}  # with the reason
        self._unpromised: set[Subject] = set()  # of the last sweep

    async def look(self) -> None:
        """Probe until no failure has time left, and record the outcome. A sweep without a failure is the last."""
        prober = self._prober
        start = prober.clock.now()
        # By subject and limit, so that a brief failure of a probe itself does not end the longer wait for a stall.
        waited: Counter[tuple[Subject, int]] = Counter()
        while True:
            began = prober.clock.now()
            self._unpromised.clear()
            attempts = await prober.sweep(self._probe, self._probe_members)
            failed = [attempt for attempt in attempts if attempt.error and not attempt.is_late]
            waits = {(attempt.subject, self._limit_ns(attempt.subject)): attempt for attempt in failed}
            waited.update(dict.fromkeys(waits, prober.clock.now() - began))
            left = {(subject, limit): limit - waited[subject, limit] for subject, limit in waits}
            longest = max(left, key=left.__getitem__, default=None)
            if longest is None or left[longest] <= 0:
                break
            self._notice.waits(symptom_of(waits[longest]), prober.clock.now() - start, left[longest])
        await prober.forget_requests()
        self._record(start, failed)

    def _limit_ns(self, subject: Subject) -> int:
        """Return for how long a subject that has just failed may go on doing so."""
        if subject in self._unpromised:
            return _GRACE_NS
        if (stall := self._prober.stalls.current.get(subject)) is None:  # the probe itself failed, or a fault is left
            return self._prober.bound_ns
        return 0 if stall.proof else self._patience * stall.bound_ns

    def _record(self, start: int, failed: list[Attempt]) -> None:
        errors = {attempt.subject: attempt.error for attempt in failed}
        unjudged = self._skipped | {subject: errors[subject] for subject in errors.keys() & self._unpromised}
        undecided = {
            attempt.subject: "no steady failure up to the deadline" if attempt.voters else attempt.error
            for attempt in failed
            if attempt.subject not in unjudged and self._limit_ns(attempt.subject)
        }
        passed = Counter(kind for kind, _, _ in self._passed - errors.keys() - unjudged.keys())
        tallies = dict(sorted(passed.items())), _tally(unjudged), _tally(undecided)
        self._prober.record.add(FirstLook(start, self._prober.clock.now(), *tallies))

    def _judged(self, attempt: Attempt, deadline_ms: int) -> Attempt:
        """Note whether the attempt passed. A failure gets its deadline."""
        if not attempt.error or attempt.is_late:
            self._passed.add(attempt.subject)
            return attempt if attempt.error else Attempt(*attempt.subject, attempt.node)
        self._passed.discard(attempt.subject)
        return replace(attempt, deadline_ms=deadline_ms)

    def _skip(self, kind: Kind, region: int, name: str, why: str) -> list[Attempt]:
        self._skipped[kind, region, name] = why
        return []

    def _goal(self, region: int, of_leader: ReplicaState) -> int:
        goal = self._goals.get(region)
        if goal is None or goal.epoch != of_leader.epoch:
            goal = self._goals[region] = _Goal(of_leader.epoch, of_leader.committed)
        return goal.index

    # PD.

    async def _probe_members(self) -> list[Attempt]:
        probes = self._prober.probes
        members = await probes.members()
        answers = dict(zip(members, await all_of(map(probes.member_state, members)), strict=True))
        states = {member: answer for member, answer in answers.items() if isinstance(answer, ReplicaState)}
        leader = agreement.leader_of(states)
        attempts: list[Attempt] = []
        for member in members:
            if member not in states and member in self._ended():
                attempts += self._skip("member", 0, member, _HAS_ENDED)
                continue
            if member not in states or not leader:  # an election fails the probe of the timestamps
                attempts.append(Attempt("member", 0, member, leader, _NO_STATE if leader else "PD has no leader"))
                continue
            error = agreement.why_member_differs(states[member], leader, states[leader], self._goal(0, states[leader]))
            attempt = Attempt("member", 0, member, leader, error, mark=states[member].applied, replicas=answers)
            attempts.append(self._judged(replace(attempt, voters=(tuple(members),)), self._timers.bound_ms))
        return attempts

    # Regions.

    async def _probe(self, route: Route) -> list[Attempt]:
        if self._open is None:  # PD's own merges and splits must not prolong the first look
            self._open = {region.id for region in self._prober.routes}
            self._present = self._prober.ts
        if route.id not in self._open:
            return []
        attempts = await self._probe_region(route)
        if all(attempt.is_late or not attempt.error for attempt in attempts):
            self._open.discard(route.id)
        return attempts

    async def _probe_region(self, route: Route) -> list[Attempt]:
        answers = await self._prober.replicas(route)
        failures = {answer.outcome for answer in answers.values() if isinstance(answer, Answer)} - {"not-leader"}
        if "unsupported" in failures:
            return self._skip("agreement", route.id, "", _NO_STATE)
        if failures and any(store in self._ended() for store in route.peers):
            return self._skip("agreement", route.id, "", _HAS_ENDED)
        if failures:
            return [Attempt("agreement", route.id, error=_NO_STATE)]
        states = {store: answer for store, answer in answers.items() if isinstance(answer, ReplicaState)}
        leader = agreement.leader_of(states)
        sleep_ms = self._timers.sleep_ms if agreement.may_sleep(states, route) else 0

        outdated = agreement.why_outdated(route, states)
        other_leader = f"PD takes {route.leader or 'no store'} for the leader" if leader != route.leader else ""
        view = _attempt(("route", route.id, ""), route, leader, outdated or other_leader)
        of_pd = [self._judged(view, self._timers.route_ms + sleep_ms)] if leader or outdated else []
        if outdated:
            return of_pd
        of_replicas = [
            self._judged(attempt, self._timers.bound_ms + sleep_ms) for attempt in self._compare(route, states)
        ]
        if any(attempt.error for attempt in of_replicas):
            return [*of_pd, *of_replicas]
        readers = [store for store in route.peers if store not in route.witnesses]
        safe = await self._probe_safe_timestamps(route, leader, readers)
        reads = await all_of(self._read(route, leader, store) for store in self._left("read", route, readers))
        return [*of_pd, *of_replicas, *safe, *reads]

    def _compare(self, route: Route, states: dict[str, ReplicaState]) -> list[Attempt]:
        leader = agreement.leader_of(states)
        if not leader:
            return [_attempt(("agreement", route.id, min(route.peers)), route, "", "no replica leads")]
        goal = self._goal(route.id, states[leader])
        errors = {store: agreement.why_replica_differs(route, states, store, goal) for store in route.peers}
        applied = {store: state.applied for store, state in states.items()}
        return [
            _attempt(("agreement", route.id, store), route, leader, error, applied.get(store, 0))
            for store, error in errors.items()
        ]

    def _left(self, kind: Kind, route: Route, stores: list[str]) -> list[str]:
        return [store for store in stores if (kind, route.id, store) not in self._passed]

    async def _read(self, route: Route, leader: str, store: str) -> Attempt:
        subject: Subject = ("read", route.id, store)
        answer = await self._prober.read(subject, route)
        return self._judged(self._prober.attempt(subject, route, leader, answer), self._timers.bound_ms)

    async def _probe_safe_timestamps(self, route: Route, leader: str, stores: list[str]) -> list[Attempt]:
        """Ask the leader, and once it has passed the followers, which get their safe timestamps from it."""
        if not self._timers.resolved_ms or leader not in stores:
            return []
        attempts: list[Attempt] = []
        for group in ([leader], stores):
            asked = (self._probe_safe_ts(route, leader, store) for store in self._left("safe-ts", route, group))
            attempts += [attempt for of_store in await all_of(asked) for attempt in of_store]
            if ("safe-ts", route.id, leader) not in self._passed:
                break
        return attempts

    async def _probe_safe_ts(self, route: Route, leader: str, store: str) -> list[Attempt]:
        probes = self._prober.probes
        subject: Subject = ("safe-ts", route.id, store)
        safe = await probes.safe_ts(route, store)
        if isinstance(safe, Answer):
            has_none = safe.outcome == "unsupported"
            return self._skip(*subject, "the store keeps none") if has_none else [Attempt(*subject, leader, _NO_STATE)]
        goal, what = self._present, "the present"
        if safe.ts < goal:
            scan = await probes.oldest_lock(route, leader, goal)
            if scan.outcome not in ("served", "locked"):
                return [Attempt(*subject, leader, "the locks cannot be scanned")]
            if scan.lock:  # a pipelined transaction holds it just below its start_ts
                goal, what = scan.lock.start_ts - 1, f"the lock of transaction {scan.lock.start_ts}"
        if safe.ts >= goal:
            return [self._judged(Attempt(*subject, leader), 0)]
        if excuse := self._why_not_promised(safe, is_follower=store != leader, has_lock=goal != self._present):
            self._unpromised.add(subject)
            return [Attempt(*subject, leader, excuse)]
        behind = f"{safe.ts}, {((goal - safe.ts) >> LOGICAL_BITS) / 1000:.1f} s" if safe.ts else "0, and so"
        error = f"it is {behind} behind {what}{', and the replica has paused it' if safe.is_paused else ''}"
        return [self._judged(_attempt(subject, route, leader, error, goal), self._timers.safe_ts_ms)]

    def _why_not_promised(self, safe: SafeTs, *, is_follower: bool, has_lock: bool) -> str:
        # A leader ends its round as soon as a majority has answered, so it promises no single follower a message.
        if is_follower and safe.silent_ms > self._timers.safe_ts_round_ms:
            return "the leader has sent the follower none"
        # Behind a lock, a leader repeats its timestamp with the old index. After a merge, followers discard that.
        if is_follower and has_lock:
            return "a lock keeps the leader from renewing it"
        # A store drops the timestamps of all its regions for as long as their locks exceed that quota.
        return "resolved-ts.memory-quota may stop it" if self._timers.limits_resolver else ""


def _tally(reasons: dict[Subject, str]) -> dict[str, int]:
    return dict(Counter(f"{_NAMES[kind]} ({why})" for (kind, _, _), why in sorted(reasons.items())))


def _attempt(subject: Subject, route: Route, leader: str, error: str, mark: int = 0) -> Attempt:
    """Return the record of a probe. A new epoch counts as progress, as does a new ``mark``."""
    leaders = (leader,) if leader else ()
    return Attempt(*subject, leader, error, mark=mark + sum(route.epoch), leaders=leaders, voters=route.voters)


class WaitNotice:
    """Speaks once a failure has lasted for a quarter of the bound, and again before the wait exceeds what it said."""

    def __init__(self, say: Callable[[str], None], clock: Clock, bound_ns: int) -> None:
        self._say = say
        self._clock = clock
        self._quiet_ns = bound_ns // _QUIET_SHARE
        self._said_until = 0

    def waits(self, symptom: str, waited_ns: int, left_ns: int) -> None:
        """Note that the run has waited so long for ``symptom`` to pass, and gives up after ``left_ns`` more."""
        until = self._clock.now() + left_ns
        if waited_ns >= self._quiet_ns and until > self._said_until + self._quiet_ns:
            self._said_until = until
            self._say(f"waiting up to {math.ceil(left_ns / SECOND)} s for a suspected stall: {printable(symptom, 200)}")
