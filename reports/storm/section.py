"""The report's section on a storm: its counts, and the programs after which a range was parked."""

from typing import Final

from quorumquake.checkers.invariants import MEASURED
from quorumquake.harness.core.op import STORM
from quorumquake.harness.core.text import instant
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.storm.entries import RangeProgram, read_storm
from quorumquake.reports.document.model import Block, Level, Paragraph, Row, Section, Table, Text, folded
from quorumquake.reports.statistics.overview import Overview

_SHOWN: Final = 10  # suspects
_ROWS: Final = frozendict({
    "healed": "programs after which all replicas caught up",
    "restarted": "programs without a verdict, because a store restarted before all had caught up",
    "parked": "programs whose range stayed parked, and was left to the final probes",
    "unfinished": "programs that the end cut short, also left to the final probes",
    "steps": "steps taken",
    "steps_done": "steps that were neither refused nor late",
    "disturbed": "Raft messages lost or held",
    "compared": "comparisons of a region's replicas at the same applied index",
    "merges": "merges, by the stores' logs",
    "rollbacks": "merges that were rolled back",
    "destroyed": "replicas destroyed",
})


def storm_sections(results: Results, folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the section, if the run was a storm."""
    if MEASURED not in (details := results.details_of(STORM)):
        return []
    numbers = {**details, **details["outcomes"]}
    suspects = [program for program in read_storm(folder).programs if program.obstacles]
    suspects.sort(key=lambda program: program.outcome != "parked")
    rows = [Row([words, f"{numbers[name]:,}"]) for name, words in _ROWS.items() if name in numbers]
    blocks: list[Block] = [Table(["what", "number"], rows, figures=[1]), *map(_suspect, suspects[:_SHOWN])]
    if hidden := len(suspects[_SHOWN:]):
        blocks.append(Paragraph(f"storm.jsonl has {hidden} more that were parked.", is_caption=True, level=Level.PAGE))
    return [folded(STORM, "Storm", f"{details[MEASURED]}.", blocks, is_open="parked" in numbers)]


def _suspect(program: RangeProgram) -> Section:
    outcome = "stayed parked" if program.outcome == "parked" else "parked, and caught up later"
    state = f"Its stores, from 1 on: {', '.join(program.stores)}. When it was parked: {'; '.join(program.obstacles)}."
    blocks = [Paragraph(Text(program.program, is_code=True)), Paragraph(state)]
    return Section(f"Range {program.range}, from {instant(program.start)}: {outcome}", blocks, level=Level.PAGE)
