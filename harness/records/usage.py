"""What the process of a store uses. These figures decide no verdict."""

from typing import Final

import msgspec

from quorumquake.harness.core.text import size

# The fields of ``Usage`` in words.
MEASURES: Final = frozendict({"memory": "memory", "threads": "threads", "files": "open files", "disk": "disk space"})
IN_BYTES: Final = ("memory", "disk")


class Usage(msgspec.Struct, frozen=True, tag="usage", omit_defaults=True):
    """What the process of a store uses at a time of the history, in ns. None: it was not measured."""

    time: int
    node: str
    memory: int | None = None
    threads: int | None = None
    files: int | None = None
    disk: int | None = None


def amount(measure: str, value: float) -> str:
    """Format a value of one of the ``MEASURES``."""
    return size(value) if measure in IN_BYTES else f"{value:,.0f}"
