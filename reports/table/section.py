"""What the selects of the workload ``table`` have tested, for the screen and the report."""

from typing import Final, NamedTuple

import msgspec

from quorumquake.checkers.table.checker import Tally
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.reach import ENGINE_READS
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.table.selects import KIND_WORDS, TABLE
from quorumquake.reports.document.model import Paragraph, Row, Section, Table, folded
from quorumquake.reports.statistics.overview import Overview

_ANSWERS: Final = (
    "A select has an answer for each region and page. The stores count the requests that their engine served, also"
    " those that then met a lock."
)


class Selects(NamedTuple):
    """The judged selects of a run, and the requests that the in-memory engine has served."""

    tally: Tally
    by_engine: int

    @staticmethod
    def of(results: Results) -> Selects | None:
        """Return the selects of a run; None unless its workload is ``table``."""
        if not any(verdict.checker == TABLE for verdict in results.verdicts):
            return None
        by_engine = results.reach.counts.get(ENGINE_READS) if results.reach else 0
        return Selects(msgspec.convert(results.details_of(TABLE), Tally), by_engine or 0)

    def totals(self) -> str:
        """Return a phrase on the selects, the cache and the engine."""
        selects = f"{count(sum(self.tally.selects.values()), 'select')} with {count(self.tally.answers, 'answer')}"
        return f"{selects}; the cache served {self.tally.cached:,}, and the in-memory engine {self.by_engine:,}"

    def untested(self) -> str:
        """Return a phrase on what no judged select has used; empty if there is nothing."""
        tally = self.tally
        parts = {"the cache": tally.cached, "the in-memory engine": self.by_engine, "pages": tally.pages}
        parts |= {"batched tasks": tally.batched, "index lookups in the store": tally.looked_up}
        parts |= {f"a {words}": tally.selects.get(kind, 0) for kind, words in KIND_WORDS.items() if kind != "lookup"}
        missing = [name for name, times in parts.items() if not times]
        return f"selects did not use {listed(missing, 'or')}" if missing else ""


def table_sections(results: Results, _folder: RunFolder, _seen: Overview) -> list[Section]:
    """Return the section on the selects; none unless the workload is ``table``."""
    if (selects := Selects.of(results)) is None:
        return []
    tally = selects.tally
    counts = {f"selects: {words}": tally.selects.get(kind, 0) for kind, words in KIND_WORDS.items()}
    counts |= {
        "answers": tally.answers,
        "answers that were a page": tally.pages,
        "answers to batched tasks": tally.batched,
        "answers in chunks": tally.chunks,
        "answers from the cache": tally.cached,
        "requests that the in-memory engine served": selects.by_engine,
        "rows that stores looked up for an index": tally.looked_up,
    }
    notes = [f"Not tested: the {untested}."] if (untested := selects.untested()) else []
    if tally.in_doubt:
        notes.append(f"Not judged: {count(tally.in_doubt, 'select')}, with too many transfers of unknown outcome.")
    notes += [f"Stores refused {count(times, 'query', 'queries')}: {why}" for why, times in tally.refusals.items()]
    rows = [Row([name, f"{times:,}"]) for name, times in counts.items()]
    blocks = [Table(["what", "times"], rows, figures=[1], caption=_ANSWERS), *map(Paragraph, notes)]
    return [folded("selects", "Reads through the coprocessor", selects.totals(), blocks)]
