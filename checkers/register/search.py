"""Searches for a linearization of the operations on one object.

This is the search of Wing and Gong with the memo of Lowe (*Testing for linearizability*, 2016), in his just-in-time
form. It walks through the invocations and completions in order. When an operation X completes that has not taken effect
yet, X takes effect, or another open operation does so first. All operations that completed earlier have taken effect.
So the memo needs only the event, the open operations that have taken effect (a few bits), and the state of the object.

Six rules keep the search short:

- An open read that fits the state takes effect at once. It changes nothing, and everything that must precede it has
  taken effect, so every linearization that continues from here allows it.
- Operations take effect only when X completes. Take any linearization: the operations before X that have not taken
  effect yet were invoked before X completed, so they are all open.
- If X does not fit the state, and no open operation can lead to a state that it fits, the search turns back.
- If no operation sees a write before the next write, it can stand directly before that next write. So when a write
  takes effect, it covers all other open writes: a covered write may complete without any effect. Another open operation
  takes effect before X only if it is a cas, or a write that an open operation sees.
- An operation of unknown outcome expires when nothing can see its value any more. The memo then forgets whether it has
  taken effect.
- Of equal operations of unknown outcome, the first one takes effect first.

The search is depth-first and not recursive. It remembers the operation at which every attempt failed.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import chain
from typing import Any, Final, NamedTuple

from quorumquake.checkers.evidence import SHOWN_OF_EACH, Explained, FoundAnomalies
from quorumquake.checkers.register.columns import CAS, READ, WRITE
from quorumquake.checkers.register.explain import OperationNarrator
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.verdict import Validity

IMPOSSIBLE: Final = sentinel("IMPOSSIBLE")  # the result of ``step`` if the action contradicts the state

Action = tuple[int, Any, Any]  # the access, the value, and the value that a cas expects


class ObjectModel(NamedTuple):
    """The model of an object, as pure functions of its state (after Porcupine).

    Attributes:
        initial: the first state; states are hashable.
        step: returns the state after an action, or ``IMPOSSIBLE``.
        leads: whether some of the given actions may lead from a state to one that fits the action; it may answer True
            too often.
        shows: whether one of the given actions may see a state that a write made.
    """

    initial: Any
    step: Callable[[Any, Action], Any]
    leads: Callable[[Any, Action, Sequence[Action]], bool]
    shows: Callable[[Any, Sequence[Action]], bool]


def register(initial: Any) -> ObjectModel:
    """A register with read, write and successful cas."""
    return ObjectModel(initial, step_register, _leads_register, _shows_register)


def step_register(state: Any, action: Action) -> Any:
    """Return the value of a register after an action, or ``IMPOSSIBLE``."""
    access, value, old = action
    if access == READ:
        return state if state == value else IMPOSSIBLE
    return value if access != CAS or state == old else IMPOSSIBLE


def _leads_register(state: Any, action: Action, others: Sequence[Action]) -> bool:
    access, value, old = action
    needed = value if access == READ else old
    return access == WRITE or state == needed or any(other[0] != READ and other[1] == needed for other in others)


def _shows_register(state: Any, others: Sequence[Action]) -> bool:
    return any((value if access == READ else old) == state for access, value, old in others if access != WRITE)


def _step_store(state: str, action: Action) -> Any:
    access, value, _ = action
    if access == READ:
        return state if state == value else IMPOSSIBLE
    return state + value if access == CAS else value


def _leads_store(state: str, action: Action, others: Sequence[Action]) -> bool:
    access, value, _ = action
    return access != READ or value.startswith(state) or any(other[0] == WRITE for other in others)


def _shows_store(state: str, others: Sequence[Action]) -> bool:
    return any(access == CAS or (access == READ and value.startswith(state)) for access, value, _ in others)


STORE: Final = ObjectModel("", _step_store, _leads_store, _shows_store)  # one key of a key-value store

_STEPS_BETWEEN_CLOCK_READS: Final = 1024
_FIRST_S: Final = 1.0  # for each search, before any gets more
_STATES_KEPT: Final = 8
_MEMO: Final = 2_000_000  # configurations, about a gigabyte


class SearchCall(NamedTuple):
    """An operation, and the positions of its two entries. ``completed`` is None if the outcome is unknown.

    Such an operation ``expires`` after this position, unless that is None.
    """

    action: Action
    invoked: int
    completed: int | None
    expires: int | None = None


class Found(NamedTuple):
    """The result of a search.

    Attributes:
        valid: whether there is a linearization; None if the deadline passed.
        prefix: the numbers of the calls in the order of the linearization, or of the longest partial one.
        stuck: if there is none, the call that fits nowhere.
        states: the possible states of the object when ``stuck`` completed.
    """

    valid: bool | None
    prefix: list[int]
    stuck: int | None
    states: list[Any]


class _Config(NamedTuple):
    event: int
    mask: int  # the open calls that have taken effect, as bits
    covered: int  # the open writes that may complete without any effect, as bits
    state: Any
    path: tuple[Any, ...] | None  # a linked list of the calls that took effect, the latest first


class _Memo:
    """The configurations that were tried. A full memo discards those of the first half of the events.

    Attributes:
        floor: the first event with all of its configurations. A search that returns to an earlier event must give up,
            because it could repeat itself for ever.
    """

    def __init__(self) -> None:
        self.floor = 0
        self._by_event: dict[int, dict[tuple[int, Any], list[int]]] = {}
        self._count = 0

    def add(self, config: _Config) -> bool:
        """Remember a search state and return True; return False if an equal or more permissive one was tried."""
        before = self._by_event.setdefault(config.event, {}).setdefault((config.mask, config.state), [])
        if any(config.covered & ~covered == 0 for covered in before):
            return False
        before.append(config.covered)
        self._count += 1
        if self._count > _MEMO:
            events = sorted(self._by_event)
            self.floor = events[len(events) // 2]
            for event in events[: len(events) // 2]:
                self._count -= sum(map(len, self._by_event.pop(event).values()))
        return True


def linearize(calls: Sequence[SearchCall], machine: ObjectModel, deadline: float) -> Found:
    """Search for an order of the calls to one object that its model allows. ``deadline`` is in ``process_time()``."""
    return _LinearizationSearch(calls, machine).run(deadline)


def in_turns(searches: Sequence[Callable[[float], Found]], deadline: float) -> Iterator[tuple[int, Found]]:
    """Run several searches, each a function of its deadline. Yield the number and the result of each.

    Each gets one second at first, so that a long search does not keep the others from finding something. The unfinished
    ones then share the rest of the time.
    """
    left = []
    for number, search in enumerate(searches):
        now = time.process_time()
        found = search(now + min(_FIRST_S, (deadline - now) / (len(searches) - number)))
        if found.valid is None:
            left.append(number)
        else:
            yield number, found
    for place, number in enumerate(left):
        now = time.process_time()
        yield number, searches[number](now + (deadline - now) / (len(left) - place))


class _LinearizationSearch:
    def __init__(self, calls: Sequence[SearchCall], machine: ObjectModel) -> None:
        self._calls = calls
        self._step = machine.step
        self._machine = machine
        events: list[tuple[float, int, bool]] = [(call.invoked, at, True) for at, call in enumerate(calls)]
        events += [(call.completed, at, False) for at, call in enumerate(calls) if call.completed is not None]
        events += [(call.expires + 0.5, at, False) for at, call in enumerate(calls) if call.expires is not None]
        events.sort()
        self._events = [(at, begins) for _, at, begins in events]
        self._bit = self._bits()
        self._writes_at = self._open_writes()

    def _bits(self) -> list[int]:
        """Give each call a bit that no other open call has."""
        bits = [0] * len(self._calls)
        free: list[int] = []
        used = 0
        for at, begins in self._events:
            if not begins:
                free.append(bits[at])
            elif free:
                bits[at] = free.pop()
            else:
                bits[at] = 1 << used
                used += 1
        return bits

    def _open_writes(self) -> list[int]:
        """Return for each event a bit set of the writes that are in progress just before it and will complete."""
        found = []
        writes = 0
        for at, _ in self._events:
            call = self._calls[at]
            found.append(writes)
            if call.action[0] == WRITE and call.completed is not None:
                writes ^= self._bit[at]
        return found

    def run(self, deadline: float) -> Found:
        """Search until the question is decided or the deadline has passed."""
        self._open_at: dict[int, tuple[tuple[int, ...], tuple[int, ...]]] = {}
        self._furthest = -1
        self._states = []
        self._best: _Config | None = None
        memo = _Memo()
        start = self._forward(_Config(0, 0, 0, self._machine.initial, None))
        stack: list[Iterator[_Config]] = [iter((start,))]
        steps = 0
        while stack:
            steps += 1
            if steps % _STEPS_BETWEEN_CLOCK_READS == 1 and time.process_time() > deadline:
                return Found(None, self._order(self._best), None, [])
            config = next(stack[-1], None)
            if config is None:
                stack.pop()
                continue
            if config.event == len(self._events):
                return Found(True, self._order(config), None, [])
            if config.event < memo.floor:
                return Found(None, self._order(self._best), None, [])
            if not memo.add(config):
                continue
            self._note(config)
            stack.append(self._branches(config))
        assert self._best is not None, "an empty history has a linearization"
        return Found(False, self._order(self._best), self._events[self._furthest][0], self._states)

    def _note(self, config: _Config) -> None:
        if config.event > self._furthest:
            self._furthest = config.event
            self._states = []
            self._best = config
        if config.event == self._furthest and len(self._states) < _STATES_KEPT and config.state not in self._states:
            self._states.append(config.state)

    def _open(self, event: int) -> Iterator[int]:
        """The open calls at an event, beginning with the one that completes there."""
        if not self._open_at:
            self._fill()
        return chain(*self._open_at[event])

    def _fill(self) -> None:
        running: dict[int, None] = {}
        unknown: tuple[int, ...] = ()
        for event, (at, begins) in enumerate(self._events):
            if self._calls[at].completed is None:
                unknown = (*unknown, at) if begins else tuple(other for other in unknown if other != at)
            elif begins:
                running[at] = None
            else:
                del running[at]
                self._open_at[event] = (at, *running), unknown

    def _branches(self, config: _Config) -> Iterator[_Config]:
        """The configurations after one more call has taken effect: the one that completes, or another open one."""
        event, mask, covered, state, path = config
        waiting = [at for at in self._open(event) if not mask & self._bit[at]]
        actions = [self._calls[at].action for at in waiting]
        must = waiting[0]
        if covered & self._bit[must]:
            yield self._forward(_Config(event, mask | self._bit[must], covered, state, (path, must)))
        elif not self._machine.leads(state, actions[0], actions):
            return
        tried: set[Action] = set()  # of the calls of unknown outcome
        for at, action in zip(waiting, actions, strict=True):
            access = action[0]
            after = self._step(state, action)
            if after is IMPOSSIBLE or (access == WRITE and at != must and not self._machine.shows(after, actions)):
                continue
            if self._calls[at].completed is None:
                if action in tried:
                    continue
                tried.add(action)
            below = covered | self._writes_at[event] if access == WRITE else covered
            yield self._forward(self._absorb(_Config(event, mask | self._bit[at], below, after, (path, at))))

    def _absorb(self, config: _Config) -> _Config:
        """Let all open reads that fit the state take effect."""
        event, mask, covered, state, path = config
        for at in self._open(event):
            if self._calls[at].action[0] == READ and not mask & self._bit[at]:
                mask, path = self._try_read(at, mask, state, path)
        return _Config(event, mask, covered, state, path)

    def _try_read(self, at: int, mask: int, state: Any, path: Any) -> tuple[int, Any]:
        if self._step(state, self._calls[at].action) is IMPOSSIBLE:
            return mask, path
        return mask | self._bit[at], (path, at)

    def _forward(self, config: _Config) -> _Config:
        """Return the search state advanced to the next completion of a call that has not taken effect."""
        event, mask, covered, state, path = config
        calls = self._calls
        bits = self._bit
        events = self._events
        while event < len(events):
            at, begins = events[event]
            if begins:
                if calls[at].action[0] == READ:
                    mask, path = self._try_read(at, mask, state, path)
            elif mask & bits[at] or calls[at].completed is None:
                mask &= ~bits[at]
                covered &= ~bits[at]
            else:
                break
            event += 1
        return _Config(event, mask, covered & ~mask, state, path)

    @staticmethod
    def _order(config: _Config | None) -> list[int]:
        path = config.path if config else None
        order = []
        while path is not None:
            path, at = path
            order.append(at)
        return order[::-1]


_SHOWN_BEFORE: Final = 5  # operations of the longest partial order that an explanation lists


def search_keys(
    parts: Sequence[Longs],
    search: Callable[[Longs, float], Found],
    stuck: Callable[[Longs, Found], Explained],
    evidence: FoundAnomalies,
    report: Callable[[FoundAnomalies], None],
    *,
    narrator: OperationNarrator,
    deadline: float,
) -> tuple[list[Validity], str]:
    """Search each key on its own, and add an anomaly to ``evidence`` for each key without a linearization.

    Args:
        parts: the numbers of the operations on each key.
        search: searches the operations on one key until a deadline.
        stuck: explains why there is no order.
        evidence: receives the anomalies.
        report: receives the evidence each time there is more to show.
        narrator: describes the operations.
        deadline: when to give up, in seconds of ``time.process_time()``.

    Returns:
        The verdicts on the keys, and a note about undecided keys.
    """
    verdicts: list[Validity] = []
    late = []
    for place, found in in_turns([partial(search, own) for own in parts], deadline):
        own = parts[place]
        verdicts.append("unknown" if found.valid is None else found.valid)
        if found.valid is None:
            late.append(narrator.key(int(own[0])))
        elif not found.valid:
            evidence.add("non-linearizable", stuck, own, found)
            if evidence.counts["non-linearizable"] <= SHOWN_OF_EACH:
                report(evidence)
    return verdicts, f"the search ran out of time for {', '.join(late[:SHOWN_OF_EACH])}" if late else ""


def explain_stuck(narrator: OperationNarrator, numbers: Sequence[int], found: Found, states: str) -> Explained:
    """Explain why the searched operations have no order. ``states`` has the possible values at the end, in words."""
    assert found.stuck is not None
    number = int(numbers[found.stuck])
    last = [int(numbers[call]) for call in found.prefix[-_SHOWN_BEFORE:]]
    text = (
        f"no order of the operations on {narrator.key(number)} allows {narrator.op(number)}: when it "
        f"{narrator.done(number)}, the value could only be {states}. The longest possible order has "
        f"{len(found.prefix)} operations"
    )
    text += f" and ends with {narrator.listed(last)}." if last else "."
    return narrator.indices([*last, number]), text
