"""Shows how the user's commands ended, and the end of their output."""

import contextlib
from itertools import islice
from typing import Final

from quorumquake.harness.core.grouping import group_pairs
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.program import PROGRAM, Outcome, last_output, output_path
from quorumquake.harness.records.results import Results
from quorumquake.reports.document.model import Block, Code, Command, Fact, Level, Section, file_link
from quorumquake.reports.statistics.overview import Overview

_WHEN: Final = frozendict({"first-verify": "before the faults, ", "verify": "after the healing, "})
_MOST: Final = 100_000  # entries
_ON_SCREEN, _ON_PAGE = 5, 100  # lines of output


def program_sections(_results: Results, folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the section on the user's commands. The first screen has output only of one that went wrong."""
    outcomes: list[Outcome] = []
    with contextlib.suppress(UnusableRecord):  # the verdict says so
        outcomes += islice(PROGRAM.read(folder).sound(), _MOST)
    blocks: list[Block] = []
    for step, attempts in group_pairs((each.step, each) for each in outcomes).items():
        last = attempts[-1]
        is_fine = all(each.has_passed or each.ending == "stopped" for each in attempts)
        words = "ran until the healing" if step == "load" and not last.is_early else last.words
        words += f" ({last.took_s:.1f} s)"
        tries = f", in the last of {count(len(attempts), 'attempt')}" if attempts[1:] else ""
        blocks.append(Fact(last.option, f"{_WHEN.get(step, '')}{printable(last.command, 200)} {words}{tries}"))
        if lines := [printable(line.expandtabs()) for line in last_output(folder, step, _ON_PAGE)]:
            path = output_path(folder, step)
            link = file_link(path.relative_to(folder.path))
            if not is_fine:
                blocks += [Code(lines[-_ON_SCREEN:]), Command("output", str(path), link)]
            blocks.append(Section(f"The end of {path.name}", [Code(lines)], fold="closed", level=Level.PAGE))
    return [Section("Your program", blocks, anchor="program")] if blocks else []
