"""Lets Hypothesis draw programs. A choice that stands in a list several times comes more often."""

from __future__ import annotations

import functools
from collections.abc import Collection, Sequence
from typing import Final, TypeVar

import hypothesis
from hypothesis import strategies as st

from quorumquake.harness.core.steps import (
    COMMITS,
    KEYS,
    LOCKS,
    MOST_TXNS,
    ORDERS,
    READS,
    SCANS,
    SOURCES,
    WRITES,
    Program,
    Step,
)

T = TypeVar("T")

_READS: Final = ("get",) * 16 + ("batch-get",) * 8 + ("scan", "reverse-scan") * 4 + ("open-scan", "open-reverse-scan")
_OPTIMISTIC: Final = (*WRITES * 4, "read", "read", "read", "lock")
_PESSIMISTIC: Final = (*WRITES, "put", "put", "read", "read", *LOCKS * 2)
_COMMITS: Final = (*COMMITS, "", "async", "async", "one-phase")
_SOURCES: Final = (*SOURCES, "", "", "", "highest")
_EXAMPLES: Final = 4  # for each program that is kept

# Without a database of examples, a deadline or a profile, the seed alone decides what is drawn.
SETTINGS: Final = hypothesis.settings(
    hypothesis.settings.get_profile("default"),
    database=None,
    deadline=None,
    derandomize=False,
    suppress_health_check=(hypothesis.HealthCheck.too_slow, hypothesis.HealthCheck.large_base_example),
    verbosity=hypothesis.Verbosity.quiet,
)


def draw_programs(seed: int, number: int, left_out: Collection[str]) -> list[Program]:
    """Return about so many programs, which have no steps of the kinds in ``left_out``.

    Most examples of Hypothesis are variations of the one before. They are not worth the time of a real cluster.
    """
    drawn: list[Program] = []
    seen: set[tuple[Step, ...]] = set()

    @hypothesis.seed(seed)
    @hypothesis.settings(SETTINGS, max_examples=number * _EXAMPLES, phases=[hypothesis.Phase.generate])
    @hypothesis.given(st.composite(lambda draw: _Draw(draw, left_out).program())())
    def collect(program: Program) -> None:
        txns = {tuple(step for step in program.steps if step.who == who) for who in range(1, MOST_TXNS + 1)} - {()}
        if len(txns - seen) >= 2:
            drawn.append(program)
            seen.update(txns)

    collect()
    return drawn


@functools.cache
def _position(length: int) -> st.SearchStrategy[int]:
    return st.sampled_from(range(length))


def _is_sent(call: str, key: str, before: Sequence[Step]) -> bool:
    """Whether a call can get past the checks that client-go makes by itself."""
    if call == "shared-lock":
        return any(step.call in (*WRITES, *LOCKS) for step in before)  # it needs a primary key
    writes = [step.call for step in before if step.call in WRITES and step.keys == key]
    return call != "insert" or writes[-1:] in ([], ["delete"])


class _Draw:
    def __init__(self, draw: st.DrawFn, left_out: Collection[str]) -> None:
        self._draw, self._left_out = draw, left_out

    def _one(self, choices: Sequence[T]) -> T:
        choices = [each for each in choices if each not in self._left_out] or choices  # see ``program``
        return choices[self._draw(_position(len(choices)))]

    def _chance(self, percent: int) -> bool:
        return self._draw(_position(100)) >= 100 - percent

    def program(self) -> Program:
        """Draw the steps of each transaction, interleave them, and drop those that are left out."""
        numbers = range(1, self._one(range(2, MOST_TXNS + 1)) + 1)
        pessimistic = tuple(who for who in numbers if self._chance(45))
        scripts = [self._transaction(who, is_pessimistic=who in pessimistic) for who in numbers]
        if (orders := [each for each in ORDERS if each not in self._left_out]) and self._chance(4):
            order = self._one(orders)
            scripts.append([Step(0, order, "" if order == "merge" else self._one(KEYS))])
        steps: list[Step] = []
        script: list[Step] = []
        stays = self._one((50, 80, 95))  # with many switches, most transactions end in a conflict
        while scripts := [each for each in scripts if each]:
            if not script or not self._chance(stays):
                script = scripts[self._one(range(len(scripts)))]
            steps.append(script.pop(0))
        return Program(tuple(steps), pessimistic).without(self._left_out)

    def _transaction(self, who: int, *, is_pessimistic: bool) -> list[Step]:
        steps = self._calls(who, is_pessimistic=is_pessimistic)
        is_stopped = any(step.call in ("hold", "abandon") for step in steps)  # only then do others meet its locks
        return [Step(who, "short-lifetime"), *steps] if self._chance(65 if is_stopped else 20) else steps

    def _calls(self, who: int, *, is_pessimistic: bool) -> list[Step]:
        steps: list[Step] = []
        key = self._one(KEYS)
        for _ in range(self._one(range(2, 7))):
            key = key if self._chance(35) else self._one(KEYS)  # two calls on one key meet in client-go's buffer
            calls = [call for call in (_PESSIMISTIC if is_pessimistic else _OPTIMISTIC) if _is_sent(call, key, steps)]
            step = self._call(who, self._one(calls), key)
            request = "read" if step.call in READS else "lock" if is_pessimistic else ""
            if request and self._chance(25):
                steps += self._disturbed(step, self._one(("lose",) * 6 + ("hold",) * 3 + ("abandon",)), request, key)
            else:
                steps.append(step)
        if self._chance(8):
            return [*steps, Step(who, "rollback")]
        ways = [each for each in _COMMITS if not (is_pessimistic and each == "pipelined")]
        commit = Step(who, "commit", how=self._one(ways))
        keys = [step.keys for step in steps if step.call in WRITES] or [key]
        if not self._chance(85):
            return [*steps, commit]
        fault = self._one(("hold",) * 4 + ("abandon",) * 3 + ("lose",))
        return steps + self._disturbed(commit, fault, "decision" if self._chance(60) else "prewrite", *keys)

    def _disturbed(self, step: Step, fault: str, request: str, *keys: str) -> list[Step]:
        """Set a fault before a call. While a request is held, someone reads the keys."""
        steps = [Step(step.who, fault, self._one(("", self._one(keys))), request), step]
        if fault == "hold":
            steps += [self._call(0, "read", key) for key in sorted(set(keys)) if self._chance(75)]
            steps.append(Step(step.who, "release"))
        return steps

    def _call(self, who: int, call: str, key: str) -> Step:
        if call in WRITES:
            return Step(who, call, key)
        if call == "lock-if-exists":
            return Step(who, call, key, "values")
        if call in LOCKS:
            keys = {key, self._one(KEYS)} if self._chance(25) else {key}
            return Step(who, call, "".join(sorted(keys)), self._one(("", "values", "values")))
        call = self._one(_READS)
        keys = key if call == "get" else "".join(sorted({key, self._one(KEYS), self._one(KEYS)}))
        if call in SCANS:
            keys = KEYS[KEYS.index(keys[0]) : None if "open" in call else KEYS.index(keys[-1]) + 1]
        return Step(who, call, keys, self._one(("", "", "follower") if who else _SOURCES))
