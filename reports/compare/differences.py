"""Decides what differs between the runs of two releases, A and B: the verdicts and the measured numbers."""

from collections import Counter
from collections.abc import Collection, Sequence

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, listed
from quorumquake.reports.compare.change import Seeds, differences_in, is_more_frequent, risk_of_each
from quorumquake.reports.compare.lockstep import LockstepSearches
from quorumquake.reports.compare.result import (
    AFTER,
    BETTER,
    LABELS,
    MAY_BE_WORSE,
    SAME,
    SEEDS,
    TOO_FEW,
    WORSE,
    AnomalyCount,
    ComparedRun,
    Comparison,
    Difference,
    KnownCount,
    Side,
    UpgradeRuns,
)
from quorumquake.reports.statistics.rank_test import fewest_runs


def compare_sides(
    a: Side,
    b: Side,
    notes: Sequence[str] = (),
    *,
    is_cost: bool = False,
    upgrade: UpgradeRuns | None = None,
    lockstep: LockstepSearches | None = None,
    optional: Collection[str] = (),
) -> Comparison:
    """Compare the measures and anomalies of two sides that did the same tests, and decide whether B is worse.

    Equal releases seem to differ with probability ``ERROR`` at most.

    ``upgrade`` adds the findings of runs with a rolling upgrade, and ``lockstep`` those of single requests. ``notes``
    and ``is_cost`` are passed on to the result, and do not affect the verdict. Each measure of either side must be
    judged, except the ``optional`` ones, which get a note.
    """
    measures, upgraded = _measures(a, b), upgrade.runs if upgrade else []
    common = [seeds for name in measures if (seeds := Seeds.of(a, b, name)).groups]
    names = sorted({name for side in (a, b) for run in side.runs for name in run.anomalies})
    risk = risk_of_each(len(common) + len(names))
    differences = differences_in(common, len(common) + len(names), optional)
    anomalies = [_anomaly(name, _seeds_with(name, a), _seeds_with(name, b), risk) for name in names]
    worse = _worse(anomalies, differences, upgraded) + (lockstep.worse if lockstep else [])
    required = [name for name in measures if name not in optional]
    undecided = _without_verdict(b) + _unjudged(a, b, required, differences, max(SEEDS, fewest_runs(risk)))
    if doubts := _changes(differences, MAY_BE_WORSE):
        undecided.append(f"B may be worse in {listed(doubts)}: add seeds, or compare runs with fewer faults.")
    if open_runs := [run for run in upgraded if run.verdict in ("unknown", "failed")]:
        undecided.append(f"{count(len(open_runs), 'run')} of the upgrade ended without a verdict.")
    if lockstep and lockstep.undecided:
        undecided.append(lockstep.undecided)
    judged = {difference.measure for difference in differences if difference.state != TOO_FEW}
    if rare := [name.removeprefix(AFTER) for name in measures if name in optional and name not in judged]:
        notes = [*notes, f"Too few seeds drew these faults to judge the recovery after them: {listed(rare)}."]
    shared = [anomaly.name for anomaly in anomalies if anomaly.a and anomaly.b]
    return Comparison(
        code=ExitCode.ANOMALY if worse else ExitCode.UNKNOWN if undecided else ExitCode.VALID,
        worse=worse,
        undecided=undecided,
        notes=[*([f"Both sides have runs with {listed(shared)}."] if shared else []), *notes],
        a=a,
        b=b,
        anomalies=anomalies,
        differences=differences,
        known=_known(a.runs, b.runs, upgraded),
        upgrade=upgrade,
        is_cost=is_cost,
        lockstep=lockstep,
    )


def _worse(
    anomalies: Sequence[AnomalyCount], differences: Sequence[Difference], upgraded: Sequence[ComparedRun]
) -> list[str]:
    """Name the anomalies and the measures that make B worse, and each anomaly of the ``upgraded`` runs."""
    return [
        *(f"{'more often' if row.a else 'a new anomaly,'} {row.name}" for row in anomalies if row.state == WORSE),
        *_changes(differences, WORSE),
        *(f"{name} during the upgrade" for name in sorted({name for run in upgraded for name in run.anomalies})),
    ]


def _changes(differences: Sequence[Difference], state: str) -> list[str]:
    return [f"{difference.label} ({difference.percent})" for difference in differences if difference.state == state]


def _measures(a: Side, b: Side) -> list[str]:
    """Return the measures that any run has, in the order of the table."""
    names = {name for side in (a, b) for run in side.runs for name in run.measures}
    return [*(name for name in LABELS if name in names), *sorted(name for name in names if name.startswith(AFTER))]


def _seeds_with(anomaly: str, side: Side) -> tuple[int, int]:
    """Return the number of seeds that led to an anomaly, and the number of all seeds."""
    return len({run.seed for run in side.runs if anomaly in run.anomalies}), len({run.seed for run in side.runs})


def _known(*sides: Sequence[ComparedRun]) -> list[KnownCount]:
    counts = [Counter(name for run in runs for name in run.known) for runs in sides]
    return [KnownCount(name, *(count[name] for count in counts)) for name in sorted(set().union(*counts))]


def _anomaly(name: str, a: tuple[int, int], b: tuple[int, int], error: float) -> AnomalyCount:
    """Rate side B as worse, better or the same for an anomaly, at the significance level ``error``.

    ``a`` and ``b`` are (seeds with the anomaly, all seeds). If A never had it, one seed of B is enough.
    """
    is_worse = not a[0] or is_more_frequent(*a, *b, error)
    state = WORSE if is_worse else BETTER if is_more_frequent(*b, *a, error) else SAME
    return AnomalyCount(name, a[0], b[0], state)


def _without_verdict(b: Side) -> list[str]:
    reasons: list[str] = []
    if unknown := [run for run in b.runs if run.verdict == "unknown"]:
        reasons.append(f"{count(len(unknown), 'run')} of B ended without a verdict.")
    ended = {run.test for run in b.runs if run.verdict != "failed"}
    if missing := sorted({run.test for run in b.runs} - ended):
        reasons.append(f"No run of B has ended for this test: {missing[0]}.")
    return reasons


def _unjudged(a: Side, b: Side, measures: Sequence[str], differences: Sequence[Difference], needed: int) -> list[str]:
    """Say which of these measures only one side has for some test, and which have too few seeds."""
    reasons: list[str] = []
    of_a, of_b = ({(name, run.test) for run in side.runs for name in run.measures} for side in (a, b))
    for side, only in (("A", of_a - of_b), ("B", of_b - of_a)):
        if found := [(name, test) for name in measures for own, test in sorted(only) if own == name]:
            labels = listed(list(dict.fromkeys(LABELS.get(name, name) for name, _ in found)))
            reasons.append(f"Only {side} has measured {labels}, as in the test {found[0][1]!r}.")
    judged = {difference.measure for difference in differences if difference.state != TOO_FEW}
    shared = {name for name, _ in of_a & of_b}
    few = [LABELS.get(name, name) for name in measures if name in shared and name not in judged]
    if few or not judged:
        advice = f" in {listed(few)}: add seeds" if judged else f": use at least {needed} for each release"
        reasons.append(f"There are too few seeds to measure a change{advice}.")
    return reasons
