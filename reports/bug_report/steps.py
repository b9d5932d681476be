"""The sentences that a maintainer who does not know quorumquake needs to repeat a finding.

They stand outside of the fenced blocks, so they contain no text from a run.
"""

from collections.abc import Sequence
from itertools import pairwise
from typing import Final

from quorumquake.harness.config.image_names import LOCAL_TAG
from quorumquake.harness.config.options import SERVERS, RunSpec
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import needs_setup

HARNESS: Final = (
    "quorumquake found this. It is a Jepsen-style test harness for TiKV, written in Python: it runs clients against a "
    "cluster, injects faults, and checks the answers. To start a cluster, it needs Docker and Go."
)
_IMAGES: Final = ("pd-image", "kv-image")
_OWN_IMAGES: Final = (
    "The reporter chose the images. To use the published ones, add `"
    + " ".join(f"--{name} {SERVERS[name].default}" for name in _IMAGES)
    + " --version TAG`. For a build of yours, name images that have the programs as `/pd-server` and `/tikv-server`."
)
_OWN_CLUSTER: Final = (
    "The cluster was the reporter's own. To start a new one, add `--cluster docker --version TAG`, and remove the "
    "options for access to the reporter's cluster."
)
_RELAY: Final = (
    "In this run, a proxy between the stores loses or holds single Raft messages. It lets later messages on the same "
    "link overtake a held one, which a single TCP connection does not allow."
)


def run_notes(spec: RunSpec) -> list[str]:
    """Return paragraphs on how to replace the servers of a run, and on a relay that disturbed their messages."""
    images = (spec.docker.pd_image, spec.docker.kv_image) if spec.docker else ()
    tag = spec.docker.version if spec.docker else ""
    notes = _server_notes(images, tag, is_own_cluster=not spec.cluster_choice.new_servers)
    return [*notes, *([_RELAY] if needs_setup(spec.nemesis, Setup.RELAY) else [])]


def program_notes(options: Sequence[str], *, is_own_cluster: bool) -> list[str]:
    """Return paragraphs on how to replace the servers of a ``fuzz`` command. ``options`` has the command's words."""
    images = [word for before, word in pairwise(options) if before.removeprefix("--") in _IMAGES]
    return _server_notes(images, dict(pairwise(options)).get("--version", ""), is_own_cluster=is_own_cluster)


def _server_notes(images: Sequence[str], tag: str, *, is_own_cluster: bool) -> list[str]:
    if is_own_cluster:
        return [_OWN_CLUSTER]
    are_published = set(images) <= {SERVERS[name].default for name in _IMAGES} and not tag.startswith(LOCAL_TAG)
    return [] if are_published else [_OWN_IMAGES]
