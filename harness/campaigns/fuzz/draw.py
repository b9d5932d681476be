"""Lets Hypothesis draw programs, by the weights in ``weights.py``."""

from __future__ import annotations

import functools
from collections.abc import Collection, Sequence
from typing import Final, TypeVar

import hypothesis
from hypothesis import strategies as st

from quorumquake.harness.campaigns.fuzz.weights import WEIGHTS
from quorumquake.harness.core.steps import KEYS, LOCKS, MOST_TXNS, ORDERS, READS, SCANS, WRITES, Program, Step

T = TypeVar("T")

_EXAMPLES: Final = 4  # that Hypothesis draws for each wanted program, because most are discarded
_LEAST_NEW_TXNS: Final = 2  # a program with fewer new transactions is only a variation of an earlier one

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
    """Draw about ``number`` random programs that have no steps of the kinds in ``left_out``.

    Most examples of Hypothesis are variations of the one before. They are discarded, because they are not worth the
    time of a real cluster.
    """
    drawn: list[Program] = []
    seen: set[tuple[Step, ...]] = set()

    @hypothesis.seed(seed)
    @hypothesis.settings(SETTINGS, max_examples=number * _EXAMPLES, phases=[hypothesis.Phase.generate])
    @hypothesis.given(st.composite(lambda draw: _Draw(draw, left_out).program())())
    def collect(program: Program) -> None:
        txns = {tuple(step for step in program.steps if step.txn == txn) for txn in range(1, MOST_TXNS + 1)} - {()}
        if len(txns - seen) >= _LEAST_NEW_TXNS:
            drawn.append(program)
            seen.update(txns)

    collect()
    return drawn


@functools.cache
def _position(length: int) -> st.SearchStrategy[int]:
    return st.sampled_from(range(length))


def _is_sent(call: str, key: str, before: Sequence[Step]) -> bool:
    """Whether client-go would accept a call on this key after the transaction's steps ``before``."""
    if call == "shared-lock":
        return any(step.call in (*WRITES, *LOCKS) for step in before)  # it needs a primary key
    writes = [step.call for step in before if step.call in WRITES and step.keys == key]
    return call != "insert" or writes[-1:] in ([], ["delete"])


class _Draw:
    """Draws one program, and takes each random choice from Hypothesis."""

    def __init__(self, draw: st.DrawFn, left_out: Collection[str]) -> None:
        self._draw = draw
        self._left_out = left_out

    def _one(self, choices: Sequence[T]) -> T:
        """Return a random choice. Skip the excluded kinds of fuzz steps, unless no other choice remains."""
        choices = [each for each in choices if each not in self._left_out] or choices  # ``program`` drops such steps
        return choices[self._draw(_position(len(choices)))]

    def _chance(self, percent: int) -> bool:
        return self._draw(_position(100)) >= 100 - percent

    def program(self) -> Program:
        """Draw the steps of each transaction, interleave them, and drop the steps whose kinds are left out."""
        numbers = range(1, self._one(WEIGHTS.txns) + 1)
        pessimistic = tuple(txn for txn in numbers if self._chance(WEIGHTS.pessimistic_percent))
        scripts = [self._transaction(txn, is_pessimistic=txn in pessimistic) for txn in numbers]
        orders = [each for each in ORDERS if each not in self._left_out]
        if orders and self._chance(WEIGHTS.server_order_percent):
            order = self._one(orders)
            scripts.append([Step(0, order, "" if order == "merge" else self._one(KEYS))])
        steps: list[Step] = []
        script: list[Step] = []
        same_txn_percent = self._one(WEIGHTS.same_txn_percents)
        while scripts := [each for each in scripts if each]:
            if not script or not self._chance(same_txn_percent):
                script = scripts[self._one(range(len(scripts)))]
            steps.append(script.pop(0))
        return Program(tuple(steps), pessimistic).without(self._left_out)

    def _transaction(self, txn: int, *, is_pessimistic: bool) -> list[Step]:
        """Draw all steps of a transaction, sometimes with a first step that makes its locks expire at once."""
        steps = self._calls(txn, is_pessimistic=is_pessimistic)
        is_stopped = any(step.call in ("hold", "abandon") for step in steps)
        percent = WEIGHTS.short_lifetime_if_stopped_percent if is_stopped else WEIGHTS.short_lifetime_percent
        return [Step(txn, "short-lifetime"), *steps] if self._chance(percent) else steps

    def _calls(self, txn: int, *, is_pessimistic: bool) -> list[Step]:
        """Draw the reads, writes and locks of a transaction and its commit or rollback, some of them with faults."""
        steps: list[Step] = []
        key = self._one(KEYS)
        choices = WEIGHTS.pessimistic_calls if is_pessimistic else WEIGHTS.optimistic_calls
        for _ in range(self._one(WEIGHTS.calls_per_txn)):
            if not self._chance(WEIGHTS.same_key_percent):
                key = self._one(KEYS)
            calls = [call for call in choices if _is_sent(call, key, steps)]
            step = self._call(txn, self._one(calls), key)
            sends_request = step.call in READS or is_pessimistic
            if sends_request and self._chance(WEIGHTS.call_fault_percent):
                request = "read" if step.call in READS else "lock"
                steps += self._disturbed(step, self._one(WEIGHTS.call_faults), request, key)
            else:
                steps.append(step)
        if self._chance(WEIGHTS.rollback_percent):
            return [*steps, Step(txn, "rollback")]
        modes = [each for each in WEIGHTS.commit_modes if not (is_pessimistic and each == "pipelined")]
        commit = Step(txn, "commit", mode=self._one(modes))
        keys = [step.keys for step in steps if step.call in WRITES] or [key]
        if not self._chance(WEIGHTS.commit_fault_percent):
            return [*steps, commit]
        fault = self._one(WEIGHTS.commit_faults)
        request = "decision" if self._chance(WEIGHTS.decision_fault_percent) else "prewrite"
        return steps + self._disturbed(commit, fault, request, *keys)

    def _disturbed(self, step: Step, fault: str, request: str, *keys: str) -> list[Step]:
        """Return fuzz steps that set up a request fault and then run ``step``.

        The fault ``hold`` blocks the request, so reads of some ``keys`` and a step that releases it follow.

        Args:
            step: the call to disturb.
            fault: one of ``AIMED_FAULTS``.
            request: the kind of request that gets the fault.
            keys: the keys of the call; the fault may aim at one of them.
        """
        steps = [Step(step.txn, fault, self._one(("", self._one(keys))), request), step]
        if fault == "hold":
            percent = WEIGHTS.read_while_held_percent
            steps += [self._call(0, "read", key) for key in sorted(set(keys)) if self._chance(percent)]
            steps.append(Step(step.txn, "release"))
        return steps

    def _call(self, txn: int, call: str, key: str) -> Step:
        """Draw the keys and the mode of a call that includes ``key``. For the call ``read``, also draw its kind."""
        if call in WRITES:
            return Step(txn, call, key)
        if call == "lock-if-exists":
            return Step(txn, call, key, "values")
        if call in LOCKS:
            keys = {key, self._one(KEYS)} if self._chance(WEIGHTS.second_lock_key_percent) else {key}
            return Step(txn, call, "".join(sorted(keys)), self._one(WEIGHTS.lock_modes))
        call = self._one(WEIGHTS.read_calls)
        keys = key if call == "get" else "".join(sorted({key, self._one(KEYS), self._one(KEYS)}))
        if call in SCANS:
            keys = KEYS[KEYS.index(keys[0]) : None if "open" in call else KEYS.index(keys[-1]) + 1]
        return Step(txn, call, keys, self._one(WEIGHTS.txn_read_modes if txn else WEIGHTS.snapshot_read_modes))
