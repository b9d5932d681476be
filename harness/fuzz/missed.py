"""Finds the options of ``fuzz`` that the user gave, but that no program exercised."""

from quorumquake.harness.config.options import RunOptions
from quorumquake.nemesis.registry import NemesisOption, names_of
from quorumquake.reports.fuzz.result import FuzzResult


def missed_options(options: RunOptions, result: FuzzResult, *, has_feed: bool = False) -> list[str]:
    """Return each named nemesis without a verified fault, and the change feed if no program subscribed."""
    verified = names_of(kind for kind, times in result.faults.items() if times)
    missed = [f"--nemesis {name}" for name in NemesisOption.of(options.nemesis).named if name not in verified]
    return [*missed, "--change-feed"] if has_feed and not result.subscriptions else missed
