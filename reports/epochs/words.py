"""The epochs of a long run in a few words."""

from collections.abc import Sequence
from typing import Final

from quorumquake.checkers.epochs import old_data
from quorumquake.harness.core.text import abridged, count, length, listed
from quorumquake.harness.records.results import Results

EPOCHS: Final = "epochs"  # the checker that says whether all epochs are there, and were closed
REPORTED: Final = 3  # so many epochs with an anomaly get their own report automatically
_NAMED: Final = 8  # epochs in a sentence


def invalid_epochs(results: Results) -> list[int]:
    """Return the epochs whose own history has an anomaly."""
    return results.details_of(EPOCHS).get("invalid", [])


def epoch_lines(results: Results) -> list[str]:
    """Return two lines: how many epochs of a long run were checked, and how much of their data was reread later.

    An epoch is a part of the run with keys of its own. The list is empty if the run has no epochs.
    """
    chain = results.details_of(EPOCHS)
    old = results.details_of(old_data.NAME)
    if not chain or not old:
        return []
    states = (("with an anomaly", "invalid"), ("unknown", "unknown"), ("not closed", "not_closed"))
    others = "".join(f"; {words}: {_named(chain[name])}" for words, name in states if chain[name])
    sample = f"{count(old['reads'], 'read')} of {count(old['keys'], 'key')} in {count(old['epochs'], 'old epoch')}"
    again = (
        f"{sample}, up to {length(old['oldest_ns'])} after their closing" if old["reads"] else "no read of an old epoch"
    )
    failed = f"; {old['failed']:,} failed, which is no loss" if old["failed"] else ""
    return [f"{count(chain['epochs'], 'epoch')}, each judged whole on keys of its own{others}", f"{again}{failed}"]


def _named(numbers: Sequence[int]) -> str:
    return listed(abridged([str(number) for number in numbers], _NAMED))
