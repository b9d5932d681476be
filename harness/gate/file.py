"""Reads a gate file."""

from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.harness.config.options import RUN, SERVERS
from quorumquake.harness.config.toml_file import read_toml
from quorumquake.harness.core.errors import UsageError, unknown_name

UNNAMED_FAULTS: Final = ("all",)  # the default of ``nemesis``; code compares it by identity
USUAL_SEEDS: Final = "1-3"
_OWN_KEYS: Final = frozendict({  # by the options that they set
    "nemesis": "nemesis",
    "seed": "seeds",
    "version": "versions",
})


class GateFile(msgspec.Struct, forbid_unknown_fields=True):
    """The content of a gate's TOML file: the runs that a release must pass.

    Attributes:
        workloads: the names of the workloads; a gate with a drill needs none.
        nemesis: combinations of faults, each as for ``--nemesis``.
        versions: versions of TiKV, for ``cluster = "docker"``. The runs of each go to a folder of that name.
        upgrade: whether further runs upgrade a cluster from the first version to the last while clients work.
        seeds: each is a repetition of all combinations. None: ``USUAL_SEEDS``.
        known: a file with anomalies that do not fail the gate, as for ``--known``.
        budget: how long all runs may take, if there is a limit. Only repetitions after the first are dropped.
        limits: what every run must keep, such as ``p99 < 200ms``.
        require: what the runs of each release must have reached together, such as ``flushes >= 10``.
        options: options of ``quorumquake run`` for all runs.
        lockstep: options of ``quorumquake fuzz``, which tests the last version against the first if they are given.
        drill: options of ``quorumquake drill``, and its ``limits``; if they are given, each version gets a drill.
        qualify: if it is given, the gate is a qualification, which ``harness/qualify/`` carries out.
    """

    workloads: list[str] = []
    nemesis: tuple[str, ...] = UNNAMED_FAULTS
    versions: list[str] = []
    upgrade: bool = False
    seeds: str | None = None
    budget: str | int | None = None
    limits: list[str] = []
    options: dict[str, Any] = {}
    known: str = ""
    require: list[str] = []
    lockstep: dict[str, Any] | None = None
    drill: dict[str, Any] | None = None
    qualify: dict[str, Any] | None = None


def read_gate(path: Path) -> GateFile:
    """Read a gate file.

    Raises:
        UsageError: it cannot be read, or a key or a value is wrong.
    """
    content = read_toml(path)
    for name in content:
        if name not in GateFile.__struct_fields__:
            if name.replace("_", "-") in RUN | SERVERS:
                other = ', or write versions = ["..."] here' if name == "version" else ""
                raise UsageError(f"{path}: {name} is an option of the runs; write it below the line [options]{other}")
            raise UsageError(f"{path}: {unknown_name('key', name, GateFile.__struct_fields__)}")
    with UsageError.wrapping(msgspec.ValidationError, str(path)):
        gate = msgspec.convert(_with_own_keys(content, path), GateFile)
    if not gate.workloads and gate.drill is not None:
        if idle := [name for name in ("limits", "nemesis") if name in content]:
            key = "limits" if idle[0] == "limits" else "only"
            raise UsageError(f"{path}: {idle[0]} is for workloads, and there is none; write {key} below [drill]")
    elif not gate.workloads or not gate.nemesis:
        raise UsageError(f"{path}: workloads and nemesis need at least one entry")
    if gate.upgrade and len(gate.versions) < 2:
        raise UsageError(f"{path}: an upgrade needs versions with the old release and the new one")
    if gate.drill and "scenario" in gate.drill:
        gate.drill["scenario"] = _files_beside(path, gate.drill["scenario"])
    return gate


def _files_beside(path: Path, names: Any) -> tuple[Path, ...]:
    """Return the paths of the scenarios that the gate file at ``path`` lists. They are relative to its folder."""
    if not isinstance(names, list) or not all(isinstance(name, str) and name.isprintable() for name in names):
        raise UsageError(f'{path}: [drill]: scenario must be a list of files, such as ["second-kill.toml"]')
    return tuple(path.parent / name for name in names)


def _with_own_keys(content: dict[str, Any], path: Path) -> dict[str, Any]:
    """Move faults and a seed from ``[options]`` to the keys of the gate, whose defaults would replace them."""
    options = content.get("options")
    if not isinstance(options, dict):
        return content
    for name, key in _OWN_KEYS.items():
        if name in options and content.get(key):
            raise UsageError(f"{path}: {key} replaces {name} below [options]: remove one of them")
    moved: dict[str, Any] = {}
    if "seed" in options:
        moved["seeds"] = str(options["seed"])
    if "nemesis" in options and content.get("workloads"):
        moved["nemesis"] = [",".join(RUN["nemesis"].read(options["nemesis"], f"{path}: ")) or "none"]
    return content | moved
