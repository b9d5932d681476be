"""Reads and combines the settings in a configuration of TiKV or PD. A key is a path with dots."""

import functools
from collections.abc import Iterator, Mapping
from typing import Any

from quorumquake.harness.config.toml_file import toml_value
from quorumquake.harness.core.durations import parse_duration
from quorumquake.harness.core.time import MILLISECOND

Table = Mapping[str, Any]


def value_at(table: Any, key: str, default: Any = None) -> Any:
    """Return the value of a key such as ``storage.api-version``."""
    for name in key.split("."):
        if not isinstance(table, Mapping) or name not in table:
            return default
        table = table[name]
    return table


def each_setting(table: Table, prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Yield the key and the value of all settings, at every level."""
    for name, value in table.items():
        if isinstance(value, Mapping):
            yield from each_setting(value, f"{prefix}{name}.")
        else:
            yield f"{prefix}{name}", value


def laid_over(below: Any, above: Any) -> Any:
    """Merge tables at every level; other values of ``above`` replace those of ``below``."""
    if not isinstance(below, dict) or not isinstance(above, dict):
        return above
    return below | {name: laid_over(below.get(name), value) for name, value in above.items()}


def as_lines(settings: Table) -> list[str]:
    """Return a line of TOML for each key."""
    return [f"{key} = {toml_value(value)}" for key, value in settings.items()]


def table_with(key: str, value: Any) -> dict[str, Any]:
    """Return the settings that have only this key."""
    name, dot, rest = key.partition(".")
    return {name: table_with(rest, value) if dot else value}


def table_of(values: Table) -> dict[str, Any]:
    """Return the settings that have these keys."""
    return functools.reduce(laid_over, (table_with(key, value) for key, value in values.items()), {})


def duration_ms(settings: Table, key: str, default: str) -> int:
    """Return a setting that is a duration; 0 if it is none, which the server refuses."""
    return round((parse_duration(value_at(settings, key, default)) or 0) / MILLISECOND)
