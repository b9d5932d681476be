"""The folder of ``fuzz``: its result, and the tally from which ``--resume`` continues."""

import itertools
from pathlib import Path
from typing import Final, Literal

import msgspec

from quorumquake.harness.campaigns.tally import Count, Tally, read_tally
from quorumquake.harness.history.run_folder import FUZZ_RESULT, REPORT, write_whole
from quorumquake.harness.records.fuzz.steps import Trace
from quorumquake.harness.stored.fuzz import FUZZ_FILE
from quorumquake.harness.stored.searches import TALLY
from quorumquake.reports.document.publish import write_page
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.fuzz.views import fuzz_document

TRACES: Final = "programs.jsonl"


class Form(msgspec.Struct, frozen=True, omit_defaults=True):
    """A stage in the shrinking of a finding. A later failure of this rule with these kinds belongs to that finding.

    Attributes:
        finding: the position of that finding among those that are shrunk.
    """

    rule: str
    by_library: bool
    kinds: frozenset[str]
    finding: Count
    about: str = ""

    @property
    def likeness(self) -> tuple[str, bool, str]:
        """The ``likeness`` of the violations that may belong to the finding."""
        return self.rule, self.by_library, self.about


class FuzzTally(Tally, kw_only=True):
    """A search for programs so far. ``drawn`` counts its batches.

    Attributes:
        result: the findings and the statistics, without a verdict.
        unshrunk: the failed programs that the search had no time to shrink, or that its verdict ignores.
        seconds: how long each drawn program took, if the program changed no region or leader.
        stuck_by_chance: how many programs had a stuck call that did not show again. They are no findings.
        client_ended: whether client-go has crashed.
    """

    result: FuzzResult
    forms: list[Form] = msgspec.field(default_factory=list)
    unshrunk: list[Trace] = msgspec.field(default_factory=list)
    seconds: list[float] = msgspec.field(default_factory=list)
    stuck_by_chance: Count = 0
    client_ended: bool = False
    search: Literal["programs"] = "programs"
    schema_version: Literal[7] = 7

    def __post_init__(self) -> None:
        shrunk = sum(finding.is_shrunk for finding in self.result.findings)
        if any(form.finding >= shrunk for form in self.forms):
            raise ValueError("a form belongs to no finding")
        if any(len(trace.outcomes) != len(trace.program.steps) + 1 for trace in self.unshrunk):
            raise ValueError("a program lacks outcomes")


def unused_folder(parent: Path, name: str) -> Path:
    """Return ``name``, or else ``name-2`` and so on, so that a continued search overwrites nothing."""
    paths = (parent / (name if number == 1 else f"{name}-{number}") for number in itertools.count(1))
    return next(path for path in paths if not path.exists())


def write_result(folder: Path, result: FuzzResult) -> None:
    """Write a result into ``folder``, as JSON and as a page."""
    write_whole(folder / FUZZ_RESULT, msgspec.json.encode(result))
    write_page(fuzz_document(result), folder / REPORT)


def read_result(folder: Path) -> FuzzResult:
    """Read the result in a folder of ``fuzz``. A search that still runs, or was killed, counts as interrupted.

    Raises:
        UsageError: the result is damaged.
    """
    result = FUZZ_FILE.read(folder / FUZZ_RESULT, FuzzResult)
    tally = read_tally(folder, FuzzTally) if result is None or (folder / TALLY).exists() else None
    if tally and (result is None or _progress(tally.result) != _progress(result)):
        result = tally.result
        result.interrupted = True
        result.conclude((), client_ended=tally.client_ended)
    assert result is not None
    result.locate(folder)
    return result


def _progress(result: FuzzResult) -> tuple[int, list[str]]:
    return result.drawn, [finding.signature for finding in result.findings]
