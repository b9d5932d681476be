"""Shrinks a program that fails, by delta debugging.

Each trial costs a run on a real cluster, and Hypothesis needs thousands to shrink the draws behind a program. So this
module edits the program itself: it tries many edits at once, and halves the group if the failure goes away.
"""

from __future__ import annotations

import functools
from collections import ChainMap
from collections.abc import Callable, Iterator, Sequence
from typing import NamedTuple

from msgspec.structs import replace

from quorumquake.harness.core.steps import AIMED_FAULTS, COMMITS, LOCKS, READS, REQUESTS, WRITES, Program, Step

Fails = Callable[[Program], bool]


class _Edit(NamedTuple):
    """Replaces the steps at some positions, or drops them; or makes a transaction optimistic."""

    instead: dict[int, Step | None]
    optimistic: int = 0


def shrink(program: Program, fails: Fails) -> list[Program]:
    """Return ever simpler programs that fail. Each has no step too many, and the last one has the plainest steps."""
    fails = functools.cache(fails)
    found: list[Program] = []
    whos = sorted({step.who for step in program.steps})
    txns = [[i for i, step in enumerate(program.steps) if step.who == who] for who in whos]
    program = _edited(program, [_Edit(dict.fromkeys(txn)) for txn in txns], fails)
    while True:
        program = _edited(program, [_Edit({i: None}) for i in range(len(program.steps))], fails)
        found.append(program)
        edits = [_Edit({i: plain}) for i, step in enumerate(program.steps) for plain in _plainer(step)]
        edits += [_Edit({}, who) for who in program.pessimistic]
        for absent, present in ("ba", "dc"):  # then no transaction has to create the key
            steps = enumerate(replace(step, keys=present) if step.keys == absent else None for step in program.steps)
            edits.append(_Edit({i: step for i, step in steps if step}))
        if (program := _edited(program, edits, fails)) == found[-1]:
            return found


def _edited(program: Program, edits: Sequence[_Edit], fails: Fails) -> Program:
    """Return the program with as many of the edits as leave it failing."""
    kept: list[_Edit] = []
    groups = [edits]
    while groups:
        group = groups.pop()
        edited = _apply(program, [*kept, *group])
        if edited == _apply(program, kept) or fails(edited):
            kept += group
        elif len(group) > 1:
            middle = len(group) // 2
            groups += [group[middle:], group[:middle]]  # the earlier edits are tried first
    return _apply(program, kept)


def _apply(program: Program, edits: Sequence[_Edit]) -> Program:
    instead = ChainMap(*(edit.instead for edit in edits))  # the first edit of a step is its plainest
    steps = filter(None, (instead.get(i, step) for i, step in enumerate(program.steps)))
    pessimistic = set(program.pessimistic) - {edit.optimistic for edit in edits}
    return Program(tuple(steps), tuple(pessimistic)).without(())


def _plainer(step: Step) -> Iterator[Step]:
    """Yield the steps that could do the same with less, the plainest first. So one bug ends in one signature."""
    others: list[Step] = []
    if step.call in (*WRITES, *LOCKS):
        others = [Step(step.who, call, key) for call in ("put", "lock") for key in step.keys]
        others += [Step(step.who, "lock", step.keys, step.how)]
        others += [replace(step, keys=key, how=how) for how in ("", step.how) for key in step.keys]
    elif step.call in READS:
        calls = ("get", "scan", step.call.replace("open-", ""), step.call)
        others = [Step(step.who, call, key, how) for call in calls for how in ("", step.how) for key in step.keys]
        others += [replace(step, how="")]
    elif step.call == "commit":
        others = [replace(step, how=how) for how in COMMITS]
    elif step.call in AIMED_FAULTS:
        requests = REQUESTS[:2] if step.how in REQUESTS[:2] else (step.how,)
        others = [
            Step(step.who, call, key, how) for call in AIMED_FAULTS for how in requests for key in ("", step.keys)
        ]
    for other in dict.fromkeys(others):
        if other == step:
            return
        if other.is_well_formed():
            yield other
