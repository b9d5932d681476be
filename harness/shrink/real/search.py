"""Searches for a small variant of a real run that often has the same finding. This module starts no cluster.

One failure selects a variant, and may be luck. So only the fresh runs after that measure how often the variant fails.
The search first measures a variant with few kinds of faults, and spends only the remaining time on smaller ones.
"""

from collections.abc import Callable, Mapping, Sequence
from statistics import fmean
from typing import Any, Final, NamedTuple

from quorumquake.harness.records.storm.steps import StormStep, parse_program, program_text
from quorumquake.harness.shrink.real.causes import FEW_KINDS, Kinds, PossibleCauses
from quorumquake.reports.shrink.result import ENOUGH_FAILURES, FRESH_RUNS, PROGRAM

OVERHEAD_S: Final = 35.0  # to start, check and remove a cluster; the estimate until a run has taken longer
_ATTEMPTS: Final = 2  # how often the search tries each further simplification

OptionValue = tuple[str, Any]  # the name of an option, and a value for it


class Variant(NamedTuple):
    """A smaller form of a run: the kinds of faults that it keeps, and the options that it changes."""

    kinds: Kinds
    changes: frozenset[OptionValue] = frozenset()

    @property
    def steps(self) -> list[StormStep]:
        """The steps of the storm's program that the variant sets; empty if it sets no program."""
        program = dict(self.changes).get(PROGRAM)
        return parse_program(program) if program else []

    def with_program(self, program: str) -> Variant:
        """Return the variant with this program instead of its own."""
        return self._replace(changes=frozenset((dict(self.changes) | {PROGRAM: program}).items()))


class Repeat(NamedTuple):
    """The outcome of one run of a variant.

    Attributes:
        failed: whether the run had the finding; None if the run could not be carried out.
        suspicion: how close the faults of each kind came to that finding.
        folder: its run folder, if the folder was kept.
        unused_s: how long before its time limit an anomaly stopped the run.
    """

    failed: bool | None
    suspicion: Mapping[str, float] = frozendict()
    folder: str = ""
    unused_s: float = 0.0


class VariantSearch:
    """Chooses the variants to run. ``best`` has an answer at any time, also after an exception.

    Args:
        suspicion: the kinds of faults of the run, each with how close it came to the finding.
        simpler: the values of options to try, in this order.
        repeat: runs a variant once. Its second argument says whether the run is a fresh one.
        left_s: returns the time that remains.
        length_s: the time limit of each run.
        programs: the programs that may have led to the finding of a storm, the likeliest first.

    Attributes:
        trials: the runs that served to select each variant.
        fresh: the runs that measured each variant after it was selected.
    """

    def __init__(
        self,
        suspicion: Mapping[str, float],
        simpler: Sequence[OptionValue],
        repeat: Callable[[Variant, bool], Repeat],
        left_s: Callable[[], float],
        length_s: float,
        *,
        programs: Sequence[str] = (),
    ) -> None:
        self.trials: dict[Variant, list[Repeat]] = {}
        self.fresh: dict[Variant, list[Repeat]] = {}
        self._causes = PossibleCauses(suspicion)
        self._simpler = simpler
        self._programs = list(programs)
        self._repeat = repeat
        self._left_s = left_s
        self._selected = [Variant(frozenset(suspicion))]  # the whole run, and then each variant that has failed
        self._estimate_s = length_s + OVERHEAD_S
        self._failing_s: list[float] = []  # how long each failing run took
        self._whole_s: list[float] = []  # how long each run would have taken up to its time limit

    def run(self) -> None:
        """Search until the time is over, or nothing is left to try."""
        while variant := self._smallest_promising():
            variant = self._with_few_kinds(self._with_one_program(variant))
            self._measure(variant)
            if self._is_confirmed(variant):
                self._measure(self._simplified(variant))
            if not self._is_too_rare(variant):
                return

    def best(self) -> Variant:
        """Return the smallest confirmed variant; if there is none, the variant with most failures in fresh runs."""
        confirmed = [variant for variant in self._selected if self._is_confirmed(variant)]
        if confirmed:
            return min(confirmed, key=_size)
        return min(self._selected, key=lambda variant: (-self._fresh_count(variant, failed=True), _size(variant)))

    def _smallest_promising(self) -> Variant | None:
        return min((variant for variant in self._selected if not self._is_too_rare(variant)), key=_size, default=None)

    def _with_one_program(self, variant: Variant) -> Variant:
        """Find a program that fails when all ranges run it, and drop steps. Return the last variant that failed."""
        while self._programs and not variant.steps:
            if failing := self._if_it_fails(variant.with_program(self._programs.pop(0))):
                return self._with_fewer_steps(failing)
        return variant

    def _with_fewer_steps(self, variant: Variant) -> Variant:
        for at in reversed(range(len(variant.steps))):
            if rest := variant.steps[:at] + variant.steps[at + 1 :]:
                variant = self._if_it_fails(variant.with_program(program_text(rest))) or variant
        return variant

    def _with_few_kinds(self, variant: Variant) -> Variant:
        """Leave out kinds of faults until few remain. Return the last variant that failed."""
        too_rare = [measured.kinds for measured in self.fresh if self._is_too_rare(measured)]
        while len(variant.kinds) > FEW_KINDS and self._has_time_for_trial():
            if self.trials:
                kinds = self._causes.next_kinds(variant.kinds, too_rare)
            else:
                kinds = frozenset(self._causes.most_suspected(variant.kinds)[:FEW_KINDS])
            if kinds is None:
                break
            variant = self._if_it_fails(variant._replace(kinds=kinds)) or variant
        return variant

    def _simplified(self, variant: Variant) -> Variant:
        """Leave out single kinds of faults, and simplify single options. Return the last variant that failed."""
        for _ in range(_ATTEMPTS):
            for kind in reversed(self._causes.most_suspected(variant.kinds)):
                variant = self._if_it_fails(variant._replace(kinds=variant.kinds - {kind})) or variant
            for name, value in self._simpler:
                if name not in dict(variant.changes):
                    variant = self._if_it_fails(variant._replace(changes=variant.changes | {(name, value)})) or variant
        return variant

    def _if_it_fails(self, variant: Variant) -> Variant | None:
        """Run a variant once if there is time. Select and return it if it has the finding."""
        if not self._has_time_for_trial() or not self._run_once(variant, is_fresh=False):
            return None
        self._selected.append(variant)
        return variant

    def _measure(self, variant: Variant) -> None:
        """Give a variant its fresh runs. Stop when it can no longer fail often enough."""
        while len(self.fresh.get(variant, ())) < FRESH_RUNS and not self._is_too_rare(variant):
            if self._left_s() < self._whole_run_s():
                return
            self._run_once(variant, is_fresh=True)

    def _run_once(self, variant: Variant, *, is_fresh: bool) -> bool:
        """Run a variant, record the outcome, and return whether it had the finding."""
        before_s = self._left_s()
        outcome = self._repeat(variant, is_fresh)
        if outcome.failed is None:
            return False
        (self.fresh if is_fresh else self.trials).setdefault(variant, []).append(outcome)
        took_s = before_s - self._left_s()
        self._whole_s.append(took_s + outcome.unused_s)
        if outcome.failed:
            self._failing_s.append(took_s)
        if outcome.failed or not variant.steps:  # otherwise the program may be the reason
            self._causes.record_run(variant.kinds, failed=outcome.failed, suspicion=outcome.suspicion)
        return outcome.failed

    def _whole_run_s(self) -> float:
        """Return how long a run takes if no anomaly stops it early."""
        return max(self._estimate_s, fmean(self._whole_s or [0]))

    def _has_time_for_trial(self) -> bool:
        """Return whether a measurement still fits after one more run. The runs that fail end early."""
        whole_s = self._whole_run_s()
        failing_s = fmean(self._failing_s or [whole_s])
        short_runs = ENOUGH_FAILURES - 1  # the last run starts only if it has time to reach its limit
        return self._left_s() >= whole_s + short_runs * failing_s + (FRESH_RUNS - short_runs) * whole_s

    def _fresh_count(self, variant: Variant, *, failed: bool) -> int:
        return sum(repeat.failed is failed for repeat in self.fresh.get(variant, ()))

    def _is_confirmed(self, variant: Variant) -> bool:
        return self._fresh_count(variant, failed=True) >= ENOUGH_FAILURES

    def _is_too_rare(self, variant: Variant) -> bool:
        return self._fresh_count(variant, failed=False) > FRESH_RUNS - ENOUGH_FAILURES


def _size(variant: Variant) -> tuple[int, int, int]:
    return len(variant.kinds), -len(variant.changes), len(variant.steps)
