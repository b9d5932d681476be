"""Writes a history of JSON lines again as other tools would: as Jepsen's ``history.txt``, and as CSV."""

import csv
from collections.abc import Callable, Iterator, Mapping
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.history.edn_writer import edn_line

_BEGIN: Final = datetime(2026, 3, 1, 9, tzinfo=UTC)
# How a CSV spells a time. It counts microseconds, so that a date can show all of them.
TIMES: Final[Mapping[str, Callable[[int], object]]] = {
    "integers": lambda time: time,
    "seconds": lambda time: f"{int(_BEGIN.timestamp()) + time // 10**6}.{time % 10**6:06}",
    "dates": lambda time: (_BEGIN + timedelta(microseconds=time)).isoformat(timespec="microseconds"),
}


def write_text(history: Path, target: Path) -> None:
    """Write the history as ``history.txt``."""
    with target.open("wb") as file:
        for op in _entries(history):
            value = edn_line(Op(0, 0, 0, op.type, op.f, op.value)).partition(b":value ")[2].removesuffix(b"}\n")
            error = f"\t:{op.error_word}" if op.error else ""
            file.write(f"{op.process}\t:{op.type}\t:{op.f}\t{value.decode()}{error}\n".encode())


def write_csv(history: Path, target: Path, times: str = "integers") -> None:
    """Write a history of transactions, or of registers with keys, as CSV with a row for each operation.

    ``times`` is one of ``TIMES``. No two entries get the same time, so their order stays.
    """
    spell, time = TIMES[times], -1
    running: dict[int | str, tuple[int, Op]] = {}
    with target.open("w", newline="") as file:
        rows = csv.writer(file)
        rows.writerow(["process", "operation", "key", "value", "outcome", "start", "end"])
        for op in _entries(history):
            time = max(time + 1, op.time // 1000)
            if op.type == INVOKE:
                running[op.process] = time, op
                continue
            start, invocation = running.pop(op.process)
            cells = _cells(op if op.type == OK else invocation)
            rows.writerow([op.process, op.f, *cells, op.type, spell(start), spell(time)])
        rows.writerows([op.process, op.f, *_cells(op), "", spell(start), ""] for start, op in running.values())


def _cells(op: Op) -> tuple[Any, str]:
    key, value = ("", op.value) if op.f == "txn" else op.value
    return key, msgspec.json.encode(value).decode()


def _entries(history: Path) -> Iterator[Op]:
    with history.open("rb") as lines:
        yield from map(msgspec.json.Decoder(Op).decode, lines)
