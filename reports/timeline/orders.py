"""The notes, the rates and the groups of faults of a lab, and the early ends of ``--load``, for the timeline."""

import contextlib
from itertools import islice
from typing import Final, Literal, NamedTuple

from quorumquake.harness.core.record import Folder, UnusableRecord
from quorumquake.harness.core.text import printable
from quorumquake.harness.records.costs import costs_of
from quorumquake.harness.records.orders import LAB, Note
from quorumquake.harness.records.program import PROGRAM
from quorumquake.harness.records.results import Results

_MOST: Final = 2_000
_LONGEST: Final = 500  # characters of a note


class Mark(NamedTuple):
    """A point on the timeline, as in ``Index.labMarks`` of ``scripts/types.d.ts``. ``time`` is in ns."""

    time: int
    kind: Literal["note", "rate", "load exit"]
    text: str

    @property
    def words(self) -> str:
        """The text, for a list that has both kinds."""
        return self.text if self.kind == "note" else f"Rate: {self.text}"


def read_marks(folder: Folder | None, origin: int = 0) -> list[Mark]:
    """Return the notes and the rates, with times since ``origin``; none if the run was no lab."""
    marks: list[Mark] = []
    with contextlib.suppress(UnusableRecord):
        for entry in islice(LAB.read(folder).sound(), _MOST):
            if origin <= entry.time < 2**53:
                if isinstance(entry, Note):
                    marks.append(Mark(entry.time - origin, "note", printable(entry.text, _LONGEST)))
                else:
                    marks.append(Mark(entry.time - origin, "rate", f"{entry.rate:,g}/s"))
    return marks


def load_exits(folder: Folder | None, origin: int) -> list[Mark]:
    """Return a mark for each early end of the user's load, with times since ``origin``."""
    with contextlib.suppress(UnusableRecord):
        early = (each for each in PROGRAM.read(folder).sound() if each.is_early and origin <= each.time < 2**53)
        return [Mark(each.time - origin, "load exit", f"--load {each.words}") for each in islice(early, _MOST)]
    return []


def lab_rows(results: Results, origin: int) -> list[tuple[int, int, str]]:
    """Return when each group of faults began, when the cluster had recovered, and the name of its row."""
    costs = costs_of(results)
    groups = costs.groups[:_MOST] if costs else []
    return [(group.start_ns - origin, group.end_ns - origin, printable(group.row.failure, 200)) for group in groups]
