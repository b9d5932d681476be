"""The values of workloads as a store has them: JSON, with the name of the transaction that wrote them."""

from typing import Any, Final

import msgspec

_DECODE: Final = msgspec.json.Decoder(tuple[Any, str]).decode
_DECODE_PARTS: Final = msgspec.json.Decoder(list[tuple[Any, str]]).decode
_EMPTY: Final = b'[[],""]'


def encode(value: Any, writer: str) -> bytes:
    """Return the value as the store has it, with its writer, so that every write changes the data."""
    return msgspec.json.encode([value, writer])


def encode_appended(element: Any, writer: str) -> bytes:
    """Encode a list element and its writer as bytes to append to a stored list, which may be empty or absent."""
    return b"," + encode(element, writer)


def decode(data: bytes) -> tuple[Any, str]:
    """Return the value and its last writer. Damaged data is a value that no operation wrote; checkers report it."""
    try:
        return _DECODE(data)
    except msgspec.DecodeError, ValueError:
        return _decode_appended(data)


def _decode_appended(data: bytes) -> tuple[Any, str]:
    try:
        first, *appended = _DECODE_PARTS(b"[%b%b]" % (_EMPTY if data.startswith(b",") else b"", data))
        return (first[0] + [element for element, _ in appended], appended[-1][1]) if appended else first
    except msgspec.DecodeError, TypeError, ValueError:
        return data.decode(errors="backslashreplace"), ""
