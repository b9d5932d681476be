"""Guesses the few steps of a program of single requests that bring a store down.

A trial that crashes a store costs a new cluster, while any other trial is cheap. So the program first shrinks against
the model of a store. It must keep one of its last requests, and the state in which that request has met a key.
"""

import contextlib
import itertools
from collections.abc import Hashable, Iterator
from typing import Final

from quorumquake.cluster.request_model.records import Row
from quorumquake.cluster.request_model.store import ModelPanic, ModelStore
from quorumquake.harness.fuzz.requests.play import answered_by, play
from quorumquake.harness.fuzz.requests.situations import keys_met, lock_state, shape_of, timestamp_of
from quorumquake.harness.fuzz.shrink import shrink
from quorumquake.harness.records.fuzz.requests import LONG, Ask, Message
from quorumquake.harness.records.fuzz.steps import Program, Trace

_LAST_REQUESTS: Final = 3  # the feed handles a request after its answer, so it may crash a little later
_DEPTHS: Final = (1, 3)  # how many of a key's newest records the shorter program must preserve


def shortcuts(trace: Trace) -> Iterator[Program]:
    """Yield shorter programs that may end like this trace, the likeliest first. Only a real store can confirm one."""
    program, sent = trace.program, sum(len(outcome.sent) for outcome in trace.outcomes)
    for depth in _DEPTHS:
        latest = _encounters(program, depth)[:sent][::-1][:_LAST_REQUESTS]
        for encounter in dict.fromkeys(itertools.chain(*latest)):
            yield _shortest_with(program, encounter, depth)
    taken = sum(outcome.status != "info" for outcome in trace.outcomes)
    yield Program(program.steps[: taken + 1], requests=True)


def _shortest_with(program: Program, encounter: Hashable, depth: int) -> Program:
    return shrink(program, lambda shorter: encounter in itertools.chain(*_encounters(shorter, depth)))[-1]


def _encounters(program: Program, depth: int) -> list[list[Hashable]]:
    """Play a program against the model. For each request, return its shape with the state of each key that it meets.

    The request's own key comes first.
    """
    store = ModelStore()
    found: list[list[Hashable]] = []

    def answer(ask: Ask) -> Message:
        request = ask.call, shape_of(ask.request), bool(store.subscriptions)
        met = keys_met(ask, store.rows)
        found.append([(request, _state(store.row(key), timestamp_of(ask.request), depth)) for key in met])
        return store.answer(ask)

    with contextlib.suppress(ModelPanic):
        answered_by(answer, play(program))
    return found


def _state(row: Row, ts: int, depth: int) -> Hashable:
    writes = [*row.writes[:depth], *filter(None, [row.visible(ts)])]
    return lock_state(row, ts), *((write.kind, write.commit_ts <= ts, write.value.endswith(LONG)) for write in writes)
