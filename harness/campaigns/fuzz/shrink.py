"""Lets Hypothesis shrink a program that fails.

Each trial costs a run on a real cluster, and Hypothesis needs thousands to shrink the draws behind a program. So it
gets a shorter way down: one choice for each edit of the program, where the smallest value makes the edit.
"""

from __future__ import annotations

import contextlib
import functools
import random
from collections import ChainMap
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

import hypothesis
from hypothesis import strategies as st
from hypothesis.errors import NoSuchExample
from msgspec.structs import replace

from quorumquake.harness.campaigns.fuzz.draw import SETTINGS
from quorumquake.harness.core.steps import AIMED_FAULTS, COMMITS, LOCKS, READS, REQUESTS, WRITES, Program, Step

Fails = Callable[[Program], bool]

_CHOICE: Final = st.sampled_from(range(256))  # so that Hypothesis soon draws a program without any edit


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
    has_begun = False

    def apply(choices: Sequence[int]) -> Program:
        chosen = [edit for edit, choice in zip(edits, choices[1:], strict=True) if choice == 0]
        instead = ChainMap(*(edit.instead for edit in chosen))  # the first edit of a step is its plainest
        steps = filter(None, (instead.get(i, step) for i, step in enumerate(program.steps)))
        pessimistic = set(program.pessimistic) - {edit.optimistic for edit in chosen}
        return Program(tuple(steps), tuple(pessimistic)).without(())

    def still_fails(choices: Sequence[int]) -> bool:
        nonlocal has_begun
        if has_begun:  # the first choice tells these trials from the earlier ones, which Hypothesis remembers as passed
            return choices[0] > 0 and (apply(choices) == program or fails(apply(choices)))
        has_begun = all(choices)
        return has_begun

    settings = hypothesis.settings(SETTINGS, phases=[hypothesis.Phase.generate, hypothesis.Phase.shrink])
    with contextlib.suppress(NoSuchExample):
        choices = st.tuples(*[_CHOICE] * (1 + len(edits)))
        program = apply(hypothesis.find(choices, still_fails, settings=settings, random=random.Random(0)))
    return program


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
