"""The result of the command ``drill``, as in its ``drill.json``, and the comparison of two such results."""

import os
import re
from pathlib import Path
from typing import Final, Literal

import msgspec

from quorumquake.harness.config.limits import LimitOutcome
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.figure import Figure
from quorumquake.harness.records.drill.table import Table

DRILL_RESULT: Final = "drill.json"
DRILL_PAGE: Final = "drill.html"  # in the folder of one run; the folder of the command has the usual ``report.html``
WORKLOAD: Final = "payments"  # it names the folder with the runs
_FOLDER_NAME: Final = re.compile(r"\d{8}T\d{6}Z-seed\d+.*")

Judgement = Literal["worse", "better", "equal", "more-repeats", "unknown", "not-judged"]


def is_drill_folder(folder: Path) -> bool:
    """Return whether the command ``drill`` has made a folder, even if its result is missing."""
    if os.path.isfile(folder / DRILL_RESULT):  # noqa: PTH113 (Path raises an error for a very long name)
        return True
    return os.path.isdir(folder / WORKLOAD) and bool(_FOLDER_NAME.fullmatch(folder.resolve().name))  # noqa: PTH112


class Summary(msgspec.Struct, frozen=True):
    """One column of one failure, over the repeats that have this figure.

    Attributes:
        count: how many repeats have the figure. It is unknown in all other repeats.
        lowest: with ``highest``, the range.
        states: for ``down`` and ``reads-down``, how many repeats had each ``Down.state``.
    """

    count: int
    median: Figure
    lowest: Figure
    highest: Figure
    states: dict[str, int] = {}


class FailureSummary(msgspec.Struct, frozen=True):
    """One row of the table, over all repeats.

    Attributes:
        failure: its name.
        state: ``measured`` or ``skipped`` if it was so in every repeat; otherwise ``unknown``. An unknown row still
            has the figures of the repeats that measured it.
        why: why it is not measured, as a phrase.
        measured: how many repeats measured it.
        columns: by the keys of ``COLUMNS``. A figure that no repeat has is missing.
    """

    failure: str
    state: Literal["measured", "skipped", "unknown"]
    why: str = ""
    measured: int = 0
    columns: dict[str, Summary] = {}
    title: str = ""


class Repeat(msgspec.Struct, frozen=True):
    """The run of one seed. With disasters a seed has several runs: this is the worst one, with the table of all.

    Attributes:
        folder: its run folder, relative to ``DrillResult.folder``; empty if it did not begin.
        verdict: ``valid``, ``anomaly``, ``unknown``, ``failed`` or ``interrupted``.
        headline: the verdict of its checkers in one line.
        summary: the reasons in a sentence or two.
        table: None if the run ended without one.
        warnings: whatever else qualifies the verdict, each as a sentence.
        assumed: what a valid verdict assumes or leaves unchecked, each as a phrase. The headline names it.
        permitted_loss: the phrase among ``assumed`` on what this run's disaster has lost; empty if there is none.
        further: the other runs of this seed.
        crowding: how others crowded the machine during one of its runs; empty if they did not.
        calm_rows: the failures whose own run was not crowded, although another run of this seed was.
    """

    seed: int
    folder: str
    code: ExitCode
    verdict: str
    headline: str
    summary: str = ""
    table: Table | None = None
    anomalies: list[str] = []
    warnings: list[str] = []
    took_s: float = 0.0
    assumed: list[str] = []
    further: list[Repeat] = []
    crowding: str = ""
    calm_rows: list[str] = []
    permitted_loss: str = ""

    @property
    def runs(self) -> list[Repeat]:
        """All runs of this seed."""
        return [self, *self.further]

    def crowding_in(self, failure: str) -> str:
        """Say how others crowded the machine during the run with this failure; empty if they did not."""
        return "" if failure in self.calm_rows else self.crowding


class DrillResult(msgspec.Struct, frozen=True):
    """What the failures of a drill have cost, over all its repeats.

    Attributes:
        headline: the verdict in one line.
        tested: the cluster in words, such as ``a simulated cluster``.
        is_simulated: then the seconds are those of a model, and every view must say so prominently.
        folder: the folder with the page and the runs.
        page: the path of the page.
        facts: what a report says about the runs, such as the versions of the servers, by its heading.
        settings: the options that shape the figures, such as ``--tick-ms``, and the timers that the runs recorded.
        named: the failures that the user chose; empty for the default list.
        notes: sentences that qualify the table, beside the remarks in the tables of the repeats.
        parts: the failures of each run of a repeat.
        planned_runs: how many runs all repeats should have; 0 if the plan was not recorded.
        has_ended: false while the drill runs, and after it was killed.
    """

    code: ExitCode
    headline: str
    tested: str
    is_simulated: bool
    folder: str
    page: str
    repeats: list[Repeat]
    rows: list[FailureSummary]
    limits: list[LimitOutcome] = []
    facts: dict[str, str] = {}
    settings: dict[str, str] = {}
    named: list[str] = []
    notes: list[str] = []
    parts: list[list[str]] = []
    planned_runs: int = 0
    has_ended: bool = True


class DrillSide(msgspec.Struct, frozen=True):
    """One of two compared drills. ``path`` is as the user gave it; the other fields are those of its result."""

    path: str
    code: ExitCode
    headline: str
    tested: str
    is_simulated: bool
    repeats: int
    facts: dict[str, str] = {}
    page: str = ""


class ChangedSetting(msgspec.Struct, frozen=True):
    """A setting that differs between two drills. A value is empty if that side does not have the setting."""

    name: str
    a: str
    b: str


class ComparedFigure(msgspec.Struct, frozen=True):
    """One column of one failure in both drills.

    Attributes:
        a: None if that side does not have the figure.
        judgement: of B against A; ``unknown`` if more repeats would not help.
        test: a phrase with the evidence for the judgement, or with what is missing.
        margin: the least relevant difference, in the unit of the column.
        repeats_needed: with ``more-repeats``, about how many each side needs in all.
        may_be_worse: it is not judged, for a reason that could hide a regression. The comparison is then unknown.
    """

    a: Summary | None
    b: Summary | None
    judgement: Judgement
    test: str
    margin: float | None = None
    repeats_needed: int | None = None
    may_be_worse: bool = False


class ComparedFailure(msgspec.Struct, frozen=True):
    """One row in both drills.

    Attributes:
        judgement: the first of ``worse``, ``better``, ``more-repeats``, ``unknown`` and ``equal`` that a column has.
        columns: by the keys of ``COLUMNS``; empty if a side has not measured the failure.
        why: why it has no columns, as a phrase.
    """

    failure: str
    judgement: Judgement
    columns: dict[str, ComparedFigure] = {}
    why: str = ""
    title: str = ""


class DrillComparison(msgspec.Struct, frozen=True):
    """Two drills side by side.

    Attributes:
        headline: the verdict in one line.
        method: sentences that state the test.
        notes: sentences that must stand beside the table, such as that the loads differ.
        page: where ``drill --versus`` has written its page; empty for ``compare``.
        clauses: the parts of the headline, the most important first.
    """

    code: ExitCode
    headline: str
    a: DrillSide
    b: DrillSide
    settings: list[ChangedSetting]
    rows: list[ComparedFailure]
    method: list[str]
    notes: list[str] = []
    page: str = ""
    clauses: list[str] = []
