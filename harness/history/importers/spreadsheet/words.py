"""The words that people and programs use for operations and outcomes."""

from __future__ import annotations

import functools
import re
from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.op import FAIL, INFO, OK, OpType


def _set(words: str) -> frozenset[str]:
    return frozenset(words.split())


READS: Final = _set("read r get select lookup load fetch")
WRITES: Final = _set("write w put set update store upsert")
DELETES: Final = _set("delete del remove")
CAS: Final = _set("cas compareandset compareandswap compareexchange")
INCREMENTS: Final = _set("increment incr inc")
RETURNS: Final = READS | {"dequeue", "drain"}  # these return what others wrote
IDS: Final = _set("generate timestamp ts")
BOUNDS: Final = _set("begin start commit rollback abort")  # of transactions
_OTHERS: Final = _set("append insert add transfer txn transaction enqueue generate timestamp acquire release")
_OPERATIONS: Final = RETURNS | WRITES | DELETES | CAS | INCREMENTS | _OTHERS
NULLS: Final = _set(r"null nil none <nil> (nil) (null) <null> \n undefined")

_OK: Final = _set("ok okay success succeeded successful true yes committed done completed applied passed")
_ALSO_OK: Final = _set("ack acked acknowledged created stored found hit")
_FAIL: Final = _set("fail failed failure aborted abort rejected refused rolledback declined")
_INFO: Final = _set("info error timeout timedout unknown indeterminate false no exception pending")
FAILURES: Final = (_FAIL | _INFO) - {"pending", "false", "no"}  # these three may well be values
_MESSAGE: Final = re.compile(r"(?i)\berr\b|error|exception|fail|time.?out|timed.out|refused|reset|unavailable")
_MISSING: Final = _set("notfound keynotfound nosuchkey nokey missing absent miss empty 404 404notfound 410 410gone")
_PUNCTUATION: Final = bytes(code for code in range(128) if not chr(code).isalnum())
_HTTP: Final = re.compile(r"([1-5]\d\d)(?:\s.*)?")
# After any other status, such as 408, 409 or 499, the service may still carry out the request.
_REFUSED: Final = frozenset((*range(400, 408), *range(410, 418), *range(421, 425), 426, 428, 429, 431, 451))


@functools.lru_cache
def plain(text: str) -> str:
    """Return the text in lower case without spaces and punctuation."""
    if text.isascii():  # ten times as fast for a long list
        return text.encode().translate(None, _PUNCTUATION).decode().lower()
    return "".join(filter(str.isalnum, text)).lower()


def is_operation(text: str) -> bool:
    """Whether the text names an operation."""
    return plain(text) in _OPERATIONS


def is_outcome(text: str) -> bool:
    """Whether the text names an outcome."""
    return outcome_of(text) is not None


def is_missing(text: str) -> bool:
    """Whether the text says that the key does not exist."""
    return plain(text) in _MISSING


@functools.lru_cache
def outcome_of(text: str) -> OpType | None:
    """Return the outcome that the text names, if any. "error" and "false" do not prove that nothing happened."""
    if match := _HTTP.fullmatch(text):
        return OK if text[0] == "2" else FAIL if int(match[1]) in _REFUSED else INFO
    if (word := plain(text)).isdecimal():
        return None
    is_unknown = word in _INFO or word in _MISSING or (text[:1] not in '[{("' and _MESSAGE.search(text))
    return OK if word in _OK or word in _ALSO_OK else FAIL if word in _FAIL else INFO if is_unknown else None


def listed(texts: Sequence[str]) -> str:
    """Return the first texts for a message."""
    return " and ".join(repr(text) if text else "empty cells" for text in texts[:5]) + " and others" * (len(texts) > 5)
