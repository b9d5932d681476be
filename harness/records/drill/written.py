"""A row of a drill as its scenario has it. The spec of a run stores it, so no reader needs the file."""

import msgspec

from quorumquake.harness.core.planned import PlannedFault


class WrittenRow(msgspec.Struct, frozen=True):
    """The steps of a row.

    Attributes:
        name: the stem of its file.
        title: its words in the table; a user may have written them.
        scaled: whether slow election timers prolong each fault, and ``--failure-time`` replaces its length.
        digest: equal for rows with equal steps; empty if they are those of our own row with this name.
    """

    name: str
    title: str
    faults: tuple[PlannedFault, ...]
    scaled: bool = False
    digest: str = ""
