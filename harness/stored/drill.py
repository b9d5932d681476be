"""``drill.json``."""

from typing import Final

from quorumquake.harness.config.public_options import public_options
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.stored.formats import Content, Format, Step


def _add_parts(drill: Content) -> None:
    """0.6.0 did not store the failures of each run of a repeat, but they follow from the rows."""
    failures = [row["failure"] for row in drill.get("rows", ())]
    usual = [failure for failure in failures if failure not in DISASTERS]
    disasters = [[failure] for failure in failures if failure in DISASTERS]
    drill["parts"] = [usual, *disasters] if usual or not disasters else disasters


def _remove_credentials(drill: Content) -> None:
    """0.6.0 stored all of ``--driver``."""
    drill["settings"] = public_options(drill.get("settings", {}))


def _mark_permitted_losses(drill: Content) -> None:
    """Up to 0.7.0, only its words marked a permitted loss. A repeat also has the phrases of its further runs."""
    for repeat in drill.get("repeats", ()):
        taken = []
        for run in (*repeat.get("further", ()), repeat):
            losses = [phrase for phrase in run.get("assumed", ()) if phrase.endswith("permits after this disaster")]
            own = [phrase for phrase in losses if run is not repeat or phrase not in taken]
            taken.append(run.setdefault("permitted_loss", own[0] if own else ""))


DRILL_FILE: Final = Format(
    "the result of a drill",
    Step(1, _add_parts, unless="parts"),
    Step(2, _remove_credentials),
    Step(3, _mark_permitted_losses),
)
