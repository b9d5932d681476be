"""Replaces the options that name binaries by those that name images, before a command reads its options.

So a run folder, a scenario and a tally name only images, and a later build does not change what they repeat.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Mapping
from contextlib import closing
from pathlib import Path
from typing import Any, Final

from quorumquake.cluster.hosts.docker.binary_image import Files, digest_of, ensure_image_of, files_of
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.images import ensure_images, image_id
from quorumquake.cluster.tikv.layout import PROGRAMS
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.command_options import BINARIES
from quorumquake.harness.config.image_names import LOCAL_TAG, is_binary
from quorumquake.harness.config.options import SERVERS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.servers import with_topology_read
from quorumquake.reports.console import say

_PROGRAMS: Final = {"pd": PROGRAMS["pd"], "kv": PROGRAMS["tikv"]}  # by the first word of their options


def with_images(typed: Mapping[str, Any]) -> dict[str, Any]:
    """Make the images of ``--kv-binary``, ``--pd-binary`` and a binary in ``--against``, and return their options.

    Raises:
        UsageError: the options do not fit together, or a file is no program.
        EnvironmentFailure: an image cannot be made.
    """
    options = {"cluster": NEW_IN_DOCKER} | {name: value for name, value in typed.items() if name not in BINARIES}
    if options["cluster"] != NEW_IN_DOCKER:
        raise UsageError(f"a binary needs --cluster {NEW_IN_DOCKER}")
    if options.get("scheduler"):
        raise UsageError("the workers of --scheduler cannot get a binary: give them an image, and use --kv-image")
    paths = {role: Path(typed[f"{role}-binary"]) for role in _PROGRAMS if f"{role}-binary" in typed}
    tested = {role: files_of(path, _PROGRAMS[role]) for role, path in paths.items()}
    against = options.get("against", "")
    other = files_of(Path(against), _PROGRAMS["kv"]) if is_binary(against) else None
    chosen = {name: option.default for name, option in SERVERS.items()} | with_topology_read(options)

    async def make(engine: Engine) -> None:
        if tested:
            options.update(await _pair_of_images(engine, tested, chosen))
        if other:
            options["against"] = f"{chosen['kv-image']}:{_tag_of(digest_of(other))}"
            await _make(engine, other, "kv", options["against"])

    with closing(Engine()) as engine:
        asyncio.run(make(engine))
    return options


async def _pair_of_images(engine: Engine, built: Mapping[str, Files], chosen: Mapping[str, Any]) -> dict[str, str]:
    """Give PD and TiKV one tag, as a cluster needs. It names no release, so only the servers' own versions count."""
    names = {role: chosen[f"{role}-image"] for role in _PROGRAMS}
    released = {role: f"{name}:{chosen['version']}" for role, name in names.items() if role not in built}
    await ensure_images(engine, list(released.values()), "choose another --version, or give both binaries")
    tag = _tag_of(*map(digest_of, built.values()), *[await image_id(engine, each) for each in released.values()])
    for role, image in released.items():
        say(f"using {image} as {names[role]}:{tag}")
        await engine.call(engine.api.tag, image, names[role], tag)
    for role, files in built.items():
        await _make(engine, files, role, f"{names[role]}:{tag}")
    return {"version": tag} | {f"{role}-image": name for role, name in names.items()}


async def _make(engine: Engine, files: Files, role: str, image: str) -> None:
    say(f"using {files[_PROGRAMS[role]]} as {image}")
    await ensure_image_of(engine, files, _PROGRAMS[role], image)


def _tag_of(*contents: str) -> str:
    return LOCAL_TAG + hashlib.sha256(" ".join(contents).encode()).hexdigest()[:12]
