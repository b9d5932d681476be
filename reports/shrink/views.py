"""The document of ``shrink`` for a real run. It gives counts of runs, and never calls a fault needless."""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.text import count
from quorumquake.reports.document.model import Command, Document, Fact, Note, Row, Section, Table
from quorumquake.reports.shrink.result import ENOUGH_FAILURES, FRESH_RUNS, PROGRAM, ShrinkResult, TriedVariant

_CAVEAT: Final = "What it leaves out may still make the bug more likely, and it may not need all that it keeps."


def variant_words(kinds: Sequence[str], changes: Mapping[str, Any]) -> str:
    """Describe a variant: ``kill, split; --commit async; no --deep``."""
    options = [
        f"--{name} {value}" if value else f"no --{name}" for name, value in sorted(changes.items()) if name != PROGRAM
    ]
    options += [f"the program '{changes[PROGRAM]}'"] if PROGRAM in changes else []
    return "; ".join([", ".join(kinds) or "no faults", *options])


def failure_rate_words(variant: TriedVariant) -> str:
    """Return a sentence on how often a variant failed after it was selected."""
    subject = f"A scenario with {count(len(variant.kinds), 'kind')} of faults"
    if not variant.fresh:
        return f"{subject} failed during the search, but had no fresh run to measure how often it does."
    return f"{subject} failed in {variant.failed_fresh} of {count(variant.fresh, 'fresh run')}."


def shrink_document(result: ShrinkResult) -> Document:
    """Return the smallest scenario, and how often each variant had the finding."""
    best = result.best
    if best.folders:
        headline = failure_rate_words(best).removesuffix(".")
        doubt = f"the scenario is not confirmed; that takes {ENOUGH_FAILURES} failures in {FRESH_RUNS} fresh runs"
        notes = [
            Note("scenario", f"{variant_words(best.kinds, best.changes)}. {_CAVEAT}"),
            Note("warning", doubt if best.failed_fresh < ENOUGH_FAILURES else ""),
        ]
    else:
        runs = count(sum(variant.trials + variant.fresh for variant in result.tried), "run")
        headline = f"The finding did not come back in {runs}"
        notes = [Note("next", "It may be rare: raise --time-limit and --round-time.")]
    blocks = [
        *notes,
        Section(f"Runs with {result.finding}", [Table(["search", "fresh", "scenario"], list(map(_row, result.tried)))]),
        *(Fact("also found", f"{sort}, in {folder}") for sort, folder in result.other_findings.items()),
        Command("repeat", result.repeat),
        Command("hand over", command_text("bug-report", best.folders[-1]) if best.folders else ""),
    ]
    return Document(headline, result.exit_code, blocks)


def _row(variant: TriedVariant) -> Row:
    trials = f"{variant.failed_trials} of {variant.trials}" if variant.trials else "-"
    fresh = f"{variant.failed_fresh} of {variant.fresh}" if variant.fresh else "-"
    return Row([trials, fresh, variant_words(variant.kinds, variant.changes)])
