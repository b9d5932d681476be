"""The form in which TiKV stores the keys of transactions."""

from typing import Final

_GROUP: Final = 8


def encode_key(key: bytes) -> bytes:
    """Encode a client's key as transactions store it: in groups of 8 bytes, each followed by 255 minus its padding."""
    groups = []
    for at in range(0, len(key) + 1, _GROUP):
        group = key[at : at + _GROUP]
        padding = _GROUP - len(group)
        groups.append(group + bytes(padding) + bytes([0xFF - padding]))
    return b"".join(groups)


def decode_key(encoded: bytes) -> bytes:
    """Return the key that ``encode_key`` has encoded. Bytes after its last group, such as a timestamp, are dropped."""
    key = b""
    for at in range(0, len(encoded) - _GROUP, _GROUP + 1):
        padding = 0xFF - encoded[at + _GROUP]
        key += encoded[at : at + max(_GROUP - padding, 0)]
        if padding:
            break
    return key
