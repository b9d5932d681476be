"""What ``--against`` and ``--diff`` add to the beginning and the end of a search."""

from pathlib import Path

from quorumquake.harness.core.errors import QuorumquakeError, UsageError, describe
from quorumquake.harness.explore.rounds.aiming import describe_aims
from quorumquake.harness.explore.rounds.choices import SMALL_LIMITS
from quorumquake.harness.explore.rounds.sort import leaves_load_open
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.records.diffs import read_diff
from quorumquake.reports.explore.changed_lines import write_lcov
from quorumquake.reports.explore.changed_lines_views import announcement
from quorumquake.reports.explore.rounds import RoundsSummary
from quorumquake.reports.terminal.console import say


def require_single_requests(tally: RoundsTally) -> None:
    """Raise a UsageError if the search has options of lockstep, and no round could use them."""
    if "against" not in tally.lockstep:
        if tally.lockstep:
            raise UsageError("--changes needs --against")
        return
    others = [f"--{name}" for name in tally.given_to_all if name == SMALL_LIMITS or not leaves_load_open({name: True})]
    if obstacle := tally.workload or next(iter(others), ""):
        raise UsageError(f"--against needs rounds of single requests, and {obstacle} rules them out: omit one of them")


def add_diff(tally: RoundsTally, file: str, resumed: Path | None) -> None:
    """Put the diff into the tally of a new search. Raise a UsageError if a resumed search had another diff."""
    diff = read_diff(Path(file), say) if file else None
    if not resumed:
        tally.diff = diff
    elif diff and diff.files != (tally.diff and tally.diff.files):
        raise UsageError(f"--diff differs from the search in {resumed}: omit it, or begin a new search")


def describe_diff(tally: RoundsTally) -> list[str]:
    """Return sentences on what the search aims at and measures; none without ``--diff``."""
    return [describe_aims(tally.diff), announcement(tally.changed_code)] if tally.diff and tally.changed_code else []


def written_lcov(summary: RoundsSummary) -> str:
    """Write the lcov file, and return its path; empty without counters, or after an error, which is only printed."""
    try:
        path = summary.changed_lines and write_lcov(summary.changed_lines, Path(summary.folder))
    except (QuorumquakeError, OSError) as error:
        say(f"the search has no lcov file: {describe(error)[0]}")
        return ""
    return str(path or "")
