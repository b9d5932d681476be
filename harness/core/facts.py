"""The facts that an anomaly is about. Code reads these, and never the explanation, whose words may change."""

import re
from typing import Any, Final

import msgspec
from msgspec.structs import astuple

from quorumquake.harness.core.panics import panic_place

_REGION: Final = re.compile(r"\bregion(?:[ _]id)?[ =:]+(\d{1,18})\b")
_TIMESTAMP: Final = re.compile(r"\b\d{18}\b")  # those of PD, until the year 2090


class Facts(msgspec.Struct, frozen=True, omit_defaults=True, kw_only=True):
    """What an anomaly is about. In each tuple, the most important entry comes first.

    Attributes:
        kind: a word that distinguishes the cases of one anomaly, such as ``denied-swap``.
        nodes: the servers.
        keys: keys or accounts, as the history names them.
        stored_keys: keys as a record of the run has them, with or without quotes and the prefix of the run.
        transactions: the start_ts of each.
        timestamps: other timestamps, such as those of reads and commits.
        further_ops: the indices of operations that take part, besides those that prove the anomaly.
        applied: the last index of the Raft log that a stuck replica has applied.
        file: the file of a backup.
        message: the panic or the error that the explanation quotes.
        place: the source file and line of a panic.
    """

    kind: str = ""
    nodes: tuple[str, ...] = ()
    regions: tuple[int, ...] = ()
    keys: tuple[int | str, ...] = ()
    stored_keys: tuple[str, ...] = ()
    transactions: tuple[int, ...] = ()
    timestamps: tuple[int, ...] = ()
    further_ops: tuple[int, ...] = ()
    applied: int = 0
    file: str = ""
    message: str = ""
    place: str = ""

    @staticmethod
    def of_message(message: str) -> Facts:
        """Return a quoted message, with its timestamps and the first region that it names."""
        regions, timestamps = map(int, _REGION.findall(message)[:1]), map(int, _TIMESTAMP.findall(message))
        return Facts(message=message, regions=tuple(regions), timestamps=tuple(dict.fromkeys(timestamps)))

    @staticmethod
    def of_crash(node: str, message: str) -> Facts:
        """Return the facts of a server that has ended with this message. Its name is empty if it is unknown."""
        return Facts(nodes=(node,) if node else (), place=panic_place(message)) | Facts.of_message(message)

    def __or__(self, other: Facts) -> Facts:
        """Return the facts of both. Where only one value fits, the left one counts."""
        pairs = zip(self.__struct_fields__, astuple(self), astuple(other), strict=True)
        return Facts(**{name: _joined(own, others) for name, own, others in pairs})

    def __bool__(self) -> bool:
        return any(astuple(self))

    @property
    def node(self) -> str:
        """The first of ``nodes``; empty if there is none."""
        return self.nodes[0] if self.nodes else ""

    @property
    def all_timestamps(self) -> tuple[int, ...]:
        """The ``transactions`` and the other ``timestamps``."""
        return _joined(self.transactions, self.timestamps)


NO_FACTS: Final = Facts()


def _joined(own: Any, others: Any) -> Any:
    return tuple(dict.fromkeys([*own, *others])) if isinstance(own, tuple) else own or others
