"""Parses EDN, the data format of Clojure, into JSON values.

It accepts https://github.com/edn-format/edn and what Clojure prints in addition: ``##Inf``, ``#"regex"``, hexadecimal
numbers, and maps with a common namespace.

Keywords (without the colon), symbols and characters become strings. Lists, vectors and sets become lists, and sets are
sorted. The keys of maps become strings: ``{0 10}`` is ``{"0": 10}``. The tag of a value is ignored. Ratios and decimals
become floats, and ``##Inf`` and ``##NaN`` become None.
"""

from __future__ import annotations

import math
import re
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np

from quorumquake.harness.core.input_limits import DIGITS, KEY_NESTING, NAME, NESTING

DEPTH_LIMIT: Final = NESTING.most  # of collections and tags

_DELIMITED: Final = rb'[^\s,;"()\[\]{}\\@^`~]'
_SKIP: Final = re.compile(rb"(?:[\s,]++|;[^\n]*+)*+")
_TOKEN: Final = re.compile(
    _SKIP.pattern + rb"(?::(" + _DELIMITED + rb"+)"
    rb'|([-+]?(?:0|[1-9]\d{0,17})(?=[\s,;"()\[\]{}]))'
    rb"|([\])}])"
    rb"|([\[({]|#\{)"
    rb'|#?"((?:[^"\\]++|\\.)*+)"'
    rb"|##?([A-Za-z_:]" + _DELIMITED + rb"*)"
    rb"|\\(u[0-9a-fA-F]{4}|o[0-7]{1,3}|[A-Za-z]+|[\x00-\x7f]|[\xc0-\xff][\x80-\xbf]*)"
    rb"|((?:#')?[^\s,;\"()\[\]{}\\@^`~#:]" + _DELIMITED + rb"*))",
    re.DOTALL,
)
_KEYWORD, _INTEGER, _CLOSE, _OPEN, _STRING, _TAG, _CHARACTER, _OTHER = range(1, 9)

_CLOSING: Final = {b"[": b"]", b"(": b")", b"{": b"}", b"#{": b"}"}
_ESCAPE: Final = re.compile(r"\\(u[0-9a-fA-F]{4}|[0-7]{1,3}|.)", re.DOTALL)
_ESCAPES: Final = {"t": "\t", "r": "\r", "n": "\n", "b": "\b", "f": "\f", "\\": "\\", '"': '"'}
_CHARACTERS: Final = {
    "newline": "\n",
    "return": "\r",
    "space": " ",
    "tab": "\t",
    "backspace": "\b",
    "formfeed": "\f",
}
_HALF: Final = re.compile("[\ud800-\udfff]")
_NUMBER: Final = re.compile(
    rb"([-+]?(?:0|[1-9]\d*))N?|([-+]?(?:0|[1-9]\d*)(?:\.\d*)?(?:[eE][-+]?\d+)?)M?|([-+]?\d+)/(\d+)|([-+]?)0[xX]([0-9a-fA-F]+)N?"
)
_TOO_LARGE: Final = 10**DIGITS.most
_DELIMITERS: Final = b'[](){}";'
_PLAIN: Final = bytes(set(range(256)) - set(_DELIMITERS + b"\n"))
_STEPS: Final = bytes.maketrans(b"[({])}", b"\x01\x01\x01\xff\xff\xff")  # 1 and -1 as int8
_BRACKETS: Final = re.compile(rb'"[^"]*"?|;[^\n]*|([^";]+)')  # in a text that has only delimiters
_DISCARD: Final = b"#_"
_CONSTANTS: Final[dict[bytes, Any]] = {b"nil": None, b"null": None, b"true": True, b"false": False}


class EdnError(ValueError):
    """The text is not EDN because of the byte ``at``."""

    def __init__(self, at: int, reason: str) -> None:
        super().__init__(reason)
        self.at = at


class EdnLimitError(EdnError):
    """The text may be EDN, but it is beyond a limit on input."""


class Unfinished(Exception):
    """The text ends inside a value."""


class Closed(NamedTuple):
    """Returned instead of a value: a closing bracket without an opening one in this text."""

    bracket: bytes


END: Final = Closed(b"")  # returned instead of a value: the text ends


class _Frame(NamedTuple):
    """An open collection, or a tag or ``#_``, which take one value."""

    opened: bytes  # the bracket; ``#tag`` or ``#_``
    items: list[Any]
    at: int
    inside: int  # where its first value may begin


def skip(text: bytes, at: int = 0) -> int:
    """Return the position of the next value, after blanks, commas and comments."""
    match = _SKIP.match(text, at)
    assert match is not None
    return match.end()


def closes_collection(text: bytes) -> bool:
    """Whether the first collection ends within the text. This is much faster than ``read_value``."""
    for letter in b"\\" + _DELIMITERS:
        text = text.replace(b"\\%c" % letter, b"")
    steps = bytearray()
    for match in _BRACKETS.finditer(text.translate(_STEPS, _PLAIN).replace(b'""', b"")):
        if match[1]:
            steps += match[1]
    return bool((np.cumsum(np.frombuffer(steps.replace(b"\n", b""), np.int8), dtype=np.int32) <= 0).any())


def read_value(text: bytes, at: int = 0) -> tuple[Any, int]:
    """Parse one value. Return it, or ``END`` or a ``Closed``, and the position behind it.

    Raises:
        EdnError: the text is not EDN.
        Unfinished: the text ends inside a value. A word at the end of the text counts as complete outside collections.
    """
    frames: list[_Frame] = []
    items: list[Any] | None = None  # of the innermost collection, where values go
    match_token = _TOKEN.match
    while (match := match_token(text, at)) is not None:
        token_type = match.lastindex
        at = match.end()
        if items is not None and token_type == _INTEGER:
            items.append(int(match[_INTEGER]))
            continue
        opened = _opened(match, text)
        if opened is not None:
            at = opened.inside
            frames.append(opened)
            if len(frames) > DEPTH_LIMIT:
                raise EdnLimitError(opened.at, f"it is nested more deeply than {NESTING}")
        else:
            if token_type != _CLOSE:
                value = _atom(match, text, inside=bool(frames))
            elif frames:
                value = _collection(frames, match[_CLOSE], at - 1)
            else:
                return Closed(match[_CLOSE]), at
            value = _through_tags(frames, value)
            if value is not END:
                if not frames:
                    return value, at
                frames[-1].items.append(value)
        items = _items(frames)
    return _at_end(text, skip(text, at), inside=bool(frames))


def _items(frames: list[_Frame]) -> list[Any] | None:
    """Return the items of the innermost collection if the next value belongs there directly."""
    return frames[-1].items if frames and frames[-1].opened in _CLOSING else None


def _through_tags(frames: list[_Frame], value: Any) -> Any:
    """Apply the tags in front of a value. Return ``END`` if ``#_`` discards it."""
    while frames and frames[-1].opened not in _CLOSING:
        frame = frames.pop()
        if frame.opened == _DISCARD:
            return END
        value = _tagged(frame.opened, value)
    return value


def _opened(match: re.Match[bytes], text: bytes) -> _Frame | None:
    """Return the frame that the token opens, or None."""
    if match.lastindex == _OPEN:
        return _Frame(match[_OPEN], [], match.start(_OPEN), match.end())
    if match.lastindex != _TAG:
        return None
    begin = match.start(_TAG) - 1
    tag = match[_TAG]
    if tag.startswith(b"_"):
        return _Frame(_DISCARD, [], begin, begin + 2)
    if len(tag) > NAME.default:  # the namespace of a map is repeated in each key
        raise EdnLimitError(begin, f"a tag is longer than {NAME}")
    return None if text.endswith(b"#", 0, begin) else _Frame(b"#" + tag, [], begin, match.end())


def _at_end(text: bytes, at: int, *, inside: bool) -> tuple[Any, int]:
    """Handle a position without a token."""
    if at >= len(text) and not inside:
        return END, at
    rest = text[at : at + 3]
    if rest in (b"", b"#", b"##", b"\\", b":", b"#'") or rest.startswith((b'"', b'#"')):
        raise Unfinished
    raise EdnError(at, f"not EDN: {rest[:1].decode('latin-1')!a} cannot stand there")


def _atom(match: re.Match[bytes], text: bytes, *, inside: bool) -> Any:
    token_type = match.lastindex
    assert token_type is not None
    token = match[token_type]
    if token_type != _STRING and inside and match.end() == len(text):
        raise Unfinished
    try:
        if token_type == _KEYWORD:
            return token.decode()
        if token_type == _TAG:
            return None  # ##Inf and ##NaN, which JSON does not have
        if token_type == _STRING:
            return token.decode() if text.endswith(b'#"', 0, match.start(_STRING)) else _string(token.decode())
        if token_type == _CHARACTER:
            return _character(token.decode())
        return _CONSTANTS[token] if token in _CONSTANTS else _other(token)
    except UnicodeError:
        raise EdnError(match.start(token_type), "not EDN: it is not UTF-8; save the file as UTF-8") from None
    except (ValueError, ArithmeticError) as error:
        raise EdnError(match.start(token_type), f"not EDN: {error}") from None


def _other(token: bytes) -> Any:
    """Parse a number that is not a plain integer, or a symbol."""
    match = _NUMBER.fullmatch(token)
    if match is None:
        if token.lstrip(b"+-")[:1].isdigit():
            raise ValueError(f"{token[:40].decode()!a} is no number")
        return token.decode()
    integer, fraction, above, below, sign, digits = match.groups()
    is_long = max(map(len, (integer or b"", above or b"", below or b""))) > DIGITS.default
    if is_long or (digits is not None and int(digits, 16) >= _TOO_LARGE):
        raise ValueError(f"a number has more than {DIGITS}")
    if integer is not None:
        return int(integer)
    if digits is not None:
        return int(sign + digits, 16)
    value = float(fraction) if fraction is not None else int(above) / int(below)
    if not math.isfinite(value):
        raise ValueError("a number is beyond 64 bits")
    return value


def _string(text: str) -> str:
    if "\\" not in text:
        return text
    text = _ESCAPE.sub(_unescaped, text)
    # Java writes a character beyond 16 bits as two escapes. Where a string was cut between them, half of it is left.
    return without_halves(text.encode("utf-16-le", "surrogatepass").decode("utf-16-le", "surrogatepass"))


def without_halves(text: str) -> str:
    """Replace halves of characters by their codes, so that strings which differ by them still differ."""
    return _HALF.sub(lambda half: f"\\u{ord(half[0]):04x}", text)


def _unescaped(match: re.Match[str]) -> str:
    letter = match[1]
    if letter in _ESCAPES:
        return _ESCAPES[letter]
    if letter[0] == "u" and len(letter) == 5:
        return chr(int(letter[1:], 16))
    if letter[0] in "01234567":
        return chr(int(letter, 8))
    raise ValueError(f"a string cannot hold {match[0]!a}")


def _character(name: str) -> str:
    if len(name) == 1:
        return name
    if name in _CHARACTERS:
        return _CHARACTERS[name]
    if name[0] == "u" and len(name) == 5:
        return chr(int(name[1:], 16)).encode("utf-16-le", "surrogatepass").decode("utf-16-le")
    if name[0] == "o" and name[1:].isdigit():
        return chr(int(name[1:], 8))
    raise ValueError(f"there is no character {name[:20]!a}")


def _collection(frames: list[_Frame], closing: bytes, at: int) -> Any:
    """Close the innermost frame, and return its value."""
    frame = frames.pop()
    wanted = _CLOSING.get(frame.opened)
    if wanted is None:
        raise EdnError(frame.at, "not EDN: a tag without a value")
    if closing != wanted:
        raise EdnError(at, f"not EDN: {closing.decode()} where {wanted.decode()} should be")
    if frame.opened == b"{":
        keys, values = frame.items[::2], frame.items[1::2]
        if len(keys) != len(values):
            raise EdnError(frame.at, "not EDN: a map with a key that has no value")
        if len(frames) > KEY_NESTING.default and _keys_around(frames) > KEY_NESTING.default:
            raise EdnLimitError(frame.at, f"maps are the keys of maps in more than {KEY_NESTING}")
        return dict(zip([key if type(key) is str else key_text(key) for key in keys], values, strict=True))
    return sorted(frame.items, key=_rank) if frame.opened == b"#{" else frame.items


def _keys_around(frames: list[_Frame]) -> int:
    """Count the open maps whose key is being read."""
    return sum(frame.opened == b"{" and len(frame.items) % 2 == 0 for frame in frames)


def key_text(key: Any) -> str:
    """Return the key of a map as JSON text."""
    return key if isinstance(key, str) else msgspec.json.encode(key).decode()


def _rank(value: Any) -> tuple[int, Any, str]:
    if isinstance(value, (int, float)):
        return 0, value, ""
    return (1, 0, value) if isinstance(value, str) else (2, 0, msgspec.json.encode(value).decode())


def _tagged(tag: bytes, value: Any) -> Any:
    if tag.startswith(b"#jepsen.independent") and isinstance(value, dict):
        return list(value.values())  # a key and its value
    if tag.startswith(b"#:") and isinstance(value, dict):
        space = tag[2:].decode("utf-8", "replace")
        return {key if "/" in key else f"{space}/{key}": each for key, each in value.items()}
    return value
