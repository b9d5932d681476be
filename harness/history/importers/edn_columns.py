"""Reads many short values in EDN at once, such as a column of Jepsen's text, by way of JSON."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

import msgspec

from quorumquake.harness.core.input_limits import NESTING
from quorumquake.harness.history.format import UNREADABLE
from quorumquake.harness.history.importers.edn_spelling import respell

_WORDS: Final = {b"nil": b"null", b":r,": b'"r",', b":w,": b'"w",', b":append,": b'"append",'}
_LETTERS: Final = b"[]-0123456789\r\n" + b"".join(_WORDS)
# A blank becomes a comma, and any other letter becomes a byte that JSON never allows.
_SPELLING: Final = bytes(ord(",") if byte == ord(" ") else byte if byte in _LETTERS else 1 for byte in range(256))
_KEY: Final = "=v="


class _Wrapped(msgspec.Struct, forbid_unknown_fields=True):
    """A value in a map of its own, which ``respell`` needs."""

    value: Any = msgspec.field(name=_KEY)


_PLAIN: Final = msgspec.json.Decoder()
_WRAPPED: Final = msgspec.json.Decoder(_Wrapped)


def read_columns(texts: Sequence[bytes]) -> dict[bytes, Any]:
    """Return what ``edn.read_value`` does for most of the texts that are one value. No text may have a line break."""
    texts = [text for text in texts if len(text) <= NESTING.default or text.count(b"[") <= NESTING.default]
    values: dict[bytes, Any] = {}
    if others := _decode(texts, _spell_vectors(texts), _PLAIN.decode, values):
        _decode(others, _spell_any(others), lambda json: _WRAPPED.decode(json).value, values)
    return values


def _decode(
    texts: Sequence[bytes], jsons: Iterable[bytes], decode: Callable[[bytes], Any], values: dict[bytes, Any]
) -> list[bytes]:
    """Add the value of each text to ``values``. Return the texts whose spelling is no JSON."""
    others = []
    for text, json in zip(texts, jsons, strict=False):
        try:
            values[text] = decode(json)
        except UNREADABLE:
            others.append(text)
    return others


def _spell_vectors(texts: Sequence[bytes]) -> list[bytes]:
    """Return the JSON of registers and transactions with integers, and no JSON for anything else."""
    json = b"\n".join(texts).translate(_SPELLING)
    for word, spelled in _WORDS.items():
        json = json.replace(word, spelled)
    return json.split(b"\n")


def _spell_any(texts: Sequence[bytes]) -> list[bytes]:
    """Return the JSON of each text as a ``_Wrapped``, or no JSON."""
    opening = f"{{:{_KEY} ".encode()
    joined = opening + (b"}" + opening).join(texts) + b"}"
    if joined.count(_KEY.encode()) != len(texts):
        return []  # a text could pose as the key
    pieces, ends = respell(joined)
    found = dict(zip(itertools.pairwise([0, *ends]), pieces, strict=True))
    borders = itertools.accumulate((len(opening) + len(text) + 1 for text in texts), initial=0)
    return [found.get(span, b"") for span in itertools.pairwise(borders)]
