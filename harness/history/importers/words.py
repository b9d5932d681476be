"""The words that people and programs use for operations, outcomes and absent values, in files of every format."""

import functools
import re
from collections.abc import Iterable
from typing import Any, Final

from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, READBACK, SET_UP, STALE_READ, OpType
from quorumquake.harness.core.text import listed


def _set(words: str) -> frozenset[str]:
    return frozenset(words.split())


# The other names of each operation, as ``plain`` spells them.
_SYNONYMS: Final = frozendict({
    "read": "r get select lookup load fetch finalread smembers",
    "write": "w put set update store upsert",
    "delete": "del remove",
    "cas": "compareandset compareandswap compareexchange",
    "increment": "incr inc incrby",
    "add": "sadd",
    "enqueue": "enq",
    "dequeue": "deq",
    "acquire": "lock trylock tryacquire",
    "release": "unlock",
    "txn": "transaction",
    "timestamp": "ts",
    **dict.fromkeys(("append", "insert", "drain", "transfer", "generate"), ""),
})
OPERATIONS: Final = tuple(_SYNONYMS)
_OPERATION_OF: Final = frozendict({name: word for word, names in _SYNONYMS.items() for name in (word, *names.split())})
RETURNS: Final = _set("read dequeue drain")  # these return what others wrote
IDS: Final = _set("generate timestamp")
BOUNDS: Final = _set("begin start commit rollback abort")  # of transactions
UNCHECKED: Final = frozenset((READBACK, STALE_READ, SET_UP))  # our own operations, which the checkers of files skip
NULLS: Final = _set(r"null nil none <nil> (nil) (null) <null> (none) \n undefined nan <na> n/a #n/a")
NO_ERROR: Final = NULLS | {"", "0", "no", "false", "-", "ok", "na"}
NO: Final = _set("false no 0")  # answers of a change that did not happen

_INVOKE: Final = _set("invoke invoked invocation call")
_OK: Final = _set("ok okay success succeeded successful true yes committed done completed applied passed")
_ALSO_OK: Final = _set("ack acked acknowledged created stored found hit")
_FAIL: Final = _set("fail failed failure aborted abort rejected refused rolledback declined")
_INFO: Final = _set("info error timeout timedout unknown indeterminate false no exception pending")
FAILURES: Final = (_FAIL | _INFO) - {"pending", "false", "no"}  # these three may well be values
_MESSAGE: Final = re.compile(r"(?i)\berr\b|error|exception|fail|time.?out|timed.out|refused|reset|unavailable")
_MISSING: Final = _set("nokey missing absent miss empty nonode 404 410 410gone")
# What drivers say if a key is absent.
_KEY_IS_ABSENT: Final = re.compile(
    r"(?:[\w.]+: )*(?:err|error |404 |http 404 )?"
    r"(?:(?:the )?(?:specified )?(?:key|document|record|row|item|object|entry)(?: \S+)?\W?)?"
    r"(?:not.?found|does.?n[o']?t.?exist)(?:error|exception)?(?:: \S+|\.)?|"
    r".*(?:no.?such.?key|keyerror|no rows in result set|no documents in result|cache miss|redi(?:s|go)\W+nil|errnil).*"
)
# What may mean the same, and what else may be absent.
ABSENT: Final = re.compile(
    r"not.?found|n[o']?t.?exist|non.?exist|no.?such|absent|missing|enoent|no.?node|(no|unknown).?key|key.?error|"
    r"\bno.?(row|document|result|record|item|value|entry)|cache.?miss|(redi(s|go)|err)\W*nil|\b404\b"
)
_NO_KEY: Final = re.compile(r"leader|region|(?<!local)host|route|session|table|txn|transaction")
_PUNCTUATION: Final = bytes(code for code in range(128) if not chr(code).isalnum())
_HTTP: Final = re.compile(r"([1-5]\d\d)(?:\s.*)?")
# After any other status, such as 408, 409 or 499, the service may still carry out the request.
_REFUSED: Final = frozenset((*range(400, 408), *range(410, 418), *range(421, 425), 426, 428, 429, 431, 451))
_LONGEST: Final = 200  # letters of a message that says that a key is absent
_LISTED: Final = 5


@functools.lru_cache
def plain(text: str) -> str:
    """Return the text in lower case without spaces and punctuation."""
    if text.isascii():  # ten times as fast for a long list
        return text.encode().translate(None, _PUNCTUATION).decode().lower()
    return "".join(filter(str.isalnum, text)).lower()


def operation_of(text: str) -> str | None:
    """Return which of ``OPERATIONS`` the text names, if any."""
    return _OPERATION_OF.get(plain(text))


def is_outcome(text: str) -> bool:
    """Whether the text names an outcome."""
    return outcome_of(text) is not None


def is_missing(text: str) -> bool:
    """Whether a status, an error or a result says that the key does not exist."""
    return plain(text) in _MISSING or (
        says_absent(text) and _KEY_IS_ABSENT.fullmatch(text[:_LONGEST].lower()) is not None
    )


def says_absent(error: Any) -> bool:
    """Whether an error of any shape may say that the key does not exist."""
    text = str(error)[:_LONGEST].lower()
    return ABSENT.search(text) is not None and not _NO_KEY.search(text)


@functools.lru_cache(maxsize=1024)
def is_nothing(text: str) -> bool:
    """Whether a returned text may stand for nil: it is empty, a word such as "null", or "not found"."""
    return not text or text.lower() in NULLS or (not text.isdecimal() and is_missing(text))


@functools.lru_cache(maxsize=1024)
def may_be_failure(text: str) -> bool:
    """Whether a returned text looks like a failure, such as "timeout", and not like a value."""
    return not text.isdecimal() and outcome_of(text) in (FAIL, INFO) and plain(text) not in NO and not is_nothing(text)


def is_odd(value: Any) -> bool:
    """Whether a value is a text that may stand for nil, for a number or for a failure."""
    return type(value) is str and (value.isdecimal() or is_nothing(value) or may_be_failure(value))


@functools.lru_cache
def outcome_of(text: str) -> OpType | None:
    """Return the outcome that the text names, if any. "error" and "false" do not prove that nothing happened."""
    if match := _HTTP.fullmatch(text):
        return OK if text[0] == "2" else FAIL if int(match[1]) in _REFUSED else INFO
    if (word := plain(text)).isdecimal():
        return None
    if word in _OK or word in _ALSO_OK:
        return OK
    if word in _FAIL:
        return FAIL
    is_unknown = word in _INFO or (text[:1] not in '[{("' and (_MESSAGE.search(text) or is_missing(text)))
    return INFO if is_unknown else None


def type_of(value: Any) -> OpType | None:
    """Return the entry type that a value names: invoke, ok, fail or info; None if it names none."""
    if type(value) not in (str, int, bool):
        return None
    return INVOKE if plain(text := str(value)) in _INVOKE else outcome_of(text)


def after_no(operation: str) -> OpType:
    """Return the outcome of a writing operation that returned false: ok for delete, info for add or insert, else fail.

    A delete may have found the key absent, and an add the element present.
    """
    return OK if operation == "delete" else INFO if operation in ("add", "insert") else FAIL


def first_few(names: Iterable[str]) -> str:
    """Join the first five names for a message, each cut to 60 characters; "others" stands for the rest."""
    found = [f"{name:.60}" for name in names]
    return listed([*found[:_LISTED], "others"] if found[_LISTED:] else found)
