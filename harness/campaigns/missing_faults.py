"""Says which faults the planned runs will lack, so that no default fault disappears without a word."""

from collections.abc import Iterable

from quorumquake.harness.run.plan import Plan
from quorumquake.reports.terminal.console import say
from quorumquake.reports.words.verdicts import left_out_words


def skipped_faults(plans: Iterable[Plan]) -> list[str]:
    """Return distinct phrases with the faults that real clusters lack, and the reasons."""
    return list(dict.fromkeys(plan.selection.describe_skipped() for plan in plans if plan.skipped_faults))


def announce_skipped_faults(plans: Iterable[Plan]) -> None:
    """Print the ``skipped_faults``."""
    for skipped in skipped_faults(plans):
        say(f"faults that are not available here: {skipped}")


def announce_left_out(plan: Plan, name: str = "") -> None:
    """Print the faults for which a run has no time, after its ``name``. They depend on its seed."""
    if plan.spec.left_out:
        say(f"{name and f'{name}: '}{left_out_words(plan.spec.left_out)}")
