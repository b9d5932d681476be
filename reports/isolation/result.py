"""What the runs and trials of ``quorumquake isolation`` have shown about each level. ``Survey`` is also its JSON."""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple

import msgspec

from quorumquake.checkers import anomalies as catalogue
from quorumquake.checkers.models import (
    SERIALIZABLE,
    SNAPSHOT_ISOLATION,
    TRANSACTIONAL,
    closed,
    strongest_surviving,
    weakest_broken,
)
from quorumquake.checkers.txn.freshness import MISSED_COMMIT
from quorumquake.cluster.sql.claims import LevelClaim
from quorumquake.cluster.sql.predicates import (
    ANOMALIES,
    G2,
    HERMITAGE,
    PMP,
    PMP_WRITE,
    PredicateTrial,
    TrialStep,
    permits,
    shows_anomaly,
    story_of,
)
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.text import listed, upper_first
from quorumquake.harness.core.verdict import Anomaly, Validity, worst
from quorumquake.harness.records.results import Results

FOUND, NOT_FOUND, NOT_TESTED = "found", "not found", "not tested"
EVIDENCE: Final = "predicates.json"  # all trials of a level, in its folder
HELD, BROKEN, UNKNOWN = "held", "broken", "unknown"
CODES: Final = frozendict({HELD: ExitCode.VALID, BROKEN: ExitCode.ANOMALY, UNKNOWN: ExitCode.UNKNOWN})
# Stronger models count, too.
_RULES_OUT: Final = frozendict({PMP: SNAPSHOT_ISOLATION, PMP_WRITE: SNAPSHOT_ISOLATION, G2: SERIALIZABLE})
_VARIANTS: Final = ("-process", "-realtime", "no-version-order")  # mostly other views of a simpler anomaly


class PredicateRow(msgspec.Struct):
    """An anomaly on predicates at one level.

    Attributes:
        name: ``PMP``, ``PMP-write`` or ``G2``.
        heading: the same in words.
        result: ``found``, ``not found`` or ``not tested``.
        permitted: whether the level permits it.
        tries: how many trials count.
        example: what happened, if it was found.
        steps: the statements of the example, and their results.
        reason: why it was not tested.
        evidence: the file with all trials, relative to the folder of the page.
    """

    name: str
    heading: str
    result: str
    permitted: bool
    tries: int
    example: str = ""
    steps: list[TrialStep] = []
    reason: str = ""
    evidence: str = ""

    @property
    def is_breach(self) -> bool:
        """Whether the anomaly was found although the level forbids it."""
        return self.result == FOUND and not self.permitted


def predicate_rows(claim: LevelClaim, trials: Sequence[PredicateTrial]) -> list[PredicateRow]:
    """Summarise the trials of an isolation level in one row for each anomaly on predicates."""
    return [_row(claim, name, [trial for trial in trials if trial.anomaly == name]) for name in ANOMALIES]


def _row(claim: LevelClaim, name: str, trials: Sequence[PredicateTrial]) -> PredicateRow:
    tries = sum(not trial.failure for trial in trials)
    row = PredicateRow(name, ANOMALIES[name].heading, NOT_FOUND, permits(claim, name), tries)
    row.evidence = f"{claim.level}/{EVIDENCE}" if trials else ""
    if shown := next(filter(shows_anomaly, trials), None):
        row.result = FOUND
        row.example = story_of(shown)
        row.steps = shown.steps
    elif not tries:
        reason = trials[0].failure if trials else "the test ended before it had finished the predicates"
        row.result = NOT_TESTED
        row.reason = f"{upper_first(reason).rstrip('.')}."
    return row


class LevelRun(NamedTuple):
    """A run: its folder relative to the page, why it is not valid, and its results for the strongest model."""

    folder: str
    code: ExitCode
    reason: str
    transactions: int
    results: Results


class Example(msgspec.Struct):
    """The shortest example of an anomaly.

    Attributes:
        name: the name of the anomaly.
        heading: the same in words.
        permitted: whether the level permits it.
        example: what happened, with the transactions numbered from 1.
        explanation: the checker's whole explanation, with the indices in the history.
        run: the run folder, relative to the folder of the page.
    """

    name: str
    heading: str
    permitted: bool
    example: str
    explanation: str
    run: str


class LevelRow(msgspec.Struct):
    """An isolation level.

    Attributes:
        promise: what the documentation promises.
        claim: the model that the runs had to satisfy.
        sources: the sources for ``promise`` and ``claim``.
        verdict: ``held``, ``broken`` or ``unknown``.
        reason: why the claim did not hold.
        transactions: how many transactions committed.
        held: the strongest models that held in all runs and trials.
        models: the verdict on each model.
        anomalies: an example of each anomaly.
        runs: the run folders, relative to the folder of the page.
        assumed: whether no source states the claim for this product. A breach then makes the verdict unknown.
        predicates: what became of each anomaly on predicates.
    """

    level: str
    promise: str
    claim: str
    sources: tuple[str, ...]
    verdict: str
    reason: str
    transactions: int
    held: list[str]
    models: dict[str, Validity]
    anomalies: list[Example]
    runs: list[str]
    assumed: bool
    predicates: list[PredicateRow]


class Survey(msgspec.Struct):
    """The results of testing each isolation level of one database."""

    url: str
    server: str
    default_level: str
    seed: int
    exit_code: int
    report: str
    levels: list[LevelRow]


def level_row(
    claim: LevelClaim, runs: Sequence[LevelRun], trials: Sequence[PredicateTrial], *, is_complete: bool
) -> LevelRow:
    """Summarise the runs and trials of an isolation level as a table row with its verdict and anomalies.

    A model has held only if it held in each run, each run was conclusive, and the level's test ``is_complete``.
    """
    code = worst_code([ExitCode.VALID if is_complete else ExitCode.UNKNOWN, *(run.code for run in runs)])
    enough = is_complete and all(_has_shown_enough(run, claim) for run in runs)
    models = closed({
        model: worst([enough or UNKNOWN, *(run.results.models.get(model, UNKNOWN) for run in runs)])
        for model in TRANSACTIONAL
    })
    anomalies = _examples(runs, claim.model, weakest_broken(models))
    reasons = [run.reason for run in runs if run.code == code and code != ExitCode.INTERRUPTED]
    predicates = predicate_rows(claim, trials)
    models = closed(models | {_RULES_OUT[row.name]: False for row in predicates if row.result == FOUND})
    if (breaches := [row.heading.lower() for row in predicates if row.is_breach]) and code != ExitCode.ANOMALY:
        code = ExitCode.UNKNOWN if claim.assumed else ExitCode.ANOMALY
        doubt = " No source says that this product does." if claim.assumed else ""
        reasons = [f"Found {listed(breaches)}, which {claim.product} must prevent at this level.{doubt}"]
    return LevelRow(
        level=claim.level,
        promise=claim.promise,
        claim=claim.model,
        sources=(*claim.sources, HERMITAGE),
        verdict={ExitCode.VALID: HELD, ExitCode.ANOMALY: BROKEN}.get(code, UNKNOWN),
        reason=next(iter(reasons), "The test ended before it had finished this level."),
        transactions=sum(run.transactions for run in runs),
        held=strongest_surviving(models),
        models=models,
        anomalies=anomalies,
        runs=[run.folder for run in runs],
        assumed=claim.assumed,
        predicates=predicates,
    )


def _has_shown_enough(run: LevelRun, claim: LevelClaim) -> bool:
    """Return whether a run is conclusive: it is valid, has an anomaly, or breaks a claim that is only assumed."""
    is_doubted = claim.assumed and run.code == ExitCode.UNKNOWN and run.results.models.get(claim.model) is False
    return is_doubted or run.code in (ExitCode.VALID, ExitCode.ANOMALY)


def _examples(runs: Sequence[LevelRun], claim: str, boundary: Sequence[str]) -> list[Example]:
    """Return the shortest example of each anomaly, first those that the claimed model ``claim`` forbids.

    A variant (``-process``, ``-realtime``, ``no-version-order``) counts only if it rules out ``claim`` or one of the
    models in ``boundary``.
    """
    found = [(anomaly, run.folder) for run in runs for anomaly in run.results.anomalies()]
    found.sort(key=lambda pair: (claim not in pair[0].rules_out, len(pair[0].ops), len(in_short(pair[0]))))
    examples: dict[str, Example] = {}
    for anomaly, folder in found:
        name = anomaly.name
        is_telling = not name.endswith(_VARIANTS) or not {claim, *boundary}.isdisjoint(anomaly.rules_out)
        if is_telling and name not in examples:
            heading = catalogue.ANOMALIES[name].heading if name in catalogue.ANOMALIES else name
            permitted = claim not in anomaly.rules_out and name != MISSED_COMMIT
            examples[name] = Example(name, heading, permitted, in_short(anomaly), anomaly.explanation, folder)
    return sorted(examples.values(), key=lambda example: (example.permitted, catalogue.rank(example.name)))


def in_short(anomaly: Anomaly) -> str:
    """Return a short explanation of an anomaly, without indices, and with its transactions numbered from T1."""
    text = " ".join(edge.why for edge in anomaly.cycle) or anomaly.text
    if anomaly.cycle and anomaly.name == "lost-update":
        text += " One update is lost."
    text = re.sub(r"( at [\d.]+ s)? \(index \d+[^()]*\)", "", text)
    names: dict[str, str] = {}
    return upper_first(re.sub(r"\bT\d+\b", lambda match: names.setdefault(match[0], f"T{len(names) + 1}"), text))
