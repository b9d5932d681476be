"""Checks the format of replies, and prints messages in the notation of docs/driver-protocol.md."""

import json
from typing import Any, Final, cast

import msgspec

from quorumquake.cluster.tikv.clients.driver.protocol import ERRORS, Reply

Message = dict[str, Any]

_NUMBERS: Final = ("id", "version", "ts", "start_ts", "commit_ts", "for_update_ts")
# The types of ``Reply`` in the words of that page.
_TYPES: Final = frozendict({
    **dict.fromkeys(_NUMBERS, "an unsigned integer"),
    **dict.fromkeys(("library", "library_version", "error", "message"), "a str"),
    "can": "a list of str",
    "keys": "a list of bin",
    "values": "a list of bin or nil",
    "swapped": "true or false",
    "committed_by": "a commit mode",
})
_SHOWN_BYTES: Final = 48
_SHOWN_CHARACTERS: Final = 300
_SHOWN_ITEMS: Final = 12
_SHOWN_LEVELS: Final = 4


class ContractError(Exception):
    """The driver broke a rule of the protocol.

    Args:
        rule: the rule, as a sentence.
        sent: the request, if one is to blame.
        got: the reply, or a phrase for what happened instead.
        expected: the fields that the reply should have had.
    """

    def __init__(self, rule: str, sent: Message | None, got: Message | str, expected: Message | None = None) -> None:
        super().__init__(rule)
        self.rule = rule
        self.sent = sent
        self.got = got
        self.expected = expected


class RequestFailedError(ContractError):
    """A request failed that succeeds on a healthy cluster. So the cause may also be the cluster."""


def check_format(reply: Message, request: Message | None) -> None:
    """Raise a ContractError if a field of the reply has the wrong type."""
    for name, value in reply.items():
        try:
            msgspec.convert({"id": 0, name: value}, Reply, builtin_types=(bytes,))
        except msgspec.ValidationError:
            what = f"{_TYPES[name]}, or is left out" if name in _TYPES else "only for our own driver of client-go"
            raise ContractError(f"`{name}` is {what}.", request, reply) from None
    if reply.get("error") and reply["error"] not in ERRORS:
        raise ContractError(f"`error` is one of {', '.join(ERRORS)}.", request, reply)


def notation(value: Any, levels: int = _SHOWN_LEVELS) -> str:
    """Write a message or a part of one, such as ``{id: 4, values: [b"1", nil]}``. Long parts are shortened."""
    if not levels:
        return "..."
    if isinstance(value, dict):
        fields = cast("dict[Any, Any]", value).items()
        return "{" + _first_items([f"{name}: {notation(field, levels - 1)}" for name, field in fields]) + "}"
    if isinstance(value, list):
        return "[" + _first_items([notation(element, levels - 1) for element in cast("list[Any]", value)]) + "]"
    return _scalar_notation(value)


def _scalar_notation(value: object) -> str:
    if isinstance(value, bytes):
        if len(value) > _SHOWN_BYTES:
            return f"{notation(value[:12])}... ({len(value):,} bytes)"
        return f'b"{repr(value)[2:-1]}"'
    if isinstance(value, str) and len(value) > _SHOWN_CHARACTERS:
        return f"{notation(value[:_SHOWN_CHARACTERS])}..."
    return "nil" if value is None else json.dumps(value, default=repr)


def _first_items(items: list[str]) -> str:
    rest = [f"... ({len(items)} in all)"] if len(items) > _SHOWN_ITEMS else []
    return ", ".join(items[:_SHOWN_ITEMS] + rest)
