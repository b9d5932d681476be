"""Reads a program in an image, and derives an image in which the program cannot load its debug information.

All functions block, and use only the engine's API. The program passes through a temporary file, never through memory.
"""

import contextlib
import fcntl
import hashlib
import io
import secrets
import tarfile
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import IO, Any, Final, NamedTuple

import docker.errors

from quorumquake.cluster.hosts.docker.engine import CLUSTER, OWNER, PART, Engine, explanation, remove_container
from quorumquake.cluster.hosts.docker.images import ANSWER_S
from quorumquake.cluster.hosts.docker.ownership import own_identity, owner_runs
from quorumquake.cluster.linux.debug_sections import ElfProgram, UnreadableProgram
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.go_program import cache_folder

REPOSITORY: Final = "quorumquake/no-debug-info"
DERIVED_FROM: Final = "quorumquake.derived-from"  # the label of a derived image: the id of the original

_COPY_PART: Final = "copy"  # a container that only gives access to the files of its image, or of a short program
_COPY_S: Final = 600  # for the engine to store a program of hundreds of MB
_ABANDONED_S: Final = 3600
_CACHE: Final = "debug-sizes"


class _Copy(NamedTuple):
    container: str
    folder: str  # of the program in the container
    archive: IO[bytes]
    start: int  # of the program in the archive
    program: ElfProgram


def inflated_size(engine: Engine, image: str, program: str) -> int:
    """Return the bytes of debug information that a program inflates. The user's cache keeps the result by image id.

    Raises:
        EnvironmentFailure: the program cannot be read.
    """
    with _failing_as(f"{program} of {image} cannot be read"), _taking_turns():
        original = engine.call_blocking(engine.api.inspect_image, image)["Id"]
        remembered = cache_folder(_CACHE) / hashlib.sha256(f"{original} {program}".encode()).hexdigest()[:32]
        with contextlib.suppress(OSError, ValueError):
            digits, end, _ = remembered.read_text().partition("\n")
            if end and digits.isdecimal():  # otherwise another process is just writing it
                return int(digits)
        with _copy_of(original, program) as copy:
            size = copy.program.inflated_size
        with contextlib.suppress(OSError):
            remembered.write_text(f"{size}\n")
        return size


def ensure_derived_image(engine: Engine, image: str, program: str) -> str:
    """Return the name of an image like ``image`` whose program has no debug sections; derive it if it is missing.

    If two users do so at once, both get an equal image. One of these loses its name, and keeps its label.

    Raises:
        EnvironmentFailure: it cannot be derived.
    """
    with _failing_as(f"no image without debug information can be derived from {image}"), _taking_turns():
        original = engine.call_blocking(engine.api.inspect_image, image)["Id"]
        tag = original.rpartition(":")[2][:12]
        name = f"{REPOSITORY}:{tag}"
        if not engine.call_blocking(engine.api.images, name, filters={"label": f"{DERIVED_FROM}={original}"}):
            _derive(original, program, tag)
        return name


def _derive(original: str, program: str, tag: str) -> None:
    with _patient_engine() as engine, _copy_of(original, program) as copy:
        copy.program.hide_debug_sections(copy.archive, copy.start)
        copy.archive.seek(0)
        engine.call_blocking(engine.api.put_archive, copy.container, copy.folder, copy.archive)
        labels = {DERIVED_FROM: original, PART: "", OWNER: ""}  # the image would inherit those of the container
        engine.call_blocking(engine.api.commit, copy.container, REPOSITORY, tag, conf={"Labels": labels})


@contextlib.contextmanager
def opened_program(image: str, program: str) -> Iterator[ElfProgram]:
    """Yield a copy of a program of an image. Raises EnvironmentFailure, also for a damaged section."""
    with _failing_as(f"{program} of {image} cannot be read"), _copy_of(image, program) as copy:
        yield copy.program


def files_written_by(image: str, command: Sequence[str], variables: Mapping[str, str], folder: str) -> dict[str, bytes]:
    """Run a short program of an image without a network, and return the files in the volume ``folder`` by name.

    Raises:
        EnvironmentFailure: it does not start, or does not end.
    """
    with _failing_as(f"{command[0]} of {image} does not run"), _patient_engine() as engine:
        options = {"environment": dict(variables), "volumes": [folder], "network_disabled": True}
        with _container_of(engine, image, command, **options) as name:
            engine.call_blocking(engine.api.start, name)
            engine.call_blocking(engine.api.wait, name, timeout=ANSWER_S)
            engine.call_blocking(_download, engine, name, folder, archive := io.BytesIO())
        archive.seek(0)
        with tarfile.open(fileobj=archive, mode="r:") as files:
            return {PurePosixPath(each.name).name: file.read() for each in files if (file := files.extractfile(each))}


def has_derived_image(engine: Engine, cluster: str) -> bool:
    """Return whether a container of this cluster has a derived image. Raises EnvironmentFailure."""
    filters = {"label": [f"{CLUSTER}={cluster}", DERIVED_FROM]}
    return bool(engine.call_blocking(engine.api.containers, all=True, filters=filters))


def remove_unused_images(engine: Engine) -> list[str]:
    """Remove the derived images that no container uses, and what a killed derivation has left; return the names."""
    api = engine.api
    call = engine.call_blocking
    removed = []
    for container in call(api.containers, all=True, filters={"label": f"{PART}={_COPY_PART}"}):
        is_old = container["Created"] < time.time() - _ABANDONED_S  # the owner may be on another machine
        if is_old or not owner_runs(engine, "", container["Labels"].get(OWNER, "")):
            call(remove_container, engine, container["Id"])
            removed.append(container["Names"][0].lstrip("/"))
    for image in call(api.images, filters={"label": DERIVED_FROM}):
        names = [name for name in image.get("RepoTags") or () if name != "<none>:<none>"]
        if all(f"{REPOSITORY}:" in name for name in names):  # a user's image inherits the label from its base
            with contextlib.suppress(docker.errors.NotFound, EnvironmentFailure):  # refused if a container uses it
                call(api.remove_image, image["Id"], noprune=True)
                removed += names or [image["Id"]]
    return removed


@contextlib.contextmanager
def _copy_of(image: str, program: str) -> Iterator[_Copy]:
    """Create a container of an image, and download its program into a temporary tar archive."""
    with _patient_engine() as engine, _temporary_file() as archive, _container_of(engine, image, [program]) as name:
        path = engine.call_blocking(_download, engine, name, program, archive)
        archive.seek(0)
        with tarfile.open(fileobj=archive, mode="r:") as files:
            entry = files.next()
            if entry is None or not entry.isfile() or (content := files.extractfile(entry)) is None:
                raise UnreadableProgram("it is no file")
            yield _Copy(name, str(PurePosixPath(path).parent), archive, entry.offset_data, ElfProgram(content))


@contextlib.contextmanager
def _container_of(engine: Engine, image: str, command: Sequence[str], **options: Any) -> Iterator[str]:
    """Create a container for the duration of the block, and yield its name."""
    name = f"qq.copy-{secrets.token_hex(4)}"
    options |= {"name": name, "entrypoint": list(command), "labels": {PART: _COPY_PART, OWNER: own_identity()}}
    try:
        engine.call_blocking(engine.api.create_container, image, **options)
        yield name
    finally:
        engine.call_blocking(remove_container, engine, name)


def _download(engine: Engine, container: str, path: str, archive: IO[bytes]) -> str:
    """Write a tar archive with a container's file, or with the target of that link; return the path of the file."""
    chunks, about = engine.api.get_archive(container, path)
    with contextlib.closing(chunks):
        archive.writelines(chunks)
    if (target := (about or {}).get("linkTarget")) and target != path:  # the engine has followed all links
        archive.seek(0)
        archive.truncate()
        return _download(engine, container, target, archive)
    return path


def _temporary_file() -> IO[bytes]:
    """Open a file without a name, if possible in the user's cache, because /tmp is often in memory."""
    with contextlib.suppress(OSError):
        folder = cache_folder(_CACHE)
        folder.mkdir(parents=True, exist_ok=True)
        return tempfile.TemporaryFile(dir=folder)
    return tempfile.TemporaryFile()


@contextlib.contextmanager
def _taking_turns() -> Iterator[None]:
    """Wait for this user's other processes, so that jobs side by side copy a program only once."""
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):
            folder = cache_folder(_CACHE)
            folder.mkdir(parents=True, exist_ok=True)
            fcntl.flock(stack.enter_context(folder.with_suffix(".lock").open("w")), fcntl.LOCK_EX)
        yield


def _patient_engine() -> contextlib.closing[Engine]:
    engine = Engine()
    engine.api.timeout = _COPY_S
    return contextlib.closing(engine)


@contextlib.contextmanager
def _failing_as(what: str) -> Iterator[None]:
    try:
        yield
    except docker.errors.NotFound as error:
        raise EnvironmentFailure(f"{what} ({explanation(error)})") from None
    except (EnvironmentFailure, UnreadableProgram, tarfile.TarError, OSError) as error:
        raise EnvironmentFailure(f"{what} ({error})") from None
