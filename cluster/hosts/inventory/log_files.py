"""The log files of the inventory's servers. PD and TiKV write a panic there, not to the journal or the engine."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from typing import Final

FOUND_FOR: Final = ("pd", "tikv")  # the roles whose log files the harness finds by itself

_IN_JOURNAL: Final = re.compile(r"(\d+\.\d+) \S+ \S+: (.*)")
_OF_TIKV: Final = re.compile(r'(?:\[|\{"time":")(\d{4})/(\d\d)/(\d\d) ([\d:.]+) ([+-]\d\d:\d\d)')


def merge_logs(logs: Iterable[str], now: float) -> bytes:
    """Return the lines of journals and files in the order of their times, each after its time."""
    lines = sorted((line for log in logs for line in _timed(log, now)), key=lambda line: line[0])
    return "".join(f"{at.isoformat()} {text}\n" for at, text in lines).encode()


def _timed(log: str, now: float) -> Iterator[tuple[datetime, str]]:
    """Give each line its time; one without gets that of the line before, or else ``now``."""
    at = datetime.fromtimestamp(now, UTC)
    for line in log.splitlines():
        text = line
        if found := _IN_JOURNAL.match(line):
            at, text = datetime.fromtimestamp(float(found[1]), UTC), found[2]
        elif found := _OF_TIKV.match(line):
            with contextlib.suppress(ValueError):
                at = datetime.fromisoformat(found.expand(r"\1-\2-\3T\4\5"))
        yield at, text
