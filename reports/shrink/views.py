"""The result of ``shrink`` for a real run as text. It gives counts of runs, and never calls a fault needless."""

from collections.abc import Mapping, Sequence
from typing import Any

from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.text import count, printable
from quorumquake.reports.shrink.result import ENOUGH_FAILURES, FRESH_RUNS, PROGRAM, ShrinkResult, TriedVariant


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


def shrink_text(result: ShrinkResult) -> str:
    """Return the result for the terminal."""
    best = result.best
    if best.folders:
        lines = [failure_rate_words(best), f"  {variant_words(best.kinds, best.changes)}"]
        if best.failed_fresh < ENOUGH_FAILURES:
            lines.append(f"It is not confirmed: that takes {ENOUGH_FAILURES} failures in {FRESH_RUNS} fresh runs.")
        lines.append("What it leaves out may still make the bug more likely, and it may not need all that it keeps.")
    else:
        runs = count(sum(variant.trials + variant.fresh for variant in result.tried), "run")
        lines = [f"The finding did not come back in {runs}. It may be rare: raise --time-limit and --round-time."]
    if result.tried:
        lines += ["", f"Runs with {printable(result.finding)}:", f"  {'search':<8} {'fresh':<8} scenario"]
    for variant in result.tried:
        trials = f"{variant.failed_trials} of {variant.trials}" if variant.trials else "-"
        fresh = f"{variant.failed_fresh} of {variant.fresh}" if variant.fresh else "-"
        lines.append(f"  {trials:<8} {fresh:<8} {variant_words(variant.kinds, variant.changes)}")
    lines.append("")
    lines += [f"also found: {printable(sort)}, in {folder}" for sort, folder in result.other_findings.items()]
    lines.append(f"repeat:     {result.repeat}")
    if best.folders:
        lines.append(f"hand over:  {command_text('bug-report', best.folders[-1])}")
    return "\n".join(lines)
