"""The values of ``--set``: single settings of servers, such as ``tikv.raftstore.raft-heartbeat-ticks=1``.

Those that begin with ``global.`` are global variables of TiDB.
"""

import contextlib
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

from quorumquake.harness.config.roles import ROLES
from quorumquake.harness.core.errors import UsageError
lazy from quorumquake.harness.config.toml_file import parse_toml
lazy from quorumquake.harness.core.credentials import is_secret_name, without_secrets

GLOBAL: Final = "global"
GC_VARIABLE: Final = "tidb_gc_enable"
_KEY: Final = rf"(?:{'|'.join(ROLES)})(?:\.[\w-]{{1,100}}){{1,8}}|{GLOBAL}\.[a-z0-9_]{{1,100}}"
_SETTING: Final = re.compile(rf"\s*({_KEY})\s*=\s*(\S.*?)\s*", re.ASCII)


def read_settings_list(given: str | Iterable[str]) -> tuple[str, ...]:
    """Check texts of the form ``ROLE.KEY=VALUE``, and return the last one for each key.

    Raises:
        ValueError: a text has another form.
        UsageError: it has a credential. The message does not quote it.
    """
    if isinstance(given, Mapping):
        raise TypeError
    found = {}
    for text in [given] if isinstance(given, str) else given:
        if not (match := _SETTING.fullmatch(text)) or not text.isprintable():
            raise ValueError
        key, value = match.groups()
        has_secret_name = is_secret_name(key.rpartition(".")[2]) and isinstance(_value_of(value), str)
        if has_secret_name or without_secrets(value) != value:
            raise UsageError(f"--set {key} has a credential, which no server of a test gets: omit it")
        if value.startswith("{"):
            raise UsageError(f"--set {key} has a table: set each of its keys, as in {key}.NAME=VALUE")
        found[key] = f"{key}={value}"
    return tuple(found.values())


def below_tidb(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return options by name, in which ``set`` has only the settings of PD and TiKV."""
    settings = tuple(text for text in options.get("set", ()) if text.startswith(("tikv.", "pd.")))
    return {name: value for name, value in options.items() if name != "set"} | ({"set": settings} if settings else {})


def settings_of_role(settings: Iterable[str], role: str) -> dict[str, Any]:
    """Return the values for a role, or for ``GLOBAL``, by their keys, which have dots and lack the role."""
    pairs = (text.removeprefix(f"{role}.").split("=", 1) for text in settings if text.startswith(f"{role}."))
    return {key: _value_of(value) for key, value in pairs}


def joined_settings(below: Mapping[str, Any], above: Mapping[str, Any]) -> dict[str, Any]:
    """Return the option ``set`` with the settings of both sets of options; nothing unless both have some."""
    return {"set": read_settings_list([*below["set"], *above["set"]])} if below.get("set") and above.get("set") else {}


def _value_of(text: str) -> Any:
    """Read a value as TOML. Texts need no quotes, also within a list, because a shell removes them."""
    with contextlib.suppress(UsageError):
        value = parse_toml(f"value = {text}", "--set")["value"]
        if isinstance(value, str | int | float | list):  # not a date or a time
            return value
    if text.startswith("[") and text.endswith("]"):
        return [item.strip() for item in text[1:-1].split(",")]
    return text
