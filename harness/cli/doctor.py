"""``doctor``: examines what works on this machine, and says what to do about the rest."""

from __future__ import annotations

import contextlib
import functools
import importlib.util
import os
import platform
import shutil
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, Literal

import msgspec

from quorumquake.cluster.sql.connection import DRIVERS
from quorumquake.harness.config.option_table import PD
from quorumquake.harness.config.options import ACCESS, SERVERS
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.system.install_hint import install_hint
from quorumquake.harness.system.memory import amount
from quorumquake.reports.console import as_json, show

if TYPE_CHECKING:
    from quorumquake.cluster.api import Capability
    from quorumquake.cluster.hosts.docker.engine import Engine

State = Literal["ok", "missing", "wrong"]

_REQUIRED: Final = (  # click and msgspec are imported by now
    "docker",
    "httpx",
    "jinja2",
    "jmespath",
    "matplotlib",
    "networkx",
    "numpy",
    "pandas",
    "rich",
    "scipy",
    "time_machine",
    "uvloop",
)
_DEEP_STORES: Final = 4
_ENOUGH_DISK: Final = 200_000_000  # bytes
_ENOUGH_FOR_DOCKER: Final = 2_000_000_000
_PUBLISHED_DEBUG_INFO: Final = 1_900_000_000  # in each store of pingcap/tikv:v8.5.8, by a public measurement
_MECHANISM_PREFIX: Final = "fault: "  # marks the diagnosis of a way to inject faults, which only JSON shows
_POSSIBLE: Final = "can be injected into a cluster in Docker"


class Diagnosis(msgspec.Struct, frozen=True):
    """The result of one examination.

    Attributes:
        subject: what was examined.
        state: ``ok``, ``missing`` (a part of quorumquake does not work) or ``wrong`` (nothing works).
        text: what was found, and what to do.
    """

    subject: str
    state: State
    text: str


def doctor(typed: dict[str, Any]) -> ExitCode:
    """Print what works on this machine, one line for each finding."""
    findings = [*_cluster(typed), *(_examine_hosts(Path(typed["hosts"])) if typed.get("hosts") else examine(typed))]
    if typed.get("format") == "json":
        # The first release had "says" in place of "text".
        show(as_json([{**msgspec.to_builtins(each), "says": each.text} for each in findings]))
    else:
        findings = [finding for finding in findings if not finding.subject.startswith(_MECHANISM_PREFIX)]
        width = max(len(finding.subject) for finding in findings)
        for finding in findings:
            mark = "WRONG" if finding.state == "wrong" else finding.state
            show(f"{mark:<7}  {finding.subject:<{width}}  {finding.text}")
    return ExitCode.ENVIRONMENT if any(finding.state == "wrong" for finding in findings) else ExitCode.VALID


def _examine_hosts(path: Path) -> list[Diagnosis]:
    from quorumquake.harness.cli.hosts_commands import examine_nodes  # noqa: PLC0415 (slow)

    return [Diagnosis(*finding) for finding in examine_nodes(path)]


def examine(typed: Mapping[str, Any] | None = None) -> list[Diagnosis]:
    """Examine Python, libraries, clients, Docker, Chromium and the current folder. An error becomes a diagnosis."""
    findings: list[Diagnosis] = []
    clients = (_client_go, _client_rust, _tikv_client, _sql)
    docker = functools.update_wrapper(functools.partial(_docker, typed or {}), _docker)
    for examination in (_python, _libraries, *clients, docker, _chromium, _current_folder):
        try:
            findings.extend(examination())
        except Exception as error:  # noqa: BLE001 (the other examinations still run)
            findings.append(Diagnosis(examination.__name__.strip("_"), "wrong", f"the examination failed: {error!r}"))
    return findings


def _cluster(typed: dict[str, Any]) -> Iterator[Diagnosis]:
    if "cluster" in typed:
        from quorumquake.harness.cli.doctor_cluster import try_cluster  # noqa: PLC0415

        works, text = try_cluster(typed)
        yield Diagnosis("cluster", "ok" if works else "wrong", text)
    elif names := [name for name in ACCESS if name in typed]:
        raise UsageError(f"--{names[0]} needs {PD}")


def _python() -> Iterator[Diagnosis]:
    build = f"{platform.python_implementation()}, {platform.machine()}"
    yield Diagnosis("python", "ok", f"{platform.python_version()} ({build})")


def _libraries() -> Iterator[Diagnosis]:
    absent = [name for name in _REQUIRED if importlib.util.find_spec(name) is None]
    if absent:
        yield Diagnosis("libraries", "wrong", f"not installed: {', '.join(absent)}; {install_hint()}")
    else:
        yield Diagnosis("libraries", "ok", "the simulated cluster can be used")


def _tikv_client() -> Iterator[Diagnosis]:
    from quorumquake.cluster.tikv.clients.tikv_client import PINNED, client_version  # noqa: PLC0415

    version = client_version()
    remedy = install_hint(f"tikv-client=={PINNED}")
    if version == PINNED:
        yield Diagnosis("tikv-client", "ok", f"{version}: --client tikv-client can be used, without TLS and keyspaces")
    elif version:
        yield Diagnosis("tikv-client", "missing", f"{version} is not supported; {remedy}")
    elif sys.version_info[:2] == (3, 11) and platform.machine() in ("x86_64", "AMD64"):
        yield Diagnosis("tikv-client", "missing", f"not installed; for --client tikv-client, {remedy}")
    else:
        yield Diagnosis("tikv-client", "missing", "not available for this Python: it needs CPython 3.11 on x86_64")


def _client_go() -> Iterator[Diagnosis]:
    from quorumquake.cluster.tikv.clients.client_go import build  # noqa: PLC0415

    version = build.client_version()
    if build.is_built():
        yield Diagnosis("client-go", "ok", f"{version}: --cluster docker and --cluster pd://HOST:PORT can be used")
        return
    try:
        go = build.find_go()
    except EnvironmentFailure as failure:
        yield Diagnosis("client-go", "missing", str(failure))
    else:
        yield Diagnosis("client-go", "ok", f"{version}: {go} will build it for the first run on a real cluster")


def _client_rust() -> Iterator[Diagnosis]:
    from quorumquake.cluster.tikv.clients.client_rust import build  # noqa: PLC0415

    try:
        how = "" if build.is_built() else f"; {build.find_cargo()} will build it for the first run"
    except EnvironmentFailure as failure:
        yield Diagnosis("client-rust", "missing", str(failure))
    else:
        yield Diagnosis("client-rust", "ok", f"{build.client_version()}: --client client-rust can be used{how}")


def _sql() -> Iterator[Diagnosis]:
    if absent := [name for name in DRIVERS.values() if importlib.util.find_spec(name) is None]:
        yield Diagnosis("sql", "missing", f"not installed: {', '.join(absent)}; {install_hint(extra='sql')}")
    else:
        yield Diagnosis("sql", "ok", "--cluster postgresql://... and --cluster mysql://... can be used")


def _docker(typed: Mapping[str, Any]) -> Iterator[Diagnosis]:
    """Yield diagnoses of the Docker engine, of its disk and memory, and of the faults that can be injected there."""
    from quorumquake.cluster.hosts.docker import engine, helper, locality, remote  # noqa: PLC0415

    try:
        with contextlib.closing(engine.Engine()) as docker:
            is_local = locality.shares_machine(docker)
            faults = helper.local_capabilities() if is_local else remote.remote_capabilities(docker)
            disk = _docker_disk(docker, is_local=is_local)
            memory = _docker_memory(docker, typed, is_local=is_local)
    except remote.NoHelpers as failure:
        yield Diagnosis("docker", "missing", f"the engine is remote, so it needs helper containers, but {failure}")
        return
    except EnvironmentFailure as failure:
        yield Diagnosis("docker", "missing", str(failure))
        faults = helper.local_capabilities()
    else:
        how = "" if is_local else " through a tunnel, with client-go; it shares no network with this machine"
        yield Diagnosis("docker", "ok", f"engine {docker.version}: --cluster docker can be used{how}")
        yield disk
        yield memory
    for names, capability in faults:
        text = _POSSIBLE if capability.available else capability.reason
        yield Diagnosis(_MECHANISM_PREFIX + names, "ok" if capability.available else "missing", text)
    yield from _nemeses(dict(faults))


def _docker_disk(engine: Engine, *, is_local: bool) -> Diagnosis:
    """Measure the disk on which the stores will keep their data."""
    from quorumquake.cluster.hosts.docker import remote  # noqa: PLC0415
    from quorumquake.cluster.tikv.disk_size import is_low_space  # noqa: PLC0415

    subject = "docker's disk"
    folder = engine.info.get("DockerRootDir", "")
    try:
        if is_local:
            usage = shutil.disk_usage(folder)
            free, size = usage.free, usage.total
        else:
            free, size = remote.disk_space(engine)
    except (OSError, EnvironmentFailure) as error:
        return Diagnosis(subject, "missing", f"{folder} cannot be measured: {error}")
    text = f"{folder}, {free / 1e9:.1f} of {size / 1e9:.1f} GB free"
    if free < _ENOUGH_FOR_DOCKER:
        return Diagnosis(subject, "missing", f"{text}; a cluster may fill it, so free some space")
    advice = "; a --pd-config of your own needs schedule.low-space-ratio = 0.999" if is_low_space(free, size) else ""
    return Diagnosis(subject, "ok", text + advice)


def _docker_memory(engine: Engine, typed: Mapping[str, Any], *, is_local: bool) -> Diagnosis:
    """Compare the free memory with what the nodes of a deep run need. It pulls and derives no image."""
    from quorumquake.cluster.hosts.docker import debug_images, free_memory, memory_plan  # noqa: PLC0415
    from quorumquake.cluster.tikv.layout import PROGRAMS  # noqa: PLC0415

    subject = "docker's memory"
    name, tag = (typed.get(option, SERVERS[option].default) for option in ("kv-image", "version"))
    image = f"{name}:{tag}"
    unknown = ""
    try:
        room = free_memory.FreeMemory(engine, shares_machine=is_local).at_least()
    except EnvironmentFailure as failure:
        return Diagnosis(subject, "missing", f"it cannot be measured: {failure}")
    try:
        size = debug_images.inflated_size(engine, image, PROGRAMS["tikv"])
        source = f"the debug information of {image}"
    except EnvironmentFailure:
        size = _PUBLISHED_DEBUG_INFO if name == SERVERS["kv-image"].default else 0
        source = "the usual debug information of a published image"
        unknown = f", and more if {image} has debug information; it is not here, or cannot be read"
    least = memory_plan.MemoryNeed(SERVERS["pd"].default, 0).with_more_stores(_DEEP_STORES)
    text = f"{amount(room.free)} free {room.where}; " if room else ""
    text += f"the {least.nodes} nodes of a deep run"
    if not size:
        text += f" need {amount(least.total)}{unknown}"
    else:
        most = least._replace(debug_info=size)
        choice = "keep" if most.fits_well(room) else "drop"
        text += f" need {amount(least.total)}, or {amount(most.total)} with {source}, which a run will {choice}"
    if room and room.free < least.total:
        return Diagnosis(subject, "missing", f"{text}; free some memory, or choose fewer nodes with --pd and --kv")
    return Diagnosis(subject, "ok", text)


def _nemeses(mechanisms: Mapping[str, Capability]) -> Iterator[Diagnosis]:
    """Yield for each name of ``--nemesis`` whether it works in Docker, given the available ways to inject faults.

    Nemeses that act only on the clients are left out.
    """
    from quorumquake.cluster.api import FAULT_ABILITIES, INJECTIONS  # noqa: PLC0415
    from quorumquake.nemesis.registry import NEMESES, select, why_unavailable  # noqa: PLC0415

    found = dict.fromkeys(INJECTIONS, mechanisms["kill, stop, pause"]) | dict(mechanisms)
    found |= dict.fromkeys(FAULT_ABILITIES["clocks"], mechanisms["clock"])
    found |= dict.fromkeys(FAULT_ABILITIES["disks"], mechanisms["disks"])
    for name, nemesis in NEMESES.items():
        if all(need in found for fault in nemesis.faults for need in fault.needs):
            if reason := why_unavailable(name, found):
                yield Diagnosis(f"nemesis: {name}", "missing", reason)
            else:
                skipped = select([name], found).describe_skipped()
                yield Diagnosis(f"nemesis: {name}", "ok", _POSSIBLE + (f", but not {skipped}" if skipped else ""))


def _chromium() -> Iterator[Diagnosis]:
    names = ("chromium", "chromium-browser", "google-chrome")
    path = next(filter(None, map(shutil.which, names)), None)
    text = path or "not found; only the tests of the report need it (Debian: apt install chromium)"
    yield Diagnosis("chromium", "ok" if path else "missing", text)


def _current_folder() -> Iterator[Diagnosis]:
    here = Path.cwd()
    if not os.access(here, os.W_OK):
        yield Diagnosis("current folder", "missing", f"{here} is not writable; choose another folder with --out")
        return
    free = shutil.disk_usage(here).free
    yield Diagnosis("current folder", "ok" if free > _ENOUGH_DISK else "missing", f"{here}, {free / 1e9:.1f} GB free")
