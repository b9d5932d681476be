"""Makes an image of a program that was built on this machine, with the shared libraries that it loads here."""

import hashlib
import re
import subprocess
import tarfile
import tempfile
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.images import has_image
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.text import listed

Files = Mapping[str, Path]  # by their paths in the image

_ELF: Final = b"\x7fELF"
_LIBRARIES: Final = "/usr/lib"
_FOUND: Final = re.compile(r"^\t(?:(.+?) => )?(.*/.*) \(0x\w+\)$", re.MULTILINE)
_MISSING: Final = re.compile(r"^\t(.+) => not found$", re.MULTILINE)


def files_of(binary: Path, program: str) -> Files:
    """Return the binary under the path ``program``, and its loader and libraries.

    Raises:
        UsageError: the file is no program for Linux.
        EnvironmentFailure: this machine lacks one of its libraries, or ``ldd``.
    """
    with binary.open("rb") as file:
        if file.read(len(_ELF)) != _ELF:
            raise UsageError(f"{binary} is no program for Linux: name the {program.lstrip('/')} that you have built")
    try:
        # It fails for a static program, which needs no library.
        listing = subprocess.run(["ldd", binary.resolve()], capture_output=True, text=True, check=False).stdout  # noqa: S603, S607
    except FileNotFoundError:
        raise EnvironmentFailure(f"without ldd, the libraries of {binary} are not known: build an image") from None
    if missing := _MISSING.findall(listing):
        raise EnvironmentFailure(f"{binary} needs {listed(missing)}: add the folder to LD_LIBRARY_PATH")
    return {program: binary} | {
        str(Path(_LIBRARIES, name or path)): Path(path) for name, path in _FOUND.findall(listing)
    }


def digest_of(files: Files) -> str:
    """Return a hash that changes with the content of any file."""
    digest = hashlib.sha256()
    for name, path in sorted(files.items()):
        with path.open("rb") as file:
            digest.update(name.encode() + hashlib.file_digest(file, "sha256").digest())
    return digest.hexdigest()


async def ensure_image_of(engine: Engine, files: Files, program: str, image: str) -> None:
    """Make the image ``NAME:TAG`` that starts ``program``, unless it exists. Raises EnvironmentFailure."""
    if await has_image(engine, image):
        return
    answer = await engine.call(_import, engine, files, program, image)
    if not await has_image(engine, image):
        raise EnvironmentFailure(f"Docker cannot make an image of {files[program]}: {' '.join(answer.split())}")


def _import(engine: Engine, files: Files, program: str, image: str) -> str:
    repository, _, tag = image.rpartition(":")
    changes = [f'ENTRYPOINT ["{program}"]', f"ENV LD_LIBRARY_PATH={_LIBRARIES}"]
    with tempfile.NamedTemporaryFile() as stored:  # a binary with debug information has gigabytes
        with tarfile.open(stored.name, "w") as archive:
            folder = tarfile.TarInfo("tmp")
            folder.type, folder.mode = tarfile.DIRTYPE, 0o1777
            archive.addfile(folder)
            for name, path in files.items():
                entry = tarfile.TarInfo(name.lstrip("/"))
                entry.size, entry.mode = path.stat().st_size, 0o755  # an artifact of CI has lost its mode
                with path.open("rb") as file:
                    archive.addfile(entry, file)
        return str(engine.api.import_image_from_file(stored.name, repository, tag, changes=changes))
