"""The record of a drill, sorted by the kind of entry, and checked for contradictions."""

import re
from collections.abc import Iterable
from typing import Final

from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.records.drill.disaster_entries import Apart, DisasterEntry, Done, Recovered, State, Struck
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.drill.entries import (
    DRILL,
    Baseline,
    Begin,
    Ended,
    Entry,
    Event,
    Lowered,
    Regions,
    Skipped,
    Started,
    Strain,
)
from quorumquake.harness.records.drill.table import ROW_NAME

_RATES: Final = (1e-6, 1e6)  # payments a second


class DrillRecord:
    """The entries before the first damaged one. ``started``, ``ended`` and ``skipped`` are keyed by the failure.

    Attributes:
        snapshots: the regions and leaders of the accounts, after each change.
        damage: why the record is not whole, as a phrase; empty if no damage was seen.
    """

    def __init__(self, entries: Iterable[Entry]) -> None:
        self.begin: Begin | None = None
        self.lowered: Lowered | None = None  # the last one
        self.baseline: Baseline | None = None
        self.snapshots: list[Regions] = []
        self.events: list[Event] = []
        self.strains: list[Strain] = []
        self.started: dict[str, Started] = {}
        self.ended: dict[str, Ended] = {}
        self.skipped: dict[str, Skipped] = {}
        self.states: list[State] = []
        self.links: list[Apart] = []
        self.struck: Struck | None = None
        self.steps: list[Done] = []
        self.recovered: Recovered | None = None
        self.damage = ""
        try:
            for entry in entries:
                self.add(entry)
        except UnusableRecord as error:
            self.damage = str(error)

    def add(self, entry: Entry) -> None:
        """Add the next entry. Raises UnusableRecord if it contradicts the earlier ones."""
        match entry:
            case Begin():
                names = {name for name in entry.failures if re.fullmatch(ROW_NAME, name)}
                has_rows = 0 < len(entry.failures) == len(names)
                _require("a wrong plan", not self.begin and has_rows and _RATES[0] < entry.payments < _RATES[1])
                self.begin = entry
            case Lowered():
                is_lower = self.begin and _RATES[0] < entry.payments < self.begin.payments
                _require("a wrong rate", is_lower and not self.baseline)
                self.lowered = entry
            case Baseline():
                _require("a wrong baseline", not self.baseline and 0 <= entry.start < entry.end)
                self.baseline = entry
            case Regions():
                first, last = (self.snapshots[0], self.snapshots[-1]) if self.snapshots else (entry, entry)
                is_whole = 0 < len(entry.of_accounts) == len(first.of_accounts)
                _require("a wrong list of regions", is_whole and max(last.time, entry.since) <= entry.time)
                self.snapshots.append(entry)
            case Event():
                self.events.append(entry)
            case Strain():
                self.strains.append(entry)
            case Started() | Ended() | Skipped():
                self._add_row(entry)
            case _:
                self._add_of_disaster(entry)

    def _add_of_disaster(self, entry: DisasterEntry) -> None:
        match entry:
            case State():
                _require(
                    "states out of order", max([entry.since, *(state.time for state in self.states[-1:])]) <= entry.time
                )
                self.states.append(entry)
            case Apart():
                _require(
                    "links out of order", max([entry.since, *(link.time for link in self.links[-1:])]) <= entry.time
                )
                self.links.append(entry)
            case Struck():
                _require("a disaster that was not begun", not self.struck and self.started.keys() & DISASTERS.keys())
                self.struck = entry
            case Done():
                _require("a recovery without a disaster", self.struck)
                self.steps.append(entry)
            case Recovered():
                _require(
                    "a wrong recovery", self.struck and not self.recovered and bool(entry.point) == bool(entry.origin)
                )
                self.recovered = entry

    def regions_at(self, time: int) -> Regions | None:
        """Return the last snapshot until this time; None if there is none."""
        return next((snapshot for snapshot in reversed(self.snapshots) if snapshot.time <= time), None)

    def changes_of_state(self) -> list[State]:
        """Return PD's first state of DR Auto-Sync, and each one that differs from the one before."""
        return [
            now
            for before, now in zip([None, *self.states], self.states, strict=False)
            if not before or before.state != now.state
        ]

    def _add_row(self, entry: Started | Ended | Skipped) -> None:
        name = entry.failure
        _require("a failure that was not planned", self.begin is not None and name in self.begin.failures)
        running = self.started.keys() - self.ended.keys()
        if isinstance(entry, Ended):
            _require("the end of a failure that had not begun", running == {name})
            self.ended[name] = entry
            return
        _require("failures out of order", not running and name not in self.started and name not in self.skipped)
        if isinstance(entry, Started):
            self.started[name] = entry
        else:
            self.skipped[name] = entry


def _require(what: str, is_sound: object) -> None:
    if not is_sound:
        raise UnusableRecord(f"{DRILL.name} is damaged: it has {what}")
