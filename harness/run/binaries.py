"""Replaces the options that name binaries by those that name images, before a command reads its options.

So a run folder, a scenario and a tally name only images, and a later build does not change what they repeat.
"""

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from quorumquake.cluster.tikv_in_docker.images import make_images, name_images
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.command_options import BINARIES
from quorumquake.harness.config.image_names import is_binary
from quorumquake.harness.config.options import SERVERS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.kept_data import IMAGE_OPTIONS
from quorumquake.harness.run.servers import with_topology_read
from quorumquake.reports.terminal.console import say

_BINARY_OPTIONS: Final = frozendict({"pd": "pd-binary", "tikv": "kv-binary"})


def with_images(typed: Mapping[str, Any], *, dry_run: bool = False) -> dict[str, Any]:
    """Make the images of options such as ``--kv-binary``, and of a binary in ``--against``, and return their options.

    A dry run only examines the binaries, and needs no engine.

    Raises:
        UsageError: the options do not fit together, or a file is no program.
        EnvironmentFailure: an image cannot be made.
    """
    options = {"cluster": NEW_IN_DOCKER} | {name: value for name, value in typed.items() if name not in BINARIES}
    if options["cluster"] != NEW_IN_DOCKER:
        raise UsageError(f"a binary needs --cluster {NEW_IN_DOCKER}")
    if options.get("scheduler"):
        raise UsageError("the workers of --scheduler cannot get a binary: give them an image, and use --kv-image")
    make = name_images if dry_run else make_images
    chosen = {name: option.default for name, option in SERVERS.items()} | with_topology_read(options)
    names = {role: chosen[option] for role, option in IMAGE_OPTIONS.items()}
    if "tidb-binary" in typed:
        if not chosen["tidb"]:
            raise UsageError("--tidb-binary needs TiDB servers: add --tidb 1")
        tag = asyncio.run(make({"tidb": chosen["tidb-image"]}, {"tidb": Path(typed["tidb-binary"])}, "", say))
        options |= {"tidb-image": chosen["tidb-image"], "tidb-version": tag}
    if binaries := {role: Path(typed[option]) for role, option in _BINARY_OPTIONS.items() if option in typed}:
        if chosen["tidb"] and not options.get("tidb-version"):  # it keeps the release that ``version`` named
            options["tidb-version"] = (chosen["topology"] and chosen["topology"].tidb_version) or chosen["version"]
        options["version"] = asyncio.run(make(names, binaries, chosen["version"], say))
        options |= {option: names[role] for role, option in IMAGE_OPTIONS.items()}  # a file may name others
    if is_binary(against := options.get("against", "")):
        tag = asyncio.run(make({"tikv": names["tikv"]}, {"tikv": Path(against)}, "", say))
        options["against"] = f"{names['tikv']}:{tag}"
    return options
