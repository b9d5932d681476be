"""The settings that applied to a run. ``spec.json`` also has those that had no effect, such as ``nodes`` in Docker."""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from typing import Any, Final

from quorumquake.harness.config.cluster_choice import SIMULATED, parse_cluster
from quorumquake.harness.config.options import RUN, SERVERS
from quorumquake.harness.core.text import printable

_NAME, _VALUE = 60, 220  # characters
_OPTIONS: Final = {name: option for name, option in (RUN | SERVERS).items() if name != "workload-opt"}
# Their defaults say nothing of a run: SQL and services have no such modes, and some workloads choose their own.
_MODES: Final = ("commit", "read-from", "staleness")


def applied_settings(spec: Mapping[str, Any]) -> dict[str, dict[str, str]]:
    """Return the settings in groups. ``spec`` is the content of ``spec.json`` of any release."""
    values, idle = {**spec, **_table(spec.get("docker"))}, _idle_options(spec)
    options = {name: values.get(option.field) for name, option in _OPTIONS.items() if name not in idle}
    unused = {"client"} if spec.get("target") else set()
    if spec.get("nemesis"):
        unused.add("note")  # it says that no faults were injected
    groups = {
        "Options": {"workload": spec.get("workload"), **options},
        "Workload": _table(spec.get("workload_options")),
        "Cluster": {name: fact for name, fact in _table(spec.get("description")).items() if name not in unused},
        "Versions": _table(spec.get("versions")),
    }
    return {title: shown for title, table in groups.items() if (shown := _as_text(table))}


def applied_command(spec: Mapping[str, Any]) -> str:
    """Return the command that repeats the run, without options that had no effect and that it does not need."""
    command = str(spec.get("command") or "")
    for name in _idle_options(spec):
        option = _OPTIONS[name]
        usual = option.off if option.default is None else option.read(option.default)
        if words := shlex.join(option.words(usual)):
            command = f"{command} ".replace(f" {words} ", " ", 1).removesuffix(" ")
    return command


def _idle_options(spec: Mapping[str, Any]) -> list[str]:
    """Return the names of the options that had no effect."""
    cluster = parse_cluster(str(spec.get("cluster", SIMULATED)))
    nemeses = spec.get("nemesis") if spec.get("faults") is None else None  # a scenario has its faults written out
    nemeses = nemeses if isinstance(nemeses, list) else []
    has_library, is_drawn = not spec.get("target"), spec.get("operations") is None
    effects = {
        "nemesis-interval": bool(nemeses),
        "lease-step": "stale-lease" in nemeses,
        "rate": is_drawn,
        "client": has_library,
        "readback": has_library and is_drawn,
        "client-anomalies": has_library,
        "trace-url": not has_library,
        **{name: spec.get(RUN[name].field) != RUN[name].off for name in _MODES},
    }
    effects["staleness"] |= spec.get("read_from") in ("stale", "mixed")
    return [name for name, option in _OPTIONS.items() if not option.applies(cluster) or not effects.get(name, True)]


def _as_text(table: Mapping[str, Any]) -> dict[str, str]:
    """Return the values that are set."""
    return {
        printable(name, _NAME): ", ".join(printable(item, _VALUE) for item in value) or "none"
        if isinstance(value, list | tuple)
        else printable(value, _VALUE).removesuffix(".0" if isinstance(value, float) else "")
        for name, value in table.items()
        if value is not None and value is not False and value != ""
    }


def _table(value: Any) -> Mapping[str, Any]:
    return value if isinstance(value, Mapping) else {}
