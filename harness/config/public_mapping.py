"""The form in which a run stores the file of ``--mapping``: without any value that could be a credential.

Any header, query or body may have one, under any name. So only their placeholders stay. The check needs no more.
"""

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Any, Final

from quorumquake.harness.config.toml_file import parse_toml, toml_value
from quorumquake.harness.core.credentials import REMOVED
from quorumquake.harness.core.errors import UsageError

_SENT: Final = ("headers", "forged", "json")  # the keys whose values go to the service
_PLACEHOLDER: Final = re.compile(r"\{(?:from|to|amount|key|id|account|limit)\}")
_TOKEN_IN_PATH: Final = re.compile(r"(?=[^/]*\d)[^/{}]{20,}")
_SHORTEST_SECRET: Final = 6  # characters; shorter values occur in texts by chance


def public_mapping(text: str) -> str:
    """Return the text of a mapping without its comments, and without the values that its requests send."""
    try:
        content = parse_toml(text, "the mapping")
    except UsageError:
        return REMOVED
    return "".join(f"{name} = {toml_value(value)}\n" for name, value in _public(content).items())


def secrets_in(text: str) -> tuple[str, ...]:
    """Return the words of a sound mapping that ``public_mapping`` removes."""
    content = parse_toml(text, "the mapping")
    removed = set(_words(content)) - set(_words(_public(content)))
    return tuple(sorted(word for word in removed if len(word) >= _SHORTEST_SECRET))


@lru_cache
def public_request(line: str) -> str:
    """Return a request such as ``GET /pay/{id}?key=1`` without the values of its query, and tokens in its path."""
    method, _, target = line.partition(" ")
    path, mark, query = target.partition("?")
    pairs = (each.partition("=") for each in query.split("&")) if query else ()
    parameters = "&".join(f"{name}={_public_value(value)}" if value else REMOVED for name, _, value in pairs)
    return f"{method} {_TOKEN_IN_PATH.sub(REMOVED, path)}{mark}{parameters}"


def _public(table: dict[str, Any]) -> dict[str, Any]:
    public = dict(table)
    for name, value in table.items():
        if name in _SENT:
            public[name] = _public_value(value)
        elif isinstance(value, dict):
            public[name] = _public(value)
        elif name == "request" and isinstance(value, str):
            public[name] = public_request(value)
    return public


def _public_value(value: Any) -> Any:
    if isinstance(value, dict):
        return {name: _public_value(each) for name, each in value.items()}
    if isinstance(value, list):
        return [_public_value(each) for each in value]
    if isinstance(value, bool) or (isinstance(value, str) and not _PLACEHOLDER.sub("", value)):
        return value
    return "".join([REMOVED, *_PLACEHOLDER.findall(str(value))])


def _words(value: Any) -> Iterator[str]:
    if isinstance(value, dict | list):
        for each in value.values() if isinstance(value, dict) else value:
            yield from _words(each)
    else:
        yield from re.split(r"[\s/?&=;,{}]+", str(value))
