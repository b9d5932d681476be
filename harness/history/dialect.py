"""How one file of another tool names its clients and gives its times. Its reader learns this from the entries."""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

from quorumquake.harness.core.op import INFO, NEMESIS, OpType
from quorumquake.harness.history.other_fields import OtherFields

# The operations of all kinds of histories, and some that no nemesis has either.
_OF_CLIENTS: Final = frozenset((
    "txn", "read", "write", "cas", "get", "put", "append", "add", "transfer", "enqueue", "dequeue", "drain", "acquire",
    "release", "generate", "timestamp", "ts", "final-read", "set", "insert", "update", "increment", "r", "w",
))  # fmt: skip
_BESIDE_NUMBERS: Final = 1_000_000  # the first number for a name if other clients have numbers


class Dialect:
    """What the entries of a file have shown so far.

    Attributes:
        alone: whether the file has only completions.
        in_seconds: whether its times are seconds, also the whole numbers among them.
        clients: the number of each client that has a name.
        others: the names that are taken for the nemesis, although they invoke or complete operations.
        highest: the highest number of a process; -1 if there is none.
        fields: the fields that ``Op`` does not have.
    """

    def __init__(self, *, alone: bool = False, has_numbers: bool = False, ignored: Collection[str] = ()) -> None:
        """``has_numbers``: some processes have numbers. ``ignored`` has the fields that mean nothing."""
        self.alone = alone
        self.in_seconds = False
        self.clients: dict[str, int] = {}
        self.others: dict[str, None] = {}
        self.highest = 0 if has_numbers else -1
        self.fields = OtherFields(ignored, alone=alone)
        self._first = 0  # the number of the first client with a name

    def numbered(self, process: int) -> int:
        """Return the number of a process that has one in the file.

        Raises:
            ValueError: a client with a name has got this number.
        """
        if self._first <= process < self._first + len(self.clients):
            raise ValueError("its process has a number, and others have names: give all of them names")
        self.highest = max(self.highest, process)
        return process

    def named(self, name: str, entry_type: OpType, f: Any) -> int | str:
        """Return the number of the client with this name, or the nemesis. A client is known by its operations.

        Raises:
            ValueError: the process acts as both.
        """
        if name in self.clients:
            return self.clients[name]
        if NEMESIS in name.lower() or (entry_type == INFO and not self.alone):
            return NEMESIS
        if f is not None and f not in _OF_CLIENTS:
            if entry_type != INFO:
                self.others[name] = None
            return NEMESIS
        if name in self.others:
            raise ValueError(f"the process {name!a} has operations of a client and of the nemesis: give them two names")
        if not self.clients and self.highest >= 0:
            self._first = max(_BESIDE_NUMBERS, 2 * self.highest)
        return self.clients.setdefault(name, self._first + len(self.clients))
