"""Makes images of the servers that the user has built. Servers are named by their roles."""

import hashlib
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path

from quorumquake.cluster.api import OnStep
from quorumquake.cluster.hosts.docker.binary_image import digest_of, ensure_image_of, files_of
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.images import ensure_images, image_id
from quorumquake.cluster.hosts.docker.local_images import hold_tag
from quorumquake.cluster.tikv.setup.layout import PROGRAMS
from quorumquake.harness.config.image_names import LOCAL_TAG


async def name_images(names: Mapping[str, str], binaries: Mapping[str, Path], version: str, on_step: OnStep) -> str:
    """Stand in for ``make_images`` in a dry run: examine the binaries, and return a tag that no image has."""
    tag = f"{LOCAL_TAG}not-made"
    for role, path in binaries.items():
        files_of(path, PROGRAMS[role])
    for role, name in names.items():
        on_step(f"a run would make an image of {binaries.get(role) or f'{name}:{version}'}; this plan calls it {tag}")
    return tag


async def make_images(names: Mapping[str, str], binaries: Mapping[str, Path], version: str, on_step: OnStep) -> str:
    """Build an image for each name, and return their common tag. A role without a binary gets ``version``.

    The tag names no release, so only the versions that the servers report count.

    Raises:
        UsageError: a file is no program.
        EnvironmentFailure: an image cannot be made or pulled.
    """
    built = {role: files_of(path, PROGRAMS[role]) for role, path in binaries.items()}
    released = {role: f"{name}:{version}" for role, name in names.items() if role not in built}
    with closing(Engine()) as engine:
        await ensure_images(engine, list(released.values()), "choose another --version, or give both binaries")
        contents = [*map(digest_of, built.values()), *[await image_id(engine, image) for image in released.values()]]
        tag = LOCAL_TAG + hashlib.sha256(" ".join(contents).encode()).hexdigest()[:12]
        hold_tag(tag)
        for role, name in names.items():
            on_step(f"using {binaries.get(role) or released[role]} as {name}:{tag}")
            if role in built:
                await ensure_image_of(engine, built[role], PROGRAMS[role], f"{name}:{tag}")
            else:
                await engine.call(engine.api.tag, released[role], name, tag)
    return tag
