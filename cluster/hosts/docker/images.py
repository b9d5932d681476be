"""The images of a cluster and of its helper containers: pulled if they are missing, or built here."""

import contextlib
import hashlib
import io
import os
import platform
import struct
import sys
import tarfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import docker.errors
import msgspec

from quorumquake.cluster.hosts.docker.engine import CLUSTER, HELPER_PART, PART, Engine, explanation, remove_container
from quorumquake.harness.core.errors import EnvironmentFailure

ANSWER_S: Final = 30  # for a short program to end

# Each node has a pause container that holds its network. So the node keeps its address when its server is killed, and
# clients notice the death at once instead of after 12 to 35 s. The image contains only a tiny program that sleeps
# forever. It is built here, because the machine may not reach any registry.
PAUSE_REPOSITORY: Final = "quorumquake/pause"
PAUSE_TAG: Final = "1"
PAUSE_IMAGE: Final = f"{PAUSE_REPOSITORY}:{PAUSE_TAG}"
PAUSE_PROGRAM: Final = "/pause"

# For each architecture the number of the machine (ELF's e_machine) and the code: an endless loop around pause(). As
# process 1 the program has no default signal handlers, so only SIGKILL ends it.
_CODE: Final = frozendict({
    # again: mov eax, 34; syscall; jmp again
    "x86_64": (62, bytes.fromhex("b8220000000f05ebf7")),
    # again: mov x0, 0; mov x1, 0; mov x2, 0; mov x3, 0; mov x8, 73 (ppoll); svc 0; b again
    "aarch64": (183, bytes.fromhex("000080d2010080d2020080d2030080d2280980d2010000d4faffff17")),
})
_ALIASES: Final = frozendict({"amd64": "x86_64", "arm64": "aarch64"})
_LOAD_ADDRESS: Final = 0x400000
_HEADERS: Final = 64 + 56

# The image for helper containers that cannot borrow the programs of this machine.
VARIABLE: Final = "QUORUMQUAKE_HELPER_IMAGE"
DOCKERFILE: Final = Path(__file__).with_name("helper.Dockerfile")
_BUILD_S: Final = 600  # without any output


async def ensure_images(engine: Engine, images: Sequence[str], advice: str) -> None:
    """Pull these images, each ``NAME:TAG``, and build the pause image, unless they are there.

    Raises:
        EnvironmentFailure: an image is missing and cannot be pulled. The message ends with ``advice``.
    """
    for image in images:
        if not await has_image(engine, image) and (reason := await engine.call(_pull, engine, image)):
            raise _not_pulled(image, reason, advice)
    await engine.call(ensure_pause_image, engine)


def _not_pulled(image: str, reason: str, advice: str) -> EnvironmentFailure:
    return EnvironmentFailure(
        f"the image {image} is missing and cannot be pulled ({reason}): add it with `docker load`, or {advice}"
    )


async def has_image(engine: Engine, image: str) -> bool:
    """Return whether the engine has this image without a pull."""
    return await engine.call(_exists, engine, image)


def architecture_of(engine: Engine, image: str) -> str | None:
    """Return the processor that an image is for, such as ``amd64``; None if the engine lacks the image. Blocks."""
    try:
        return str(engine.call_blocking(engine.api.inspect_image, image).get("Architecture", ""))
    except docker.errors.NotFound:
        return None


def _pull(engine: Engine, image: str) -> str:
    """Pull an image; return why that failed, or nothing. Blocks."""
    try:
        return " ".join(_complaint(str(engine.api.pull(image))).split())
    except docker.errors.APIError as error:
        return explanation(error)


def _complaint(answer: str) -> str:
    """The error in the progress of a pull, which the engine reports there once it has begun its answer; else empty."""
    for line in answer.splitlines():
        with contextlib.suppress(msgspec.MsgspecError):
            step = msgspec.json.decode(line, type=dict[str, Any])
            if complaint := (step.get("errorDetail") or {}).get("message") or step.get("error"):
                return str(complaint)
    return ""


async def image_id(engine: Engine, image: str) -> str:
    """The id of an image, because a tag may mean another image later."""
    return str((await engine.call(engine.api.inspect_image, image))["Id"])


async def run_once(engine: Engine, cluster: str, image: str, command: Sequence[str], files_of: str = "") -> str:
    """Run a short program of an image without a network; return its output. The cluster's network must exist.

    ``files_of`` names a container whose volumes the program sees.

    Raises:
        EnvironmentFailure: the engine refuses, or the program does not start.
    """
    return await engine.call(_run_once, engine, cluster, image, command, files_of)


def _run_once(engine: Engine, cluster: str, image: str, command: Sequence[str], files_of: str) -> str:
    api = engine.api
    program, *flags = command
    labels = {CLUSTER: cluster, PART: HELPER_PART}
    container = api.create_container(
        image,
        entrypoint=[program],
        command=flags,
        labels=labels,
        network_disabled=True,
        host_config=api.create_host_config(volumes_from=[files_of] if files_of else None),
    )["Id"]
    try:
        api.start(container)
        api.wait(container, timeout=ANSWER_S)
        return api.logs(container).decode(errors="replace")
    except docker.errors.APIError as error:  # the program is missing, for instance
        raise EnvironmentFailure(f"{program} of the image {image} does not start: {explanation(error)}") from None
    finally:
        remove_container(engine, container)


def ensure_pause_image(engine: Engine) -> None:
    """Build the pause image if it is missing. Blocks.

    Raises:
        EnvironmentFailure: it cannot be built.
    """
    if _exists(engine, PAUSE_IMAGE):
        return
    machine = str(engine.call_blocking(engine.api.version).get("Arch", ""))
    answer = engine.call_blocking(
        engine.api.import_image_from_data,
        pause_archive(machine),
        repository=PAUSE_REPOSITORY,
        tag=PAUSE_TAG,
        changes=[f'ENTRYPOINT ["{PAUSE_PROGRAM}"]'],
    )
    if not _exists(engine, PAUSE_IMAGE):
        raise EnvironmentFailure(f"the pause image cannot be built: {answer}")


def pause_archive(machine: str = "") -> bytes:
    """The content of the pause image, for ``docker import``; by default for the architecture of this machine.

    Raises:
        EnvironmentFailure: there is no pause program for this architecture.
    """
    return tar_archive(PAUSE_PROGRAM, _pause_program(machine or platform.machine()), 0o755)


def tar_archive(path: str, content: bytes, mode: int = 0o644) -> bytes:
    """A tar archive with one file, as the engine takes files and images; ``path`` is absolute."""
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        entry = tarfile.TarInfo(path.lstrip("/"))
        entry.size = len(content)
        entry.mode = mode
        archive.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def _pause_program(machine: str) -> bytes:
    """Return a minimal ELF executable that sleeps forever, for the CPU architecture ``machine``."""
    name = _ALIASES.get(machine.lower(), machine.lower())
    if name not in _CODE:
        raise EnvironmentFailure(f"a cluster in Docker needs an x86-64 or arm64 machine, not {machine!r}")
    number, code = _CODE[name]
    size = _HEADERS + len(code)
    ident = b"\x7fELF" + bytes([2, 1, 1]) + bytes(9)  # 64 bits, little endian
    start = _LOAD_ADDRESS + _HEADERS
    header = ident + struct.pack("<HHIQQQIHHHHHH", 2, number, 1, start, 64, 0, 0, 64, 56, 1, 0, 0, 0)
    # One segment: loaded, readable, executable.
    segment = struct.pack("<IIQQQQQQ", 1, 5, 0, _LOAD_ADDRESS, _LOAD_ADDRESS, size, size, 0x10000)
    return header + segment + code


def helper_image() -> str:
    """Return the name of the image for helper containers, which an engine may lack."""
    return os.environ.get(VARIABLE) or f"quorumquake/helper:{hashlib.sha256(DOCKERFILE.read_bytes()).hexdigest()[:12]}"


def ensure_helper_image(engine: Engine) -> str:
    """Return the name of an image with bash, coreutils, curl, iproute2, iptables and python3. Blocks.

    That is the image that ``QUORUMQUAKE_HELPER_IMAGE`` names, which is pulled if it is missing. Without the variable,
    the engine builds ``helper.Dockerfile`` once.

    Raises:
        EnvironmentFailure: it cannot be pulled or built.
    """
    own = os.environ.get(VARIABLE)
    image = helper_image()
    if _exists(engine, image):
        return image
    sys.stderr.write(f"{'pulling' if own else 'building'} the image {image}, only this once ...\n")
    reason = engine.call_blocking(_pull if own else _build_helper_image, engine, image)
    if _exists(engine, image):
        return image
    if own:
        raise _not_pulled(own, reason, f"correct {VARIABLE}")
    raise EnvironmentFailure(
        f"the engine cannot build the image for helper containers ({reason}): "
        f"build {DOCKERFILE} elsewhere, and set {VARIABLE} to that image"
    )


def _exists(engine: Engine, image: str) -> bool:
    return architecture_of(engine, image) is not None


def _build_helper_image(engine: Engine, image: str) -> str:
    """Build ``DOCKERFILE`` under this name; return why that failed, or nothing. Blocks."""
    recipe = io.BytesIO(DOCKERFILE.read_bytes())
    try:
        steps = engine.api.build(fileobj=recipe, tag=image, rm=True, forcerm=True, decode=True, timeout=_BUILD_S)
        complaints = [step["errorDetail"].get("message", "") for step in steps if "errorDetail" in step]
    except docker.errors.APIError as error:
        return explanation(error)
    return " ".join(" ".join(complaints).split())
