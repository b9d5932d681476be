"""Removes the images that were made of users' binaries, once no command and no container uses them."""

import contextlib
import fcntl
import os
import re
from typing import Final

import docker.errors

from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.harness.config.image_names import LOCAL_TAG, split_image
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.go_program import cache_folder

_TAG: Final = re.compile(rf"{LOCAL_TAG}[0-9a-f]{{12}}")
_LOCKS: Final = "local-images"


def hold_tag(tag: str) -> None:
    """Protect the images with this tag until this process ends. Between two rounds, a search has no container."""
    with contextlib.suppress(OSError):
        folder = cache_folder(_LOCKS)
        folder.mkdir(parents=True, exist_ok=True)
        fcntl.flock(os.open(folder / tag, os.O_RDONLY | os.O_CREAT, 0o644), fcntl.LOCK_SH)


def remove_local_images(engine: Engine) -> list[str]:
    """Remove the unused images of binaries, and return their names. A released image keeps its own tag. Blocks."""
    call = engine.call_blocking
    used = {split_image(container["Image"])[1] for container in call(engine.api.containers, all=True)}
    removed = []
    for name in (name for image in call(engine.api.images) for name in image.get("RepoTags") or ()):
        tag = split_image(name)[1]
        if _TAG.fullmatch(tag) and tag not in used and not _is_held(tag):
            with contextlib.suppress(docker.errors.NotFound, EnvironmentFailure):  # a container has just got it
                call(engine.api.remove_image, name)
                removed.append(name)
    return removed


def _is_held(tag: str) -> bool:
    try:
        with (cache_folder(_LOCKS) / tag).open() as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except OSError as error:
        return isinstance(error, BlockingIOError)
    return False
