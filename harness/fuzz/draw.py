"""Lets Hypothesis draw programs, by the weights in ``weights.py``."""

import functools
from collections.abc import Collection, Sequence
from typing import Final

import hypothesis
from hypothesis import strategies as st

from quorumquake.harness.core.rng import Stream
from quorumquake.harness.fuzz.weights import WEIGHTS
from quorumquake.harness.records.fuzz.steps import (
    EDGES,
    HISTORIES,
    KEYS,
    LOCKS,
    MOST_TXNS,
    ORDERS,
    READS,
    REPEATABLE,
    SCANS,
    SET_UPS,
    SUBSCRIBE,
    UNDONE,
    WRITES,
    Program,
    Step,
)

_EXAMPLES: Final = 4  # Hypothesis draws so many for each wanted program, because most are discarded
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


def with_edges(program: Program, stream: Stream, left_out: Collection[str]) -> Program:
    """Draw extreme arguments for a program. Its calls stay as they are."""
    edges = [Step(0, edge) for edge in EDGES if stream.chance(WEIGHTS.edge_percent, 100) and edge not in left_out]
    return Program((*edges, *program.steps), program.pessimistic)


def with_subscriptions(program: Program, stream: Stream) -> Program:
    """Let a program follow the change feed of each key that it writes, unless it has a pipelined transaction."""
    steps = list(program.steps)
    first = sum(step.call in SET_UPS for step in steps)
    for key in sorted({step.keys for step in steps if step.call in WRITES}):
        is_early = stream.chance(WEIGHTS.early_subscription_percent, 100)
        steps.insert(first if is_early else stream.between(first, len(steps)), Step(0, SUBSCRIBE, key))
    return Program(tuple(steps), program.pessimistic).without(())


@functools.cache
def _position(length: int) -> st.SearchStrategy[int]:
    return st.sampled_from(range(length))


def _is_sent(call: str, key: str, before: Sequence[Step]) -> bool:
    """Whether client-go would accept a call on this key after the transaction's steps ``before``."""
    before = [step for step in before if step.mode != UNDONE]
    if call == "shared-lock":
        return any(step.call in (*WRITES, *LOCKS) for step in before)  # it needs a primary key
    writes = [step.call for step in before if step.call in WRITES and step.keys == key]
    return call != "insert" or writes[-1:] in ([], ["delete"])


class _Draw:
    """Draws one program, and takes each random choice from Hypothesis."""

    def __init__(self, draw: st.DrawFn, left_out: Collection[str]) -> None:
        self._draw = draw
        self._left_out = left_out

    def _choose[T](self, choices: Sequence[T]) -> T:
        """Return a random choice that is not left out. If all are, return any: ``program`` then drops its step."""
        choices = [choice for choice in choices if choice not in self._left_out] or choices
        return choices[self._draw(_position(len(choices)))]

    def _chance(self, percent: int) -> bool:
        return self._draw(_position(100)) >= 100 - percent

    def program(self) -> Program:
        """Draw the steps of each transaction, interleave them, and drop the steps whose kinds are left out."""
        numbers = range(1, self._choose(WEIGHTS.txns) + 1)
        pessimistic = tuple(txn for txn in numbers if self._chance(WEIGHTS.pessimistic_percent))
        scripts = [self._transaction(txn, is_pessimistic=txn in pessimistic) for txn in numbers]
        orders = [order for order in ORDERS if order not in self._left_out]
        if orders and self._chance(WEIGHTS.server_order_percent):
            order = self._choose(orders)
            scripts.append([Step(0, order, "" if order == "merge" else self._choose(KEYS))])
        steps = self._histories()
        script: list[Step] = []
        same_txn_percent = self._choose(WEIGHTS.same_txn_percents)
        while scripts := [script for script in scripts if script]:
            if not script or not self._chance(same_txn_percent):
                script = scripts[self._choose(range(len(scripts)))]
            steps.append(script.pop(0))
        return Program(tuple(steps), pessimistic).without(self._left_out)

    def _histories(self) -> list[Step]:
        """Draw the steps that give keys old records; most programs have none."""
        if not self._chance(WEIGHTS.history_percent):
            return []
        return [Step(0, self._choose(HISTORIES), self._choose(KEYS)) for _ in range(self._choose(WEIGHTS.histories))]

    def _repeats(self, txn: int, calls: Sequence[Step], *, is_pessimistic: bool) -> list[Step]:
        """Draw the steps that send requests again after the ``calls`` of a transaction; most have none."""
        if not self._chance(WEIGHTS.repeat_percent):
            return []
        requests = [request for request in REPEATABLE if is_pessimistic or request != "lock"]
        requests = [request for request in requests if self._chance(WEIGHTS.repeated_kind_percent)]
        if {"lock", "prewrite"} <= set(requests) and any(step.kinds == {"fair-lock", UNDONE} for step in calls):
            requests.remove("prewrite")  # the two make TiKV panic (docs/findings.md), which would end every search
        return [Step(txn, "repeat", mode=request) for request in requests]

    def _transaction(self, txn: int, *, is_pessimistic: bool) -> list[Step]:
        """Draw all steps of a transaction, sometimes with a first step that makes its locks expire at once."""
        steps = self._calls(txn, is_pessimistic=is_pessimistic)
        steps += self._repeats(txn, steps, is_pessimistic=is_pessimistic)
        is_stopped = any(step.call in ("hold", "abandon") for step in steps)
        percent = WEIGHTS.short_lifetime_if_stopped_percent if is_stopped else WEIGHTS.short_lifetime_percent
        return [Step(txn, "short-lifetime"), *steps] if self._chance(percent) else steps

    def _calls(self, txn: int, *, is_pessimistic: bool) -> list[Step]:
        """Draw the reads, writes and locks of a transaction and its commit or rollback, some of them with faults."""
        steps: list[Step] = []
        key = self._choose(KEYS)
        choices = WEIGHTS.pessimistic_calls if is_pessimistic else WEIGHTS.optimistic_calls
        is_fair = is_pessimistic and self._chance(WEIGHTS.fair_txn_percent)
        for _ in range(self._choose(WEIGHTS.calls_per_txn)):
            if not self._chance(WEIGHTS.same_key_percent):
                key = self._choose(KEYS)
            calls = [call for call in choices if _is_sent(call, key, steps)]
            step = self._call(txn, self._choose(calls), key)
            if is_fair and step.call in ("put", "delete") and "fair-lock" not in self._left_out:
                steps += [*self._statement(Step(txn, "fair-lock", key), key, is_pessimistic=True), step]
            else:
                steps += self._statement(step, key, is_pessimistic=is_pessimistic)
        if self._chance(WEIGHTS.rollback_percent):
            return [*steps, Step(txn, "rollback")]
        modes = [mode for mode in WEIGHTS.commit_modes if not (is_pessimistic and mode == "pipelined")]
        commit = Step(txn, "commit", mode=self._choose(modes))
        keys = [step.keys for step in steps if step.call in WRITES] or [key]
        if not self._chance(WEIGHTS.commit_fault_percent):
            return [*steps, commit]
        fault = self._choose(WEIGHTS.commit_faults)
        request = "decision" if self._chance(WEIGHTS.decision_fault_percent) else "prewrite"
        return steps + self._disturbed(commit, fault, request, *keys)

    def _statement(self, step: Step, key: str, *, is_pessimistic: bool) -> list[Step]:
        """Return a call on ``key``: alone, with a fault, or after a lock of that key that is rolled back."""
        sends_request = step.call in READS or is_pessimistic
        if sends_request and self._chance(WEIGHTS.call_fault_percent):
            request = "read" if step.call in READS else "lock"
            return self._disturbed(step, self._choose(WEIGHTS.call_faults), request, key)
        undone = Step(step.txn, "fair-lock", key, UNDONE)
        if is_pessimistic and undone.kinds.isdisjoint(self._left_out) and self._chance(WEIGHTS.undone_lock_percent):
            if self._chance(WEIGHTS.late_undo_percent):
                return [Step(step.txn, "hold", key, "decision"), undone, step, Step(step.txn, "release")]
            return [undone, step]
        return [step]

    def _disturbed(self, step: Step, fault: str, request: str, *keys: str) -> list[Step]:
        """Return fuzz steps that set up a request fault and then run ``step``.

        The fault ``hold`` blocks the request, so reads of some ``keys`` and a step that releases it follow.

        Args:
            step: the call to disturb.
            fault: one of ``AIMED_FAULTS``.
            request: the kind of request that gets the fault.
            keys: the keys of the call; the fault may aim at one of them.
        """
        steps = [Step(step.txn, fault, self._choose(("", self._choose(keys))), request), step]
        if fault == "hold":
            percent = WEIGHTS.read_while_held_percent
            steps += [self._call(0, "read", key) for key in sorted(set(keys)) if self._chance(percent)]
            steps.append(Step(step.txn, "release"))
        return steps

    def _call(self, txn: int, call: str, key: str) -> Step:
        """Draw the keys and the mode of a call that includes ``key``. For the call ``read``, also draw its kind."""
        if call in WRITES:
            is_undone = UNDONE not in self._left_out and self._chance(WEIGHTS.undone_write_percent)
            return Step(txn, call, key, UNDONE if is_undone else "")
        if call == "lock-if-exists":
            return Step(txn, call, key, "values")
        if call in LOCKS:
            keys = {key, self._choose(KEYS)} if self._chance(WEIGHTS.second_lock_key_percent) else {key}
            return Step(txn, call, "".join(sorted(keys)), self._choose(WEIGHTS.lock_modes))
        call = self._choose(WEIGHTS.read_calls)
        keys = key if call == "get" else "".join(sorted({key, self._choose(KEYS), self._choose(KEYS)}))
        if call in SCANS:
            keys = KEYS[KEYS.index(keys[0]) : None if "open" in call else KEYS.index(keys[-1]) + 1]
        return Step(txn, call, keys, self._choose(WEIGHTS.txn_read_modes if txn else WEIGHTS.snapshot_read_modes))
