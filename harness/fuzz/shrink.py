"""Shrinks a program that fails, by delta debugging.

Each trial costs a run on a real cluster, and Hypothesis needs thousands to shrink the draws behind a program. So this
module edits the program itself: it tries many edits at once, and halves the group if the failure goes away.
"""

import functools
from collections import ChainMap
from collections.abc import Callable, Iterator, Sequence
from typing import Final, NamedTuple

from msgspec.structs import replace

from quorumquake.harness.records.fuzz.request_steps import COUNTED, EVENTS, flags_of
from quorumquake.harness.records.fuzz.steps import AIMED_FAULTS, COMMITS, LOCKS, READS, REQUESTS, WRITES, Program, Step

Fails = Callable[[Program], bool]

# For each key that is absent at first, the key of its region that has a value, so that no transaction has to create it.
_PRESENT_NEIGHBOUR: Final = frozendict({"b": "a", "d": "c"})


class _Edit(NamedTuple):
    """Replaces the steps at some positions, or drops them; or makes a transaction optimistic."""

    instead: dict[int, Step | None]
    optimistic: int = 0


def shrink(program: Program, fails: Fails) -> list[Program]:
    """Shrink a failing fuzz program by removing and simplifying steps; return each round's program, simplest last."""
    fails = functools.cache(fails)
    found: list[Program] = []
    if program.requests:  # events go first, because each adds seconds to every trial
        program = _edited(
            program, [_Edit({i: None}) for i, step in enumerate(program.steps) if step.call in EVENTS], fails
        )
    numbers = sorted({step.txn for step in program.steps})
    positions = [[i for i, step in enumerate(program.steps) if step.txn == txn] for txn in numbers]
    program = _edited(program, [_Edit(dict.fromkeys(of_txn)) for of_txn in positions], fails)
    while True:
        program = _edited(program, [_Edit({i: None}) for i in range(len(program.steps))], fails)
        found.append(program)
        plainer = plainer_request if program.requests else _plainer
        edits = [_Edit({i: plain}) for i, step in enumerate(program.steps) for plain in plainer(step)]
        edits += [_Edit({}, txn) for txn in program.pessimistic]
        for absent, present in _PRESENT_NEIGHBOUR.items():
            on_absent = [(i, step) for i, step in enumerate(program.steps) if step.keys == absent]
            edits.append(_Edit({i: replace(step, keys=present) for i, step in on_absent}))
        if (program := _edited(program, edits, fails)) == found[-1]:
            break
    if program.requests and fails(tidy := renumbered(program)):
        found[-1] = tidy
    return found


def without_step(program: Program, number: int) -> Program | None:
    """Return a program without the step with this number; None if that is the closing read, or its only step."""
    rest = _apply(program, [_Edit({number - 1: None})])
    return rest if 0 < len(rest.steps) < len(program.steps) else None


def _edited(program: Program, edits: Sequence[_Edit], fails: Fails) -> Program:
    """Return the program with as many of the edits as possible, such that it still fails."""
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
    return Program(tuple(steps), tuple(pessimistic), program.requests).without(())


def _plainer(step: Step) -> Iterator[Step]:
    """Yield simpler replacements for a step, the simplest first, so that one bug always shrinks to one signature."""
    others: list[Step] = []
    if step.call in (*WRITES, *LOCKS):
        others = [Step(step.txn, call, key) for call in ("put", "lock") for key in step.keys]
        others += [Step(step.txn, "lock", step.keys, step.mode)]
        others += [replace(step, keys=key, mode=mode) for mode in ("", step.mode) for key in step.keys]
    elif step.call in READS:
        calls = ("get", "scan", step.call.replace("open-", ""), step.call)
        others = [Step(step.txn, call, key, mode) for call in calls for mode in ("", step.mode) for key in step.keys]
        others += [replace(step, mode="")]
    elif step.call == "commit":
        others = [replace(step, mode=mode) for mode in COMMITS]
    elif step.call in AIMED_FAULTS:
        requests = REQUESTS[:2] if step.mode in REQUESTS[:2] else (step.mode,)
        others = [
            Step(step.txn, call, key, mode) for call in AIMED_FAULTS for mode in requests for key in ("", step.keys)
        ]
    for other in dict.fromkeys(others):
        if other == step:
            return
        if other.is_well_formed():
            yield other


def plainer_request(step: Step) -> Iterator[Step]:
    """Yield simpler replacements for a single request, the simplest first. The clients skip any unlawful step."""
    flags = flags_of(step)
    if len(flags) > 1:
        yield replace(step, mode="")
    for flag in flags:
        yield replace(step, mode=" ".join(other for other in flags if other != flag))
    if step.call in ("scan", "batch-get"):
        yield from (Step(step.txn, "get", key) for key in step.keys)
    if len(step.keys) > 1:
        yield from (replace(step, keys=key) for key in step.keys)
    if step.keys and step.call in ("prewrite", "flush", "commit", "rollback"):
        yield replace(step, keys="")
    if step.of and step.call in COUNTED:
        yield from (replace(step, of=count) for count in sorted({0, 1, step.of // 2, step.of - 1} - {step.of}))


def renumbered(program: Program) -> Program:
    """Return the same program with its clients numbered from 1, in the order in which they begin."""
    named = dict.fromkeys(step.txn for step in program.steps if step.txn)
    numbers = {old: new for new, old in enumerate(named, start=1)}
    steps = (
        replace(step, txn=numbers.get(step.txn, 0), of=step.of if step.call in COUNTED else numbers.get(step.of, 0))
        for step in program.steps
    )
    return Program(tuple(steps), requests=True)
