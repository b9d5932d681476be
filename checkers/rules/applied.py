"""Decides which committed entries were applied, and checks that the epochs of a region only grow.

TiKV proposes an entry with the version that its leader has applied, and skips it if a split or merge has raised the
version before its turn. So an entry is applied if no earlier entry can have used up its version.
"""

import math
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from quorumquake.checkers.rules.evidence import Cases
from quorumquake.checkers.rules.group import Group, Logged, Resume
from quorumquake.harness.history.store_message import FIRST_INDEX, Message

RAISE_VERSION: Final = ("split", "prepare-merge", "commit-merge", "rollback-merge")
_CHECK_VERSION: Final = ("write", *RAISE_VERSION)


class Step(NamedTuple):
    """A committed entry.

    Attributes:
        follows_hole: whether the record lacks the entry before it.
        is_current: whether the region certainly had the entry's version. Then a write was applied.
    """

    logged: Logged
    follows_hole: bool
    is_current: bool


def steps_of(group: Group, log: Sequence[Logged]) -> Iterator[Step]:
    """Yield a step for each entry of a committed log. At its end, note in the group where the next part goes on."""
    ceilings = list(_ceilings(group, log))
    expected = FIRST_INDEX
    spent: float = 0  # the highest version that an earlier entry may have raised
    for logged in log:
        index, command = logged.entry.index, logged.entry.command
        if index != expected:
            spent = min((version for last, version in ceilings if last >= index - 1), default=math.inf) - 1
        if index == group.resume.next_index:
            spent = min(spent, group.resume.spent)
        yield Step(logged, index != expected, command.version > spent)
        if command.kind in RAISE_VERSION:
            spent = max(spent, command.version)
        expected = index + 1
    if expected > group.resume.next_index:
        group.resume = Resume(expected, spent)


def _ceilings(group: Group, log: Sequence[Logged]) -> Iterator[tuple[int, int]]:
    """Yield an index and a version that the region had not passed there."""
    for snapshot in group.snapshots:
        if snapshot.state:
            yield snapshot.index, snapshot.state.version
    for logged in log:
        # A leader discards only entries that it has applied, and its messages have the epoch that it has applied.
        if logged.entry.command.kind == "compact-log" and logged.entry.term == logged.message.term:
            yield logged.entry.command.index, logged.message.version


def check_epochs(group: Group, log: Sequence[Logged], cases: Cases) -> None:
    """Check the epochs of entries and snapshots.

    A new leader may propose with an old version, because it has not applied the log yet. So only the entries of one
    term are compared with each other. A snapshot has the true epoch at its index.
    """
    versioned = [
        logged for logged in log if logged.entry.command.kind in _CHECK_VERSION and logged.entry.command.version
    ]
    snapshots = sorted(group.snapshots, key=lambda snapshot: -snapshot.index)
    previous = highest = None
    older: Message | None = None
    for logged in [*versioned, None]:
        while snapshots and (logged is None or snapshots[-1].index < logged.entry.index):
            _check_snapshot(snapshots[-1], older, highest, cases)
            older = snapshots.pop()
        if logged is None:
            return
        entry, version = logged.entry, logged.entry.command.version
        if previous and previous.entry.term == entry.term and previous.entry.command.version > version:
            region = logged.message.region
            text = f"The version of region {region} fell to {version} at entry {entry.index}."
            cases.breach("epochs-grow", region, text, [previous.line(), logged.line()])
        else:
            cases.held["epochs-grow"] += 1
        previous = logged
        if highest is None or version > highest.entry.command.version:
            highest = logged


def _check_snapshot(snapshot: Message, older: Message | None, highest: Logged | None, cases: Cases) -> None:
    state = snapshot.state
    if state is None:
        return
    if highest and highest.entry.command.version > state.version:
        earlier = highest.line()
    elif older and older.state and (older.state.version > state.version or older.state.conf_ver > state.conf_ver):
        earlier = older
    else:
        cases.held["epochs-grow"] += 1
        return
    text = f"A snapshot of region {snapshot.region} at index {snapshot.index} has an epoch that the region had left."
    cases.breach("epochs-grow", snapshot.region, text, [earlier, snapshot])
