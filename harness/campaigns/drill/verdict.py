"""Decides the exit code and the headline of a drill from its repeats, its rows and its limits."""

from __future__ import annotations

from collections.abc import Sequence

from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.outcomes.drill import FailureSummary, LimitOutcome, Repeat


def verdict_of_drill(
    repeats: Sequence[Repeat],
    rows: Sequence[FailureSummary],
    limits: Sequence[LimitOutcome],
    named: Sequence[str],
    where: str,
) -> tuple[ExitCode, str]:
    """Return the exit code and the headline.

    Args:
        repeats: at least one.
        rows: their summaries.
        limits: the outcomes of the limits.
        named: the failures that the user chose. Each of them must be measured.
        where: the cluster, as in `` on a simulated cluster``.
    """
    of_runs = worst_code(each.code for each in repeats)
    broken = [each.text for each in limits if each.verdict == "broken"]
    gap = _gap(rows, limits, named)
    code = worst_code([of_runs, ExitCode.ANOMALY if broken else ExitCode.UNKNOWN if gap else ExitCode.VALID])
    if broken and of_runs != ExitCode.ANOMALY:
        verb = "A limit was" if len(broken) == 1 else f"{len(broken)} limits were"
        return code, f"{verb} broken{where}: {listed(broken)}"
    if of_runs != ExitCode.VALID:
        return code, _of_runs([each for each in repeats if each.code == of_runs], len(repeats))
    if gap:
        return code, f"Unknown{where}: {gap}"
    return code, f"Valid{where}: {_achieved(repeats, rows, limits)}"


def _gap(rows: Sequence[FailureSummary], limits: Sequence[LimitOutcome], named: Sequence[str]) -> str:
    """Say what the drill should have shown and has not; empty if there is nothing."""
    if all(not row.measured for row in rows):
        return "no failure was measured"
    lacking = [row for row in rows if row.state == "unknown" or (row.state == "skipped" and row.failure in named)]
    if lacking:
        which = listed([row.failure for row in lacking]) if len(lacking) < 4 else count(len(lacking), "failure")
        always = " in every repeat" if any(row.measured for row in lacking) else ""
        return f"{which} {'was' if len(lacking) == 1 else 'were'} not measured{always}"
    undecided = [each.text for each in limits if each.verdict == "unknown"]
    return f"the drill does not decide {listed(undecided)}" if undecided else ""


def _of_runs(worst: Sequence[Repeat], repeats: int) -> str:
    first = worst[0]
    if first.code == ExitCode.INTERRUPTED:
        words = "The drill was interrupted"
    else:
        words = f"The drill failed: {first.summary.rstrip('.')}" if first.verdict == "failed" else first.headline
    return words if repeats == 1 else f"{words} ({len(worst)} of {repeats} repeats)"


def _achieved(repeats: Sequence[Repeat], rows: Sequence[FailureSummary], limits: Sequence[LimitOutcome]) -> str:
    measured = sum(row.state == "measured" for row in rows)
    total = f"{measured} of {len(rows)} failures" if measured < len(rows) else count(measured, "failure")
    phrases = [f"{total} measured" + (f" {len(repeats)} times" if len(repeats) > 1 else "")]
    lost = [each.table.lost if each.table else None for each in repeats]
    if transfers := sum(each.count for each in lost if each):  # --known has accepted that
        phrases.append(f"{count(transfers, 'transfer')} lost")
    else:
        phrases.append("nothing lost" if all(lost) else "losses unknown")
    if limits:
        phrases.append(f"{count(len(limits), 'limit')} kept")
    return "; ".join([", ".join(phrases), *dict.fromkeys(phrase for each in repeats for phrase in each.assumed)])
