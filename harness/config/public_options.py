"""The form in which options leave the process: without credentials.

Each file and each printed command takes its options from here. ``harness.run.credentials`` reads the credentials again.
"""

import shlex
from collections.abc import Callable, Collection, Mapping
from functools import partial
from typing import Any, Final

from quorumquake.harness.config.public_mapping import public_mapping
from quorumquake.harness.core.credentials import REMOVED, is_secret_name, public_command, public_url, without_secrets

MAPPING: Final = "mapping"  # the option of the workload http that has the content of that file
_OF_WORKLOAD: Final = ("workload-opt", "workload-options")
_PUBLIC_FORMS: Final[frozendict[str, Callable[[str], str]]] = frozendict({
    "target": public_url,
    "trace-url": partial(public_url, user=""),  # the link still works, because a browser asks for the password
    **dict.fromkeys(("driver", "prepare", "load", "verify"), public_command),
})


def public_value(name: str, value: Any, harmless: Collection[str] = ()) -> Any:
    """Return the value of an option, or of a field of a spec, without credentials.

    ``harmless`` names the options of the workload that hold none, whatever their names suggest.
    """
    name = name.removeprefix("--").replace("_", "-")
    if name in _OF_WORKLOAD and isinstance(value, Mapping):
        return {key: each if key in harmless else _of_workload(key, each) for key, each in value.items()}
    return _PUBLIC_FORMS[name](value) if name in _PUBLIC_FORMS and isinstance(value, str) else value


def public_options(options: Mapping[str, Any], harmless: Collection[str] = ()) -> dict[str, Any]:
    """Return options, or the fields of a spec, without credentials."""
    return {name: public_value(name, value, harmless) for name, value in options.items()}


def public_spec(content: Mapping[str, Any], harmless: Collection[str] = ()) -> dict[str, Any]:
    """Return the content of ``spec.json`` without credentials. Releases before 0.7.0 have stored them."""
    public = public_options(content, harmless)
    if isinstance(command := content.get("command"), str):
        public["command"] = public_command_line(command, harmless)
    if "description" in content:
        public["description"] = without_secrets(content["description"])
    return public


def _of_workload(name: str, value: Any) -> Any:
    if not isinstance(value, str) or not value:
        return value
    if name == MAPPING and "[" in value and "\n" in value:
        return public_mapping(value)
    return REMOVED if is_secret_name(name) else without_secrets(value)


def public_command_line(command: str, harmless: Collection[str] = ()) -> str:
    """Return a command of quorumquake with the public values of its options."""
    try:
        words = shlex.split(command)
    except ValueError:
        return without_secrets(command)
    public = list(words)
    for place, option in enumerate(words[:-1]):
        value = words[place + 1]
        if option == "--workload-opt":
            name, _, text = value.partition("=")
            public[place + 1] = value if name in harmless else f"{name}={_of_workload(name, text)}"
        elif option.startswith("--"):
            public[place + 1] = public_value(option, value)
    return command if public == words else shlex.join(public)
