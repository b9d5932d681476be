"""Prints the names that a version has, as JSON: ``PYTHONPATH=CHECKOUT python names.py > names/COMMIT.json``.

The tests compare them with those of today. Works with every version since the first release.
"""

import contextlib
import enum
import importlib
import inspect
import json
import sys

import quorumquake as qq


def _commands(group, prefix=""):
    for name, command in group.commands.items():
        yield f"{prefix}{name}", sorted(option for each in command.params for option in each.opts if option[0] == "-")
        if hasattr(command, "commands"):
            yield from _commands(command, f"{name} ")


def _attributes(value):
    fields = {*getattr(value, "__annotations__", ()), *getattr(value, "__dataclass_fields__", ())}
    return sorted(name for name in {*dir(value), *fields} if name[0] != "_")


def _arguments(value):
    """Return the names of the arguments that can be given by position, and of all that can be given by name."""
    with contextlib.suppress(TypeError, ValueError):
        if value.__class__ is not enum.EnumType and getattr(value, "__module__", "").startswith("quorumquake"):
            every = inspect.signature(value).parameters.values()
            return {
                "by position": [each.name for each in every if each.kind <= each.POSITIONAL_OR_KEYWORD],
                "by name": [
                    each.name for each in every if each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY)
                ],
            }
    return None


def names():
    for module in ("quorumquake.harness.cli.parser", "quorumquake.harness.parser", "harness.cli"):  # the latest first
        with contextlib.suppress(ImportError):
            parser = importlib.import_module(module)
            break
    return {
        "commands": dict(_commands(parser.cli)),
        "workloads": {name: [each.name for each in found.OPTIONS] for name, found in qq.WORKLOADS.items()},
        "nemeses": sorted(qq.NEMESES),
        "faults": sorted(qq.FAULTS),
        "bugs": sorted(qq.BUGS),
        "kinds": sorted(qq.KINDS),
        "exit codes": {code.name: int(code) for code in qq.ExitCode},
        "public": {name: _attributes(getattr(qq, name)) for name in qq.__all__ if isinstance(getattr(qq, name), type)},
        "others": [name for name in qq.__all__ if not isinstance(getattr(qq, name), type)],
        "arguments": {name: found for name in qq.__all__ if (found := _arguments(getattr(qq, name)))},
    }


if __name__ == "__main__":
    json.dump(names(), sys.stdout, indent=1)
    sys.stdout.write("\n")
