"""Most of Jepsen's EDN is JSON in another spelling. This module respells it, so that msgspec can decode it.

Keywords and integer keys get quotation marks, nil becomes null, and a blank between two values becomes a comma or a
colon. Brackets, numbers and strings stay as they are. Everything else is spoilt by a byte that JSON never allows. So
the result is either JSON with the value that ``edn.read_value`` returns, or no JSON at all.
"""

from __future__ import annotations

import re
import string
from typing import Final

import numpy as np
from numpy.typing import NDArray

from quorumquake.harness.core.arrays import Integers, Mask

_SPOILT: Final = 1
_DEEPEST: Final = 60  # levels; each has a bit in an integer
_SPACE, _COMMA, _COLON, _QUOTE = b' ,:"'
_BLANKS: Final = b" ,\t\n\r"
_PLAIN: Final = (string.ascii_letters + string.digits + "{}[]-+.*!_?/<>=%&$|").encode()
_SPELLING: Final = bytes(byte if byte in _PLAIN else _SPACE if byte in _BLANKS else _SPOILT for byte in range(256))
_BLANK, _WORD, _STRING, _OPEN, _CLOSE = range(5)
_KINDS: Final = bytes(
    _BLANK if byte in _BLANKS else _OPEN if byte in b"[{(" else _CLOSE if byte in b"]})" else _WORD
    for byte in range(256)
)
_INTEGER: Final = re.compile(rb"0|-?[1-9]\d{0,17}")
_OPAQUE: Final = re.compile(rb'"(?:[^"\\]++|\\.)*+"?|;[^\n]*|\\.', re.DOTALL)  # a string, a comment or a character
_TAG: Final = b"#jepsen.history.Op"
_TAGGED: Final = re.compile(rb"%b(?<![^\s,]%b)(?=\{)" % (re.escape(_TAG), re.escape(_TAG)))


def respell(text: bytes) -> dict[int, tuple[bytes, int]]:
    """Cut the text behind each outermost collection. Return the JSON and the end of each piece, by its start."""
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
        return {}
    json[brackets[depth > _DEEPEST]] = _SPOILT

    # The last blank before each element of a collection, except the first element.
    following = np.roll(kinds, -1)
    gaps = _spread(brackets, depth > 0, len(text)) & (kinds == _BLANK) & (following != _BLANK) & (following != _CLOSE)
    json += gaps * np.uint8(_COMMA - _SPACE)
    in_map = _spread(brackets, _is_in_map(letters[brackets], steps, depth), len(text))
    keys, colons = _find_keys(in_map & (gaps | ((kinds == _OPEN) & (following != _CLOSE))), ends)
    json[colons] = _COLON

    keywords, behind_keywords, nils = _find_words(letters, kinds == _WORD)
    json[keywords], json[nils + 1] = _QUOTE, ord("u")
    is_bare = (letters[keys] != _COLON) & (letters[keys] != _QUOTE)
    places = [np.append(behind_keywords, _select_integers(text, keys[is_bare], colons[is_bare])), nils + 2, ends]
    inserted = np.repeat(np.frombuffer(b'"l\n', np.uint8), [len(each) for each in places])
    pieces = np.insert(json, np.concatenate(places), inserted).tobytes().split(b"\n")[:-1]
    return dict(zip([0, *ends[:-1].tolist()], zip(pieces, ends.tolist(), strict=True), strict=True))


def _masked(match: re.Match[bytes]) -> bytes:
    """Return as many bytes, in which no bracket or quotation mark misleads. A string without escapes stays."""
    token = match[0]
    if token.startswith(b";"):
        return b" " * len(token)
    return bytes([_SPOILT]) * len(token) if b"\\" in token else token


def _spread(places: Integers, values: Mask, size: int) -> Mask:
    """Return for each of ``size`` bytes the value of the last place up to it; False before the first."""
    return np.repeat(np.append(False, values), np.diff(places, prepend=0, append=size))


def _is_in_map(brackets: NDArray[np.uint8], steps: Integers, depth: Integers) -> Mask:
    """Return whether the innermost collection behind each bracket is a map."""
    level = np.clip(depth + (steps < 0), 0, _DEEPEST)
    is_brace = (brackets == ord("{")) | (brackets == ord("}"))
    open_maps = np.cumsum(steps * is_brace << level)  # a bit for each level
    return open_maps >> np.clip(depth, 0, _DEEPEST) & 1 == 1


def _find_keys(before_element: Mask, ends: Integers) -> tuple[Integers, Integers]:
    """Return where the keys of maps begin, and the gaps behind them, given the byte before each element of a map.

    A map has an even number of elements, so keys and values alternate also if maps are nested. The count begins anew in
    each piece, because a set or a wrong map can have an odd number.
    """
    places = np.flatnonzero(before_element[: ends[-1]])
    borders = np.append(0, np.searchsorted(places, ends))
    values = np.flatnonzero((np.arange(len(places)) - np.repeat(borders[:-1], np.diff(borders))) & 1)
    return places[values - 1] + 1, places[values]


def _find_words(letters: NDArray[np.uint8], in_word: Mask) -> tuple[Integers, Integers, Integers]:
    """Return the starts and the ends of the keywords, and the start of each nil."""
    starts, ends = np.flatnonzero(np.diff(in_word, prepend=False, append=False)).reshape(-1, 2).T
    initial = letters[starts]
    keywords = np.flatnonzero(initial == _COLON)
    keywords = keywords[ends[keywords] > starts[keywords] + 1]
    nils = np.flatnonzero(initial == ord("n"))
    nils = starts[nils[ends[nils] == starts[nils] + 3]]
    return starts[keywords], ends[keywords], nils[(letters[nils + 1] == ord("i")) & (letters[nils + 2] == ord("l"))]


def _select_integers(text: bytes, starts: Integers, ends: Integers) -> Integers:
    """Return the starts and ends of those words that are integers, written as JSON writes them."""
    words = [text[start:end] for start, end in zip(starts.tolist(), ends.tolist(), strict=True)]
    integers = set(filter(_INTEGER.fullmatch, set(words)))
    is_integer = np.array([word in integers for word in words], bool)
    return np.append(starts[is_integer], ends[is_integer])
