"""Most of Jepsen's EDN is JSON in another spelling. This module respells it, so that msgspec can decode it.

Keywords and integer keys get quotation marks, nil becomes null, and a blank between two values becomes a comma or a
colon. Brackets, numbers and strings stay as they are. Everything else is spoilt by a byte that JSON never allows. So
the result is either JSON with the value that ``edn.read_value`` returns, or no JSON at all.

We do not use edn-format 0.8: it takes 11 times as long for a history of transactions.
"""

import contextlib
import itertools
import re
import string
from collections.abc import Sequence
from typing import Any, Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from quorumquake.harness.core.arrays import Integers, Mask
from quorumquake.harness.core.input_limits import NESTING
from quorumquake.harness.history.format import UNREADABLE

_SPOILT: Final = 1
_UL, _LAST = b"\2", b"\3"  # stand for two bytes: the middle of null, and the last brace of a piece with a line break
_DEEPEST: Final = 60  # levels; each has a bit in an integer
_SPACE, _COMMA, _COLON, _QUOTE = b' ,:"'
_BLANKS: Final = b" ,\t\n\r"
_PLAIN: Final = (string.ascii_letters + string.digits + "{}[]-+.*!_?/<>=%&$|").encode()
_SPELLING: Final = bytes(byte if byte in _PLAIN else _SPACE if byte in _BLANKS else _SPOILT for byte in range(256))
_BLANK, _WORD, _STRING, _OPEN, _CLOSE = range(5)
_OUTSIDE, _IN_VECTOR, _IN_MAP = range(3)
_KINDS: Final = bytes(
    _BLANK if byte in _BLANKS else _OPEN if byte in b"[{(" else _CLOSE if byte in b"]})" else _WORD
    for byte in range(256)
)
_INTEGER: Final = re.compile(rb"0|-?[1-9]\d{0,17}")
_OPAQUE: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|;[^\n]*|\\.', re.DOTALL)  # a string, a comment or a character
_TAG: Final = b"#jepsen.history.Op"
_TAGGED: Final = re.compile(rb"%b(?<![^\s,]%b)(?=\{)" % (re.escape(_TAG), re.escape(_TAG)))
_WORDS: Final = frozendict({b"nil": b"null", b":r,": b'"r",', b":w,": b'"w",', b":append,": b'"append",'})
_LETTERS: Final = b"[]-0123456789\r\n" + b"".join(_WORDS)  # of registers and transactions with integers
_VECTORS: Final = bytes(_COMMA if byte == _SPACE else byte if byte in _LETTERS else _SPOILT for byte in range(256))
_KEY: Final = b"=v="
_ANY: Final = msgspec.json.Decoder()


class _Wrapped(msgspec.Struct, forbid_unknown_fields=True):
    value: Any = msgspec.field(name=_KEY.decode())


def respell(text: bytes) -> tuple[list[bytes], list[int]]:
    """Convert EDN to JSON, one piece for each outermost collection.

    Return the pieces, and where each ends in ``text``. A piece that cannot be converted is not valid JSON.
    """
    if b";" in text or b"\\" in text:
        text = _OPAQUE.sub(_masked, text)
    if b"#" in text:
        text = _TAGGED.sub(b"\t" * len(_TAG), text)  # within a string, tabs spoil it
    letters = np.frombuffer(text, np.uint8)
    kinds = np.frombuffer(bytearray(text).translate(_KINDS), np.uint8)
    json = np.frombuffer(bytearray(text).translate(_SPELLING), np.uint8)
    if b'"' in text:
        quotes = np.flatnonzero(letters == _QUOTE)
        quotes[1::2] += 1
        strings = np.flatnonzero(_spread(quotes, np.arange(len(quotes)) % 2 == 0, len(text)))
        kinds[strings] = _STRING
        json[strings] = np.where(letters[strings] < _SPACE, _SPOILT, letters[strings])

    brackets = np.flatnonzero(kinds >= _OPEN)
    steps = np.where(kinds[brackets] == _OPEN, 1, -1)
    depth = np.cumsum(steps)  # behind each bracket
    ends = brackets[(depth == 0) & (np.minimum.accumulate(depth) >= 0)] + 1
    if not len(ends):
        return [], []
    json[brackets[depth > _DEEPEST]] = _SPOILT

    following = np.append(kinds[1:], np.uint8(_BLANK))
    where = _spread(brackets, _find_collections(letters[brackets], steps, depth), len(text))
    before_element = (where != _OUTSIDE) & (following != _BLANK) & (following != _CLOSE)
    gaps = before_element & (kinds == _BLANK)
    json += gaps * np.uint8(_COMMA - _SPACE)
    keys, colons = _find_keys((where == _IN_MAP) & (gaps | (before_element & (kinds == _OPEN))), ends)
    json[colons] = _COLON
    json[ends - 1] = np.where(json[ends - 1] == ord("}"), ord(_LAST), ord("\n"))  # only a map is an operation

    in_word = kinds == _WORD
    first = in_word & ~np.append(False, in_word[:-1])
    nils = np.flatnonzero(first[:-2] & (letters[:-2] == ord("n")))
    json[nils[(letters[nils + 1] == ord("i")) & (letters[nils + 2] == ord("l"))] + 1] = ord(_UL)
    keywords = first & (letters == _COLON) & (following == _WORD)
    json[np.flatnonzero(keywords)] = _QUOTE
    is_bare = (letters[keys] != _COLON) & (letters[keys] != _QUOTE)
    quotes = np.append(_find_ends(keywords, in_word), _select_integers(text, keys[is_bare], colons[is_bare]))
    lines = np.insert(json, quotes, _QUOTE).tobytes().replace(_UL, b"ul").replace(_LAST, b"}\n")
    return lines.split(b"\n")[:-1], ends.tolist()


def _masked(match: re.Match[bytes]) -> bytes:
    """Replace a comment by blanks, and a token with a backslash by invalid bytes, keeping its length.

    So their brackets and quotation marks do not count. A string without escapes stays.
    """
    token = match[0]
    if token.startswith(b";"):
        return b" " * len(token)
    return bytes([_SPOILT]) * len(token) if b"\\" in token else token


def _spread(places: Integers, values: NDArray[Any], size: int) -> NDArray[Any]:
    """Return an array of ``size`` that holds each value from its place up to the next place; 0 before the first."""
    return np.repeat(np.append(False, values), np.diff(places, prepend=0, append=size))


def _find_collections(brackets: NDArray[np.uint8], steps: Integers, depth: Integers) -> NDArray[np.uint8]:
    """Return a code for the text after each bracket: 0 outside all collections, 1 in a vector, 2 in a map."""
    level = np.clip(depth + (steps < 0), 0, _DEEPEST)
    is_brace = (brackets == ord("{")) | (brackets == ord("}"))
    open_maps = np.cumsum(steps * is_brace << level)  # a bit for each level
    return ((depth > 0) + (open_maps >> np.clip(depth, 0, _DEEPEST) & 1)).astype(np.uint8)


def _find_keys(before_element: Mask, ends: Integers) -> tuple[Integers, Integers]:
    """Return the byte positions at which the keys of EDN maps begin, and those of the blanks before their values.

    ``before_element`` marks the byte before each key and value. These alternate also if maps are nested. The count
    restarts at ``ends``, the ends of the outermost collections, because a set or a wrong map can have an odd number.
    """
    places = np.flatnonzero(before_element[: ends[-1]])
    borders = np.append([0], np.searchsorted(places, ends))
    values = np.flatnonzero((np.arange(len(places)) - np.repeat(borders[:-1], np.diff(borders))) & 1)
    return places[values - 1] + 1, places[values]


def _find_ends(starts: Mask, in_word: Mask) -> Integers:
    """Return the position just after each word whose first byte ``starts`` marks.

    ``in_word`` marks all bytes of words. If the masks are added as numbers, the carries end at these positions.
    """
    ones, words = (int.from_bytes(np.packbits(mask, bitorder="little"), "little") for mask in (starts, in_word))
    ends = ((words + ones) & ~words).to_bytes(len(starts) // 8 + 1, "little")
    return np.flatnonzero(np.unpackbits(np.frombuffer(ends, np.uint8), bitorder="little").view(bool))


def _select_integers(text: bytes, starts: Integers, ends: Integers) -> Integers:
    """Return the starts and ends of those words that are integers, written as JSON writes them."""
    words = [text[start:end] for start, end in zip(starts.tolist(), ends.tolist(), strict=True)]
    integers = set(filter(_INTEGER.fullmatch, set(words)))
    is_integer = np.array([word in integers for word in words], bool)
    return np.append(starts[is_integer], ends[is_integer])


def read_columns(texts: Sequence[bytes]) -> dict[bytes, Any]:
    """Parse many one-line EDN texts at once, and return their values by text.

    Texts that this fast path cannot parse are missing in the result; ``edn.only_value`` reads them.
    """
    texts = [text for text in texts if len(text) <= NESTING.default or text.count(b"[") <= NESTING.default]
    lines = b"\n".join(texts).translate(_VECTORS)
    values = dict[bytes, Any]()
    others = list[bytes]()
    for word, spelled in _WORDS.items():
        lines = lines.replace(word, spelled)
    for text, json in zip(texts, lines.split(b"\n"), strict=False):
        try:
            values[text] = _ANY.decode(json)
        except UNREADABLE:
            others.append(text)
    maps = [b"{:%b %b}" % (_KEY, text) for text in others if _KEY not in text]  # ``respell`` reads only maps
    pieces, ends = respell(b"".join(maps))
    found = dict(zip(itertools.pairwise([0, *ends]), pieces, strict=True))
    for text, span in zip(maps, itertools.pairwise(itertools.accumulate(map(len, maps), initial=0)), strict=True):
        with contextlib.suppress(*UNREADABLE):
            values[text[len(_KEY) + 3 : -1]] = msgspec.json.decode(found.get(span, b""), type=_Wrapped).value
    return values
