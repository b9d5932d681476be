"""Chooses where a cluster in Docker tries the commands of network faults, to learn which of them work."""

from functools import partial
from typing import Final

from quorumquake.cluster.hosts.docker import helper, remote
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.linux.netns import is_privileged
from quorumquake.cluster.linux.network_tools import TryCommands
from quorumquake.harness.system.dry_run import is_dry_run, say_assumed

_ASSUMED: Final = (
    "a dry run starts no container, so this plan assumes all faults of the network; if the engine lacks one, the same "
    "seed gets other faults"
)


def network_trial(engine: Engine | None, *, is_local: bool) -> TryCommands | None:
    """Return the function that tries commands; None if a plan assumes that all work. Only root needs no container."""
    if engine is None:
        return None
    if is_dry_run() and not (is_local and is_privileged()):
        say_assumed(_ASSUMED)
        return None
    return partial(helper.try_commands if is_local else remote.try_commands, engine)
