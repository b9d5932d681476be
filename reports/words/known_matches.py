"""How often the anomalies of a campaign matched each accepted bug."""

from collections.abc import Iterable, Sequence
from typing import Final

import msgspec

from quorumquake.harness.core.known import KnownAnomaly, Recognition
from quorumquake.harness.core.text import count, printable, upper_first
from quorumquake.harness.records.results import AcceptedAnomaly

LONGEST_EXAMPLE: Final = 600  # characters of an explanation


class KnownEntry(msgspec.Struct):
    """An entry of ``--known`` or a shipped finding, with its numbers of runs and anomalies, and the first explanation.

    A shipped finding also has ``shipped``, with the versions on which we saw it.
    """

    entry: KnownAnomaly
    runs: int = 0
    anomalies: int = 0
    example: str = ""
    shipped: Recognition | msgspec.UnsetType = msgspec.UNSET

    @property
    def name(self) -> str:
        """The bug report and the anomaly: ``tikv#12345 (server-crash)``."""
        return f"{printable(self.entry.label, 100)} ({printable(self.entry.anomaly, 60)})"

    @property
    def covers(self) -> bool:
        """Whether a run would fail without the entry."""
        return self.runs > 0 and not self.entry.expired

    def words(self, runs: int) -> str:
        """Say how many anomalies matched the entry, in how many of ``runs`` runs, and until when it is accepted."""
        found = count(self.anomalies, "anomaly", "anomalies") + (f" in {self.runs} of {runs} runs" if runs > 1 else "")
        if self.entry.until:
            return f"{found}, accepted until {self.entry.until}"
        link = "" if self.entry.link == self.entry.label else f" ({self.entry.link})"
        seen = self.shipped.whereabouts if self.shipped else ""
        if self.shipped and self.shipped.fix:
            seen += f"; it is {self.shipped.fix}"
        return printable(f'{found}, accepted by --only-new as "{self.entry.text}"{link}{seen}', LONGEST_EXAMPLE)

    def warning(self) -> str:
        """Return the entry's name followed by its ``problem``; empty if it has none."""
        return f"{self.name} {problem}" if (problem := self.problem()) else ""

    def problem(self) -> str:
        """Say why the entry needs attention; empty if it does not."""
        if self.entry.expired:
            end = "so these anomalies fail the run again" if self.runs else "and there was no such anomaly"
            return f"was accepted until {self.entry.until}, {end}"
        if not self.runs:
            return "is accepted, but there was no such anomaly: remove the entry if the bug is fixed"
        return ""


def entries_of(runs: Iterable[Sequence[AcceptedAnomaly]]) -> list[KnownEntry]:
    """Add up the matches of each ``--known`` entry over several runs, and keep the first example of each."""
    merged: dict[tuple[str, str, str, str], KnownEntry] = {}
    for run in runs:
        for accepted in run:
            entry = merged.setdefault(
                (accepted.anomaly, accepted.text, accepted.link, accepted.until), KnownEntry(accepted)
            )
            if accepted.count > 0:
                entry.runs += 1
            entry.anomalies += accepted.count
            if accepted.anomalies and not entry.example:
                text = accepted.anomalies[0].explanation.removeprefix(f"{accepted.anomaly}: ")
                entry.example = printable(upper_first(text), LONGEST_EXAMPLE)
                entry.shipped = msgspec.UNSET if accepted.until else accepted.anomalies[0].recognition
    return list(merged.values())
