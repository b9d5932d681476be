"""Keys that must exist, because they were committed and no operation deletes them."""

from collections.abc import Iterator, Sequence
from typing import Any

from quorumquake.checkers.invariants import Finding
from quorumquake.checkers.mentions import naming
from quorumquake.cluster.api.errors import StoreError
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.columns import FAIL_CODE, INFO_CODE
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.client import Key, Reads


class LostKey(StoreError):
    """A key that must exist was absent. This is no ``Aborted``, which workloads would retry."""

    definite = True
    word = "lost-key"


async def get_existing(txn: Reads, key: Key) -> Any:
    """Read a key that must exist. If it is absent, end the operation with an error that ``find_lost_keys`` reports."""
    value = await txn.get(key)
    if value is None:
        raise LostKey(repr(key))
    return value


def find_lost_keys(history: History) -> Iterator[Finding]:
    """Yield a finding for the operations that failed because a key that must exist was absent."""
    for outcome in (FAIL_CODE, INFO_CODE):
        for op in history.ops(outcome):
            if op.error_word == LostKey.word and isinstance(op.error, list):
                yield _finding(op, op.error[1])


def find_absent(read: Op, values: Sequence[Any]) -> list[Finding]:
    """Find the keys that a read found absent, given its values of the keys 0, 1, 2 and so on."""
    return [_finding(read, str(key)) for key, value in enumerate(values) if value is None]


def _finding(op: Op, key: str) -> Finding:
    text = f"the {op.f} by process {op.process} found key {key} absent, although it was committed and never deleted"
    return LostKey.word, [op.index], text, naming(int(key) if key.isdecimal() else key.strip("'\""))
