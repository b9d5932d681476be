"""Parses EDN, the data format of Clojure, into JSON values.

It accepts https://github.com/edn-format/edn and what Clojure prints in addition: ``##Inf``, ``#"regex"``, hexadecimal
numbers, and maps with a common namespace.

Keywords (without the colon), symbols and characters become strings. Lists, vectors and sets become lists, and sets are
sorted. The keys of maps become strings: ``{0 10}`` is ``{"0": 10}``. The tag of a value is ignored. Ratios and decimals
become floats, and ``##Inf`` and ``##NaN`` become None.

We do not use edn-format 0.8: it takes 6 times as long, and refuses ``#"regex"`` and tags that are not registered.
"""

import math
import re
from typing import Any, Final, NamedTuple

import msgspec

from quorumquake.harness.core.input_limits import DIGITS, KEY_NESTING, NAME, NESTING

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

_CLOSING: Final = frozendict({b"[": b"]", b"(": b")", b"{": b"}", b"#{": b"}"})
_ESCAPE: Final = re.compile(r"\\(u[0-9a-fA-F]{4}|[0-7]{1,3}|.)", re.DOTALL)
_ESCAPES: Final = frozendict({"t": "\t", "r": "\r", "n": "\n", "b": "\b", "f": "\f", "\\": "\\", '"': '"'})
_CHARACTERS: Final[frozendict[str, str]] = frozendict(
    zip(("newline", "return", "space", "tab", "backspace", "formfeed"), "\n\r \t\b\f", strict=True)
)
_HALF: Final = re.compile("[\ud800-\udfff]")
_NUMBER: Final = re.compile(
    rb"([-+]?(?:0|[1-9]\d*))N?|([-+]?(?:0|[1-9]\d*)(?:\.\d*)?(?:[eE][-+]?\d+)?)M?|([-+]?\d+)/(\d+)|([-+]?)0[xX]([0-9a-fA-F]+)N?"
)
_TOO_LARGE: Final = 10**DIGITS.most
_UNFINISHED: Final = "not EDN: a value does not end"
_CONSTANTS: Final[frozendict[bytes, Any]] = frozendict({b"nil": None, b"null": None, b"true": True, b"false": False})


class EdnError(ValueError):
    """The text is not EDN because of the byte ``at``."""

    def __init__(self, at: int, reason: str) -> None:
        super().__init__(reason)
        self.at = at


class EdnLimitError(EdnError):
    """The text may be EDN, but it is beyond a limit on input."""


class Unfinished(EdnError):
    """The text ends inside a value."""


class ClosingBracket(NamedTuple):
    """Returned instead of a value: a closing bracket without an opening one in this text."""

    bracket: bytes


END: Final = ClosingBracket(b"")  # returned instead of a value: the text ends


def skip(text: bytes, at: int = 0) -> int:
    """Return the position of the next value, after blanks, commas and comments."""
    match = _SKIP.match(text, at)
    assert match is not None
    return match.end()


def read_value(text: bytes, at: int = 0, depth: int = 0, keys: int = 0) -> tuple[Any, int]:
    """Parse the next EDN value, and return it with the position behind it.

    In place of a value, return ``END`` at the end of the text, and a ``ClosingBracket`` at a closing bracket.

    Args:
        text: the EDN.
        at: the position at which to begin.
        depth: how many collections and tags enclose the value. Each level takes one Python frame.
        keys: how many map keys enclose the value.

    Raises:
        EdnError: the text is not EDN.
        Unfinished: the text ends inside a value. A word at the end of the text counts as complete outside collections.
    """
    while (match := _TOKEN.match(text, at)) is not None:
        token_type = match.lastindex or 0
        at = match.end()
        token = match[token_type]
        begin = match.start(token_type) - (token_type == _TAG)
        if token_type in (_INTEGER, _CLOSE):
            return int(token) if token_type == _INTEGER else ClosingBracket(token), at
        if token_type not in (_OPEN, _TAG) or (token_type == _TAG and text.endswith(b"#", 0, begin)):
            return _atom(match, token_type, text, inside=depth > 0), at
        if depth >= NESTING.most:
            raise EdnLimitError(begin, f"it is nested more deeply than {NESTING}")
        items: list[Any] = []
        while token_type == _OPEN:
            value, at = read_value(text, at, depth + 1, keys + (token == b"{" and len(items) % 2 == 0))
            if isinstance(value, ClosingBracket):
                return _collection(token, items, value.bracket, (begin, at - 1), keys), at
            items.append(value)
        is_discarded = token.startswith(b"_")
        if len(token) > NAME.default and not is_discarded:  # the namespace of a map is repeated in each key
            raise EdnLimitError(begin, f"a tag is longer than {NAME}")
        value, at = read_value(text, begin + 2 if is_discarded else at, depth + 1, keys)
        if isinstance(value, ClosingBracket):
            raise EdnError(begin, "not EDN: a tag without a value")
        if not is_discarded:
            return _tagged(token, value), at
    return _at_end(text, skip(text, at), inside=depth > 0)


def only_value(text: bytes) -> Any:
    """Parse a text that is one value. Raise an ``EdnError`` if it is not."""
    value, end = read_value(text + b" ")
    if isinstance(value, ClosingBracket) or read_value(text + b" ", end)[0] is not END:
        raise EdnError(end, "a column must have one value")
    return value


def _at_end(text: bytes, at: int, *, inside: bool) -> tuple[Any, int]:
    """Return ``END`` if the text ends at ``at`` outside all values; else raise the error for the missing token."""
    if at >= len(text) and not inside:
        return END, at
    rest = text[at : at + 3]
    if rest in (b"", b"#", b"##", b"\\", b":", b"#'") or rest.startswith((b'"', b'#"')):
        raise Unfinished(at, _UNFINISHED)
    raise EdnError(at, f"not EDN: {rest[:1].decode('latin-1')!a} cannot stand there")


def _atom(match: re.Match[bytes], token_type: int, text: bytes, *, inside: bool) -> Any:
    token = match[token_type]
    if token_type != _STRING and inside and match.end() == len(text):
        raise Unfinished(len(text), _UNFINISHED)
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
    """Replace lone UTF-16 surrogates by their escapes, so that strings which differ in them still differ."""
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


def _collection(opening: bytes, items: list[Any], closing: bytes, places: tuple[int, int], keys: int) -> Any:
    """Build a list, a sorted set or a map from parsed items. Raise an ``EdnError`` if it is malformed.

    Args:
        opening: the opening bracket.
        items: the elements; in a map, keys and values alternate.
        closing: the closing bracket.
        places: the positions of both brackets, for errors.
        keys: how many map keys enclose the collection.
    """
    if closing != _CLOSING[opening]:
        raise EdnError(places[1], f"not EDN: {closing.decode()} where {_CLOSING[opening].decode()} should be")
    if opening != b"{":
        return sorted(items, key=_rank) if opening == b"#{" else items
    if len(items) % 2:
        raise EdnError(places[0], "not EDN: a map with a key that has no value")
    if keys > KEY_NESTING.default:
        raise EdnLimitError(places[0], f"maps are the keys of maps in more than {KEY_NESTING}")
    names = [key if type(key) is str else msgspec.json.encode(key).decode() for key in items[::2]]
    return dict(zip(names, items[1::2], strict=True))


def _rank(value: Any) -> tuple[int, Any, str]:
    if isinstance(value, (int, float)):
        return 0, value, ""
    return (1, 0, value) if isinstance(value, str) else (2, 0, msgspec.json.encode(value).decode())


def _tagged(tag: bytes, value: Any) -> Any:
    if tag.startswith(b"jepsen.independent") and isinstance(value, dict):
        return list(value.values())  # a key and its value
    if tag.startswith(b":") and isinstance(value, dict):
        space = tag[1:].decode("utf-8", "replace")
        return {key if "/" in key else f"{space}/{key}": each for key, each in value.items()}
    return value
