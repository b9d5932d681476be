"""The order of a scenario's faults: which one follows which, how long they can take, and when each is due.

Each fault follows at most one other, so the order is a set of trees.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any, Final, Literal, NamedTuple

from msgspec.structs import replace

from quorumquake.harness.core.errors import UsageError, unknown_name
from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.core.op import STATE_LOST, WAIT_FOR, Op
from quorumquake.harness.core.planned import LOG_BEHIND, PlannedFault
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.nemesis.registry import FAULTS

REST_NS: Final = 10 * SECOND  # the load goes on for this long after the last step, if no time limit says otherwise
LATE_MS: Final = "late_ms"  # in the value of a written fault that starts more than a second after its time
MISSED: Final = "missed"  # beside it: the order or overlap that the fault has missed, in words

# A fault is ``begun`` when its injection begins, and ``ending`` when its repair does.
Moment = Literal["begun", "in force", "ending", "ended"]


class Link(NamedTuple):
    """A fault is due no earlier than ``delay`` ns after this moment of an earlier one."""

    earlier: PlannedFault
    moment: Moment
    delay: int = 0


def links_of(faults: Sequence[PlannedFault]) -> dict[int, list[Link]]:
    """Return by id what each fault follows. All its links lead to the same fault.

    Raises:
        UsageError: a name is unknown, or two steps have it.
    """
    rounds = {(fault.order.step, fault.order.round): fault for fault in faults if fault.order}
    named: dict[str, list[PlannedFault]] = {}
    for (step, _), fault in sorted(rounds.items()):
        if fault.name:
            namesakes = named.setdefault(fault.name, [])
            if namesakes and namesakes[0] is not rounds.get((step, 1)):
                raise fault.refusal(f"another step has the name {fault.name!r} too")
            namesakes.append(fault)
    links: dict[int, list[Link]] = {fault.id: [] for fault in faults}
    for fault in faults:
        if (order := fault.order) is None:
            continue
        if previous := rounds.get((order.step, order.round - 1)):
            links[fault.id] = [Link(previous, "ended"), Link(previous, "begun", order.every)]
        elif order.follows and order.follows not in named:
            raise fault.refusal(unknown_name("step", order.follows, named) if named else "no step has a name")
        elif order.after:
            links[fault.id] = [Link(named[order.after][-1], "ended", order.at)]
        elif order.beside:
            first = named[order.beside][0]
            links[fault.id] = [Link(first, "in force" if first.duration else "begun", order.at)]
    return links


def in_order(faults: Iterable[PlannedFault]) -> list[PlannedFault]:
    """Sort each fault after the one that it follows, give it its earliest start, and number the faults anew.

    Raises:
        UsageError: a name is wrong, or steps form a circle.
    """
    numbered = [replace(fault, id=number) for number, fault in enumerate(faults, start=1)]
    links = links_of(numbered)
    placed: dict[int, PlannedFault] = {}
    for fault in numbered:
        chain: dict[int, PlannedFault] = {}
        current = fault
        while current.id not in placed:
            if current.id in chain:
                raise _circle(list(chain.values())[list(chain).index(current.id) :])
            chain[current.id] = current
            if not links[current.id]:
                break
            current = links[current.id][0].earlier
        for member in reversed(chain.values()):
            starts = [_time_of(link, placed[link.earlier.id]) for link in links[member.id]]
            placed[member.id] = replace(member, start=max(starts, default=member.start))
    return [replace(fault, id=number) for number, fault in enumerate(placed.values(), start=1)]


def _time_of(link: Link, earlier: PlannedFault) -> int:
    return (earlier.stop if link.moment == "ended" else earlier.start) + link.delay


def _circle(members: Sequence[PlannedFault]) -> UsageError:
    names = list(dict.fromkeys(member.name for member in members))
    path = ", which follows ".join(map(repr, [*names[1:], names[0]]))
    return members[0].refusal(f"the steps form a circle: {names[0]!r} follows {path}")


def longest_ns(faults: Iterable[PlannedFault], *, real: bool = True) -> int:
    """Return when the last fault has ended if each wait takes its limit.

    With ``real``, that includes the time which a real cluster may need to inject and to undo each fault.
    """
    ordered = in_order(faults)
    links = links_of(ordered)
    latest: dict[int, PlannedFault] = {}
    for fault in ordered:
        start = max((_time_of(link, latest[link.earlier.id]) for link in links[fault.id]), default=fault.start)
        work_ns = (FAULTS[fault.kind].real_ms + _own_ms(fault)) * MILLISECOND if real else 0
        start += (fault.wait.limit if fault.wait else 0) + work_ns
        latest[fault.id] = replace(fault, start=start)
    return max((fault.stop for fault in latest.values()), default=0)


def _own_ms(fault: PlannedFault) -> int:
    """Return the length that an instant fault has by its parameters."""
    lengths = (fault.plan.get(name) for name in ("stall_ms", "hold_ms", "deaf_ms", "for_ms"))
    return 0 if fault.duration else sum(length for length in lengths if isinstance(length, int) and length > 0)


def begun_before(faults: Sequence[PlannedFault]) -> Iterator[tuple[PlannedFault, dict[str, None]]]:
    """Yield each fault after the one that it follows, with the steps whose targets are certain when it is due.

    The names are valid until the next fault; the nearest is the last. An instant fault has its targets only at its end.
    """
    links = links_of(faults)
    followers = group_by(reversed(faults), lambda fault: next((link.earlier.id for link in links[fault.id]), None))
    names: dict[str, None] = {}
    stack = [(fault, 0) for fault in followers.get(None, ())]  # each with the number of names that it inherits
    while stack:
        fault, inherited = stack.pop()
        while len(names) > inherited:
            names.popitem()
        for earlier, moment, _ in links[fault.id][:1]:
            if earlier.name not in ("", fault.name) and moment != "begun":
                names[earlier.name] = None
        yield fault, names
        stack += [(follower, len(names)) for follower in followers.get(fault.id, ())]


def without_orphans(faults: Iterable[PlannedFault]) -> tuple[PlannedFault, ...]:
    """Return the faults, which must be in order, except those that follow a step which is not among them."""
    names, kept = {""}, []
    for fault in faults:
        if fault.order is None or fault.order.follows in names:
            names.add(fault.name)
            kept.append(fault)
    return tuple(kept)


def why_failed(done: Op) -> str:
    """Return why the completion of a wait or of an injection fails its step; empty if it does not."""
    evidence = done.value["evidence"]
    if done.f == WAIT_FOR:
        return f"never began: {done.error}" if done.error else ""
    is_verified = evidence.get("verified") and not done.error
    return why_unproved(is_verified, done.error, evidence.get("measured", {}), done.value.get(MISSED))


def why_unproved(verified: object, error: object, measured: Mapping[str, Any], missed: object) -> str:
    """Return why these results of an injection fail its step, such as "was not verified"; or empty."""
    if not verified:
        return "was not verified" + (f": {error}" if error else "")
    if missed:
        return f"has missed {missed}"
    return f"missed its moment: {measured[STATE_LOST]}" if STATE_LOST in measured else ""


class Steps:
    """Holds back each fault until the one that it follows has begun or ended; for ever if that one fails.

    The start of a fault that it releases is the beginning of its wait, if it has one.

    Attributes:
        free: the faults that follow no other.
    """

    def __init__(self, faults: Sequence[PlannedFault]) -> None:
        self._held: dict[int, list[tuple[PlannedFault, list[Link]]]] = {}  # by the id of the fault that they follow
        self._moments: dict[tuple[int, Moment], int] = {}
        self.free: list[PlannedFault] = []
        links = links_of(faults)
        for fault in faults:
            if found := links[fault.id]:
                self._held.setdefault(found[0].earlier.id, []).append((fault, [_early(fault, link) for link in found]))
            else:
                self.free.append(fault)

    def reach(self, fault: PlannedFault, moment: Moment, now: int) -> list[PlannedFault]:
        """Record a moment of a fault, and return the faults whose start it decides."""
        if fault.order is None:
            return []
        self._moments[fault.id, moment] = now
        return list(self._release(fault.id, now))

    def drop(self) -> None:
        """Give up all faults that are held back."""
        self._held.clear()

    def _release(self, earlier: int, now: int) -> Iterator[PlannedFault]:
        for fault, links in self._held.pop(earlier, ()):
            if all((earlier, link.moment) in self._moments for link in links):
                yield replace(fault, start=max(now, *(self._moments[earlier, at] + delay for _, at, delay in links)))
            else:
                self._held.setdefault(earlier, []).append((fault, links))


def _early(fault: PlannedFault, link: Link) -> Link:
    """Let a wait for a lagging log begin with the repair: a store may catch up before its restart is verified."""
    is_hurried = fault.order and fault.order.round == 1 and fault.wait and fault.wait.state == LOG_BEHIND
    if is_hurried and link.moment == "ended" and link.earlier.duration and not link.delay:
        return link._replace(moment="ending")
    return link
