"""The result of a gate, which it stores beside its runs. A run's own results know nothing of the gate's limits."""

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

GATES: Final = "gates"  # the folder below --out, with a file for each gate that has run
SUFFIX: Final = ".gate.json"
_DEPTH: Final = 2  # a run lies in RELEASE/WORKLOAD below --out


class GateEntry(msgspec.Struct):
    """A run of a gate, or the verdict on a drill, on ``require`` or on the seeds that the budget has dropped.

    Attributes:
        verdict: as ``RunOutcome.verdict``.
        folder: its folder, relative to the ``--out`` of the gate; empty if it has none.
    """

    name: str
    verdict: str
    headline: str
    summary: str
    folder: str = ""


class GateResult(msgspec.Struct):
    """What a gate has decided. Until the gate ends, it is unknown and has no entries.

    Attributes:
        file: the gate file, as the user named it.
        code: the exit code.
        headline: the first line of its screen.
        tested: its workloads, its cluster and its releases.
        limits: the limits of the gate file.
    """

    file: str
    code: int
    headline: str
    tested: str = ""
    limits: list[str] = []
    entries: list[GateEntry] = []


def gates_below(folder: Path) -> Iterator[Path]:
    """Yield the result of each gate whose ``--out`` is this folder, or lies below it."""
    yield from sorted(folder.glob(f"**/{GATES}/*{SUFFIX}"))


def gates_above(folder: Path) -> Iterator[Path]:
    """Yield the result of each gate that may have recorded a part of its runs into this folder."""
    for out in folder.resolve().parents[:_DEPTH]:
        yield from sorted((out / GATES).glob(f"*{SUFFIX}"))
