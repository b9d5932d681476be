"""Decides the exit code and the headline of a drill from its repeats, its rows and its limits."""

from collections.abc import Sequence

from quorumquake.checkers.drill.service import has_failures
from quorumquake.harness.core.errors import ExitCode, worst_code
from quorumquake.harness.core.text import count, listed
from quorumquake.reports.drill.result import DrillResult, Repeat
from quorumquake.reports.drill.summary import is_audited, known_losses


def verdict_of_drill(drill: DrillResult, shortfall: str, *, is_interrupted: bool) -> tuple[ExitCode, str]:
    """Return the exit code and the headline, which names any loss.

    Args:
        drill: the result with its repeats, its rows and the outcomes of its limits.
        shortfall: which of its planned runs it lacks, as a phrase; empty if none.
        is_interrupted: whether the user has stopped it.
    """
    where = f" on {drill.tested}"
    of_runs = worst_code(repeat.code for repeat in drill.repeats)
    broken = [limit.text for limit in drill.limits if limit.verdict == "broken"]
    gaps = list(filter(None, (_gap(drill), shortfall)))
    own = ExitCode.ANOMALY if broken else ExitCode.UNKNOWN if gaps else ExitCode.VALID
    code = worst_code([of_runs, own, ExitCode.INTERRUPTED if is_interrupted else ExitCode.VALID])
    if code == ExitCode.VALID:
        return code, f"Valid{where}: {_achieved(drill)}"
    if broken and of_runs != ExitCode.ANOMALY:
        verb = "A limit was" if len(broken) == 1 else f"{len(broken)} limits were"
        words = f"{verb} broken{where}: {listed(broken)}"
    elif code == ExitCode.INTERRUPTED:
        words = "; ".join(filter(None, (f"The drill{where} was interrupted", shortfall)))
    elif code == ExitCode.UNKNOWN and gaps:
        words = f"Unknown{where}: {'; '.join(gaps)}"
    else:
        words = _of_runs([repeat for repeat in drill.repeats if repeat.code == of_runs], len(drill.repeats), where)
        first, *others = (run for repeat in drill.repeats for run in repeat.runs)
        if first.permitted_loss and first.verdict != "failed" and not others:  # its headline names the loss
            return code, words
    return code, "; ".join(filter(None, (words, loss_phrase(drill.repeats))))


def _gap(drill: DrillResult) -> str:
    """Say what the drill should have shown and has not; empty if there is nothing."""
    rows = drill.rows
    lacking = [row for row in rows if row.state == "unknown" or (row.state == "skipped" and row.failure in drill.named)]
    if all(not row.measured for row in rows):
        has_reason = lacking and any(repeat.table for repeat in drill.repeats)
        return "no failure was measured" + (f", because {lacking[0].why}" if has_reason else "")
    if lacking:
        which = listed([row.failure for row in lacking]) if len(lacking) < 4 else count(len(lacking), "failure")
        always = " in every repeat" if any(row.measured for row in lacking) else ""
        why = f", because {lacking[0].why}" if len({row.why for row in lacking}) == 1 and not always else ""
        return f"{which} {'was' if len(lacking) == 1 else 'were'} not measured{always}{why}"
    undecided = [limit.text for limit in drill.limits if limit.verdict == "unknown"]
    return f"the drill does not decide {listed(undecided)}" if undecided else ""


def _of_runs(worst: Sequence[Repeat], repeats: int, where: str) -> str:
    first = worst[0]
    words = f"The drill failed{where}: {first.summary.rstrip('.')}" if first.verdict == "failed" else first.headline
    return words if repeats == 1 else f"{words} ({len(worst)} of {repeats} repeats)"


def loss_phrase(repeats: Sequence[Repeat]) -> str:
    """Name the lost and the torn transfers; empty if none is known."""
    lost = known_losses(repeats).count
    rows = [row for repeat in repeats if repeat.table for row in repeat.table.rows]
    torn = sum(row.aftermath.torn.count for row in rows if row.aftermath and row.aftermath.torn)
    phrases = [f"{count(number, 'transfer')} {how}" for number, how in ((lost, "lost"), (torn, "torn")) if number]
    is_permitted = lost > 0 and all(map(_are_losses_permitted, repeats))
    return listed(phrases) + (", which TiKV permits" if is_permitted else "") if phrases else ""


def _are_losses_permitted(repeat: Repeat) -> bool:
    """Return whether each loss of a repeat comes from a disaster, and the disaster's run judged it permitted."""
    rows = repeat.table.rows if repeat.table else []
    losses = [row.lost.count for row in rows if row.lost and row.lost.count]
    permitted = [run for run in repeat.runs if run.permitted_loss]
    return sum(losses) == known_losses([repeat]).count and len(losses) <= len(permitted)


def _achieved(drill: DrillResult) -> str:
    repeats, rows = drill.repeats, drill.rows
    skipped = [row.failure for row in rows if row.state != "measured"]
    total = f"{len(rows) - len(skipped)} of {len(rows)} failures" if skipped else count(len(rows), "failure")
    phrases = [
        f"{total} measured" + (f" {len(repeats)} times" if len(repeats) > 1 else ""),
        loss_phrase(repeats) or ("nothing lost" if is_audited(repeats) else "losses unknown"),
        *([f"{count(len(drill.limits), 'limit')} kept"] if drill.limits else []),
    ]
    named_above = {run.permitted_loss for repeat in repeats for run in repeat.runs}
    assumed = (phrase for repeat in repeats for phrase in repeat.assumed if phrase not in named_above)
    remarks = [*_failures_of_baseline(repeats), *assumed]
    remarks += [f"not run: {', '.join(skipped)}"] if skipped else []
    return "; ".join([", ".join(phrases), *dict.fromkeys(remarks)])


def _failures_of_baseline(repeats: Sequence[Repeat]) -> list[str]:
    baselines = [repeat.table.baseline for repeat in repeats if repeat.table and repeat.table.baseline]
    shares = [baseline.failed / baseline.due for baseline in baselines if has_failures(baseline)]
    return [f"{max(shares):.0%} of the payments failed even without a fault"] if shares else []
