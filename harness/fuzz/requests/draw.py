"""Draws a program of single requests: a few clients on a few keys, and what happens between their requests.

Each program omits some random kinds of steps, so that the remaining kinds meet more often (swarm testing).
"""

import contextlib
from collections.abc import Collection, Sequence
from typing import Final

from quorumquake.cluster.request_model.store import ModelPanic
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.fuzz.requests import scripts
from quorumquake.harness.fuzz.requests.clients.resolver import late_flag
from quorumquake.harness.fuzz.requests.clients.world import Stop
from quorumquake.harness.fuzz.requests.situations import Candidate, rarest
from quorumquake.harness.fuzz.requests.sketch import Script, Sketch
from quorumquake.harness.records.fuzz.request_steps import (
    BASIC,
    COMPUTED,
    FLASHBACK_IN_MEMORY,
    INDEX,
    KEYS,
    MOST_STEPS,
    RAW,
    SETTINGS,
)
from quorumquake.harness.records.fuzz.steps import Program, Step

_HISTORIES: Final = "many-versions"  # stands for the steps ``versions`` that do more than give a key its first value
_ANY_WAIT: Final = "any-wait"  # stands for the steps ``wait`` that follow no rollback without a record of its own
# In how many of a hundred programs a kind may occur. All other kinds may occur in all.
_SHARES: Final = frozendict({
    **dict.fromkeys(("pessimistic", "async", "one-phase", "held", "lost", "long", "delete", "lock-only"), 80),
    **dict.fromkeys(("fair-lock", "tight", "insert", "index", "lose-lock", "records", "subscribe"), 55),
    **dict.fromkeys(
        ("fast-assertions", "strict-assertions", "check", "replicated", "imported", "collect", "brief"), 35
    ),
    **dict.fromkeys(("pipelined", "shared-lock", _HISTORIES), 25),
    _ANY_WAIT: 30,
    "waits": 12,
    "flashback": 12,
})
_RAW_SHARE: Final = 3
_CANDIDATES: Final = 6  # for each program that runs
_EVENTS: Final = ("compact", "compact", "split", "split", "merge", "change-leader", "restart", "safe-point")
_MOST_AT_ONCE: Final = 4
# How many writers may have async or one-phase commits. After these, a program can run beside the next one.
_COMPUTING_WRITERS: Final = (0, 2, 3, 9)


def draw_batch(
    streams: Streams, size: int, left_out: Collection[str], avoided: Sequence[Collection[str]], with_events: int
) -> list[Program]:
    """Draw programs that share their settings, so that they can take turns on one cluster.

    Args:
        streams: the source of all choices.
        size: the number of programs.
        left_out: the kinds that no program may have.
        avoided: the kinds of each frequent change, crash or hang. Each program lacks one of them.
        with_events: how many of the programs have events of the store. Of several, only the first has a safe point.
    """
    stream = streams("settings")
    settings = [flag for flag in SETTINGS if stream.chance(1, 3) and flag not in left_out]
    optional = [sorted(set(kinds) - BASIC) for kinds in avoided]
    candidates = []
    for number in range(with_events + (size - with_events) * _CANDIDATES):
        stream = streams("program", number)
        without = {*left_out, *(stream.choice(kinds) for kinds in optional if kinds)}
        events = draw_events(stream, without | {"safe-point"}) if number < with_events else []
        if with_events > 1 and not number:
            events = ["safe-point"]
        candidates.append(draw_program(stream, without, settings, events))
    eventful = [candidate.program for candidate in candidates[:with_events]]
    return eventful + rarest(candidates[with_events:], size - with_events)


def draw_events(stream: Stream, left_out: Collection[str]) -> list[str]:
    """Draw one or two events of the store for a program."""
    allowed = [call for call in _EVENTS if call not in left_out]
    return [stream.choice(allowed) for _ in range(stream.between(1, 2)) if allowed]


def draw_program(stream: Stream, left_out: Collection[str], settings: Collection[str], events: list[str]) -> Candidate:
    """Draw one program with these events of the store."""
    without = {*left_out, *(kind for kind, share in _SHARES.items() if not stream.chance(share, 100))}
    if FLASHBACK_IN_MEMORY in left_out and "memory-locks" in settings:
        without.add("flashback")
    sketch = Sketch(stream, without, settings)
    is_raw = not without.issuperset(RAW) and sketch.percent(_RAW_SHARE)
    # Where the model cannot go on, the program ends. The real store decides whether that is a finding.
    with contextlib.suppress(Stop, ModelPanic):
        for key in sketch.rows if not is_raw and sketch.percent(60) else ():
            sketch.add(Step(0, "versions", key, sketch.flags({"long": 20}), 1))
        _interleave(
            sketch, [scripts.raw_client(sketch)] if is_raw else [], 0 if is_raw else stream.between(3, 9), events
        )
        _finish(sketch)
    program = Program(tuple(sketch.steps[:MOST_STEPS]), requests=True)
    return Candidate(program, frozenset(sketch.situations), sketch.cost)


def _interleave(sketch: Sketch, active: list[Script], writers: int, events: list[str]) -> None:
    """Let the clients take their steps in a drawn order. A client often takes several steps in a row."""
    stream = sketch.stream
    switch_percent, death_percent, records_percent = (
        stream.choice((15, 40, 80)),
        stream.choice((0, 3, 7)),
        stream.choice((3, 3, 25)),
    )
    current: Script | None = None
    plain_writers = writers - stream.choice(_COMPUTING_WRITERS)
    while (active or writers) and len(sketch.steps) < MOST_STEPS:
        if writers and (not active or (len(active) < _MOST_AT_ONCE and sketch.percent(_new_writer_percent(sketch)))):
            sketch.without |= {*COMPUTED, _HISTORIES} if writers == plain_writers else set()
            active.append(current := scripts.writer(sketch))
            writers -= 1
        elif len(active) <= _MOST_AT_ONCE and sketch.percent(_new_reader_percent(sketch)):
            active.append(current := scripts.reader(sketch) if sketch.percent(80) else scripts.janitor(sketch))
        elif current not in active or sketch.percent(switch_percent):
            current = stream.choice(active)
        assert current is not None
        before = sketch.requests
        if (step := next(current, False)) is False or (sketch.world.sent and sketch.percent(death_percent)):
            active.remove(current)
        elif isinstance(step, Step):
            sketch.add(step)
        if sketch.requests > before:
            _draw_between_steps(sketch, records_percent)
            if events and sketch.percent(5):
                _event(sketch, events.pop())
    for event in events:
        _event(sketch, event)


def _new_writer_percent(sketch: Sketch) -> int:
    """Return the chance of a new writer. It is high when its start would equal a commit that the store has computed."""
    commits = (client.commit.ts for client in sketch.world.clients.values() if client.commit)
    return 45 if sketch.world.clock + 1 in commits else 12


def _new_reader_percent(sketch: Sketch) -> int:
    """Return the chance of a new reader. It is high while a reader can meet a lock."""
    plans = [client.commit for client in sketch.world.clients.values() if client.commit]
    if not plans:
        return 0
    return 14 if any(plan.open - plan.missing for plan in plans) else 4


def _draw_between_steps(sketch: Sketch, records_percent: int) -> None:
    """Draw the steps between the clients' turns, such as late requests, ticks, garbage collection and flashbacks.

    ``records_percent`` is the chance, in percent, of a step that reads MVCC records.
    """
    world, stream = sketch.world, sketch.stream
    if world.held and sketch.percent(10):
        _deliver(sketch)
    if world.written and sketch.may("records", records_percent):
        sketch.add(Step(0, "records", stream.choice(sketch.rows)))
    if sketch.may("by-start", 1):
        sketch.add(Step(0, "records", "", "by-start", sketch.moment()[1]))
    if sketch.percent(3):
        sketch.add(Step(0, "tick", "", sketch.flags({"millisecond": 40})))
    if sketch.may(_HISTORIES, 3):
        _at_once(sketch, scripts.historian(sketch))
    for call, chance in (("collect", 1), ("flashback", 3)):
        if sketch.may(call, chance):
            sketch.add(Step(0, call, "", *sketch.moment()))
    _draw_feed_steps(sketch)


def _at_once(sketch: Sketch, script: Script) -> None:
    for step in filter(None, script):
        sketch.add(step)


def _draw_feed_steps(sketch: Sketch) -> None:
    """Begin and end subscriptions, and let their resolved timestamps advance."""
    world, stream = sketch.world, sketch.stream
    if len(world.subscriptions) < _MOST_AT_ONCE - 1 and sketch.may("subscribe", 4 if world.subscriptions else 10):
        _subscribe(sketch)
    if world.subscriptions and sketch.percent(2):
        sketch.add(Step(stream.choice(list(world.subscriptions)), "unsubscribe"))
    # A resolved timestamp can be wrong only while a transaction has its commit timestamp, and still holds locks.
    is_committing = any(client.commit and client.commit.ts and client.commit.open for client in world.clients.values())
    may_wait = world.subscriptions and "wait" not in world.used
    if may_wait and (sketch.has_marked_commit or sketch.may(_ANY_WAIT, 25 if is_committing else 2)):
        sketch.add(Step(0, "wait"))


def _deliver(sketch: Sketch) -> None:
    sender, ask = sketch.stream.choice(sketch.world.held)
    who = next(number for number, client in sketch.world.clients.items() if client is sender)
    if not sketch.add(Step(who, "late", ask.at if ask.at in KEYS else "", late_flag(ask))):
        sketch.world.held.clear()


def _subscribe(sketch: Sketch) -> None:
    keys = KEYS if sketch.percent(60) else sketch.some(sketch.rows + INDEX)
    moment, of = sketch.moment() if sketch.percent(30) else (sketch.flags({"from-now": 25}), 0)
    flags = sketch.flags({"filter-loop": 25, "wide": 50}, moment)
    if sketch.may("brief", 30):  # usually a second subscriber follows, and meets what the brief one has left
        sketch.add(Step(sketch.new_number(), "subscribe", keys, sketch.flags({}, flags, "brief"), of))
        if sketch.percent(25):
            return
    sketch.add(Step(sketch.new_number(), "subscribe", keys, flags, of))


def _event(sketch: Sketch, call: str) -> None:
    if call in ("split", "merge"):
        sketch.add(Step(0, "split", sketch.stream.choice(sketch.rows[1:] + INDEX)))
    if call == "safe-point":
        sketch.add(Step(0, call, "", *sketch.moment()))
    elif call != "split":
        sketch.add(Step(0, call, "", sketch.flags({"bottommost": 50 if call == "compact" else 0})))


def _finish(sketch: Sketch) -> None:
    """Deliver most of the held requests, and read the result in several ways."""
    world = sketch.world
    while world.held and sketch.percent(85):
        _deliver(sketch)
    if not world.written:
        return
    if sketch.may("flashback", 70):
        moment, of = sketch.moment()
        sketch.add(Step(0, "flashback", "", sketch.flags({"twice": 40}, moment), of))
    if sketch.may("subscribe", 30):
        _subscribe(sketch)
    for _ in range(sketch.stream.between(0, 3)):
        _at_once(sketch, scripts.reader(sketch))
    if world.subscriptions and "wait" not in sketch.without:
        sketch.add(Step(0, "collect"))
        if sketch.has_marked_commit or _ANY_WAIT not in sketch.without:
            sketch.add(Step(0, "wait"))
