"""Decodes an entry of a history without its long arrays, for code that only displays them."""

from typing import Any, Final

import msgspec

from quorumquake.harness.core.credentials import public_op
from quorumquake.harness.core.op import Op

_LONG: Final = 500  # bytes


class _WithRawValue(Op):
    value: msgspec.Raw = msgspec.Raw(b"null")


_decode_whole: Final = msgspec.json.Decoder(Op).decode
_decode_with_raw_value: Final = msgspec.json.Decoder(_WithRawValue).decode
_decode_fields: Final = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode


def decode_shallow(line: bytes) -> Op:
    """Decode a line of JSON. If its value, or a field of that, is a long array, this array stays a ``msgspec.Raw``."""
    if len(line) < 2 * _LONG:
        return public_op(_decode_whole(line))
    op = _decode_with_raw_value(line)
    raw = bytes(op.value)
    if raw.startswith(b"{"):
        value = {name: _unless_long(bytes(part)) for name, part in _decode_fields(raw).items()}
    else:
        value = _unless_long(raw)
    return public_op(msgspec.structs.replace(op, value=value))


def _unless_long(raw: bytes) -> Any:
    return msgspec.Raw(raw) if len(raw) >= _LONG and raw.startswith(b"[") else msgspec.json.decode(raw)
