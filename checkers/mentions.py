"""Collects the facts of an anomaly while a checker explains it.

The functions that put a key or a timestamp into a sentence are far from the code that makes the anomaly. They pass the
value through a function of this module, which returns it unchanged: ``f"key {mention_key(key)}"``.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from numbers import Integral
from typing import Final

from quorumquake.harness.core.facts import Facts

_MOST: Final = 64  # mentions in one explanation
_LONGEST_KEY: Final = 200  # characters; the history of another tool can have any key

_mentioned: ContextVar[list[Facts] | None] = ContextVar("mentioned", default=None)


@contextmanager
def collecting() -> Iterator[list[Facts]]:
    """Yield a list that receives all mentions until the block ends. Outside such a block, mentions do nothing."""
    mentioned: list[Facts] = []
    with _mentioned.set(mentioned):
        yield mentioned


def mention(facts: Facts) -> None:
    """Add facts to the anomaly that is being explained."""
    mentioned = _mentioned.get()
    if mentioned is not None and len(mentioned) < _MOST and facts not in mentioned:
        mentioned.append(facts)


def mention_key[T](key: T) -> T:
    """Mention a key or an account of the history."""
    mention(naming(key))
    return key


def mention_ts[T](ts: T) -> T:
    """Mention a timestamp."""
    mention(naming(at=[ts]))
    return ts


def mention_op(index: int) -> int:
    """Mention the operation with this index, which may not be among those that prove the anomaly."""
    mention(Facts(further_ops=(int(index),)))
    return index


def naming(*keys: object, at: Iterable[object] = ()) -> Facts:
    """Return the facts with these keys and timestamps of a history, which may hold any value in their places."""
    short = (key for key in keys if not isinstance(key, str) or len(key) <= _LONGEST_KEY)
    return Facts(
        keys=tuple(key if isinstance(key, str) else int(key) for key in short if isinstance(key, str | Integral)),
        timestamps=tuple(dict.fromkeys(int(ts) for ts in at if isinstance(ts, Integral) and int(ts) > 0)),
    )


def of_write(key: str, start_ts: int, *timestamps: int) -> Facts:
    """Return the facts of a write in the record of the feed or of the backups."""
    return Facts(stored_keys=(key,), transactions=(start_ts,)) | naming(at=timestamps)
