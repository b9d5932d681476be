"""``doctor``: examines what works on this machine, and says what to do about the rest.

It asks no registry and no Go proxy, so it is as quick in a closed network as elsewhere.
"""

import contextlib
import functools
import importlib.util
import os
import platform
import shlex
import shutil
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

from quorumquake.cluster.sql.connection import DRIVERS
from quorumquake.harness.cli.doctor.clients import CLIENTS
from quorumquake.harness.cli.doctor.diagnosis import Diagnosis, Note
from quorumquake.harness.config.docker_options import OF_TIDB
from quorumquake.harness.config.option_table import PD
from quorumquake.harness.config.options import ACCESS, SERVERS
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.system.install_hint import install_hint
from quorumquake.harness.system.memory import amount
from quorumquake.reports.terminal.console import as_json, show
lazy from quorumquake.cluster.api import FAULT_ABILITIES, INJECTIONS, Capability
lazy from quorumquake.cluster.hosts.docker import (
    debug_images,
    free_memory,
    images,
    locality,
    memory_plan,
    remote,
    trials,
)
lazy from quorumquake.cluster.hosts.docker.engine import Engine
lazy from quorumquake.cluster.tikv.settings.disk_size import is_low_space
lazy from quorumquake.cluster.tikv.setup.layout import PROGRAMS
lazy from quorumquake.harness.cli.doctor.cluster import cluster_facts, try_cluster
lazy from quorumquake.harness.cli.doctor.release import bugs_of_cluster, bugs_of_images
lazy from quorumquake.harness.cli.hosts_commands import examine_nodes
lazy from quorumquake.nemesis.registry import NEMESES, select, why_unavailable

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
    "starlette",
    "time_machine",
    "uvicorn",
    "uvloop",
)
_DEEP_STORES: Final = 4
_ENOUGH_DISK: Final = 200_000_000  # bytes
_ENOUGH_FOR_DOCKER: Final = 2_000_000_000
_MECHANISM_PREFIX: Final = "fault: "  # marks the diagnosis of a way to inject faults, which only JSON shows
_POSSIBLE: Final = "can be injected into a cluster in Docker"


def doctor(typed: dict[str, Any]) -> ExitCode:
    """Print what works on this machine, one line for each finding."""
    findings = [*_cluster(typed), *(_examine_hosts(Path(typed["hosts"])) if typed.get("hosts") else examine(typed))]
    if typed.get("format") == "json":
        show(as_json(findings))
    else:
        findings = [finding for finding in findings if not finding.subject.startswith(_MECHANISM_PREFIX)]
        width = max(len(finding.subject) for finding in findings)
        for finding in findings:
            mark = "note" if isinstance(finding, Note) else finding.state
            if finding.state == "wrong":
                mark = "WRONG"
            show(f"{mark:<7}  {finding.subject:<{width}}  {finding.text}")
    return ExitCode.ENVIRONMENT if any(finding.state == "wrong" for finding in findings) else ExitCode.VALID


def _examine_hosts(path: Path) -> list[Diagnosis]:
    return [Diagnosis(*finding) for finding in examine_nodes(path)]


def examine(typed: Mapping[str, Any] | None = None) -> list[Diagnosis]:
    """Examine Python, libraries, clients, Docker, Chromium and the current folder. An error becomes a diagnosis."""
    findings: list[Diagnosis] = []
    docker = functools.update_wrapper(functools.partial(_docker, typed or {}), _docker)
    release = functools.update_wrapper(functools.partial(_release, typed or {}), _release)
    for examination in (_python, _libraries, *CLIENTS, _sql, docker, release, _chromium, _current_folder):
        try:
            findings.extend(examination())
        except Exception as error:  # noqa: BLE001 (the other examinations still run)
            findings.append(Diagnosis(examination.__name__.strip("_"), "wrong", f"the examination failed: {error!r}"))
    return findings


def _cluster(typed: dict[str, Any]) -> Iterator[Diagnosis]:
    if "cluster" in typed:
        works, text = try_cluster(typed)
        yield Diagnosis("cluster", "ok" if works else "wrong", text)
        if works:
            yield from bugs_of_cluster(cluster_facts(typed))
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


def _sql() -> Iterator[Diagnosis]:
    if absent := [name for name in DRIVERS.values() if importlib.util.find_spec(name) is None]:
        yield Diagnosis("sql", "missing", f"not installed: {', '.join(absent)}; {install_hint(extra='sql')}")
    else:
        yield Diagnosis("sql", "ok", "--cluster postgresql://... and --cluster mysql://... can be used")


def _docker(typed: Mapping[str, Any]) -> Iterator[Diagnosis]:
    """Yield diagnoses of the Docker engine, of its images, disk and memory, and of the faults that it allows."""
    found: list[Diagnosis] = []
    try:
        with contextlib.closing(Engine()) as docker:
            is_local = locality.shares_machine(docker)
            found += _images(docker, typed, is_local=is_local)
            faults = trials.local_capabilities() if is_local else remote.remote_capabilities(docker)
            disk = _docker_disk(docker, is_local=is_local)
            memory = _docker_memory(docker, typed, is_local=is_local)
    except remote.NoHelpers as failure:
        yield Diagnosis("docker", "missing", f"the engine is remote, so it needs helper containers, but {failure}")
        yield from found
        return
    except EnvironmentFailure as failure:
        yield Diagnosis("docker", "missing", str(failure))
        faults = trials.local_capabilities()
    else:
        how = "" if is_local else " through a tunnel, with client-go; it shares no network with this machine"
        yield Diagnosis("docker", "ok", f"engine {docker.version}: --cluster docker can be used{how}")
        yield from found
        yield disk
        yield memory
    for names, capability in faults:
        text = _POSSIBLE if capability.available else capability.reason
        yield Diagnosis(_MECHANISM_PREFIX + names, "ok" if capability.available else "missing", text)
    yield from _nemeses(dict(faults))


def _release(typed: Mapping[str, Any]) -> Iterator[Diagnosis]:
    if "cluster" not in typed:
        yield bugs_of_images({"TiKV": _image_of("kv-image", typed), "PD": _image_of("pd-image", typed)})


def _image_of(option: str, typed: Mapping[str, Any]) -> str:
    """Return the image, with its tag, that a run would take for an option such as ``kv-image``."""
    return ":".join(typed.get(name, SERVERS[name].default) for name in (option, "version"))


def _images(engine: Engine, typed: Mapping[str, Any], *, is_local: bool) -> Iterator[Diagnosis]:
    """Yield for each image that a run needs whether the engine has it."""
    pull = "a run will pull it; without a registry, add it with `docker load`"
    needed = [
        ("image of PD", _image_of("pd-image", typed), pull),
        ("image of TiKV", _image_of("kv-image", typed), pull),
    ]
    if not typed.keys().isdisjoint(OF_TIDB):
        tidb = {"version": typed["tidb-version"]} if "tidb-version" in typed else {}
        needed.append(("image of TiDB", _image_of("tidb-image", {**typed, **tidb}), pull))
    helper = images.helper_image()
    if os.environ.get(images.VARIABLE):
        needed.append(("helper image", helper, pull))
    elif not is_local:
        command = f"docker build --tag {helper} - < {shlex.quote(str(images.DOCKERFILE))}"
        remedy = f"a run will build it, as `{command}` does; without a registry, set {images.VARIABLE} to a loaded one"
        needed.append(("helper image", helper, remedy))
    for subject, image, remedy in needed:
        architecture = images.architecture_of(engine, image)
        if architecture is None:
            yield Diagnosis(subject, "missing", f"the engine lacks {image} so far: {remedy}")
        elif architecture and architecture != engine.architecture:
            advice = f"unless it emulates that, replace the image with one for linux/{engine.architecture}"
            yield Diagnosis(subject, "missing", f"{image} is for {architecture}, but the engine is not: {advice}")
        else:
            yield Diagnosis(subject, "ok", image)


def _docker_disk(engine: Engine, *, is_local: bool) -> Diagnosis:
    """Measure the disk on which the stores will keep their data."""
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
    subject = "docker's memory"
    image = _image_of("kv-image", typed)
    unknown = ""
    try:
        room = free_memory.FreeMemory(engine, shares_machine=is_local).at_least()
    except EnvironmentFailure as failure:
        return Diagnosis(subject, "missing", f"it cannot be measured: {failure}")
    try:
        size = debug_images.inflated_size(engine, image, PROGRAMS["tikv"])
        source = f"the debug information of {image}"
    except EnvironmentFailure:
        is_published = typed.get("kv-image") in (None, SERVERS["kv-image"].default)
        size = memory_plan.PUBLISHED_DEBUG_INFO if is_published else 0
        source = "the usual debug information of a published image"
        unknown = f", and more with --debug-info keep if {image} has any; it is not here, or cannot be read"
    tidb = typed.get("tidb", 0)
    least = memory_plan.MemoryNeed(SERVERS["pd"].default + tidb, 0, tidb=tidb).with_more_stores(_DEEP_STORES)
    text = f"{amount(room.free)} free {room.where}; " if room else ""
    text += f"the {least.nodes} nodes of a deep run"
    if not size:
        text += f" need {amount(least.total)}{unknown}"
    else:
        most = least._replace(debug_info=size)
        text += f" need {amount(least.total)}, or {amount(most.total)} with {source}, which --debug-info keep loads"
    if room and room.free < least.total:
        return Diagnosis(subject, "missing", f"{text}; free some memory, or choose fewer nodes with --pd and --kv")
    return Diagnosis(subject, "ok", text)


def _nemeses(mechanisms: Mapping[str, Capability]) -> Iterator[Diagnosis]:
    """Yield for each name of ``--nemesis`` whether it works in Docker, given the available ways to inject faults.

    The result omits the nemeses that act only on the clients.
    """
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
