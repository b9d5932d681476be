"""Chooses how a cluster in Docker tries its faults of the network and of clocks, to learn which of them work."""

from collections.abc import Callable
from functools import partial
from typing import Final

from quorumquake.cluster.api import ASPECTS, Capability
from quorumquake.cluster.hosts.docker import helper, remote
from quorumquake.cluster.hosts.docker.clock_helper import HelpedTracer, try_on_container
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.linux import netns
from quorumquake.cluster.linux.clock.clocks import why_no_clocks
from quorumquake.cluster.linux.clock.tracer import Tracer
from quorumquake.cluster.linux.loop_disk import why_no_disks
from quorumquake.cluster.linux.netns import is_privileged
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.cluster.linux.network_tools import TryCommands
from quorumquake.cluster.linux.process import CAP_SYS_PTRACE, has_capabilities
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.dry_run import is_dry_run, say_assumed
from quorumquake.harness.system.probes import probed

_ASSUMED: Final = (
    "a dry run starts no container, so this plan assumes that helper containers can inject their faults; if the engine "
    "lacks one, the same seed gets other faults"
)


def network_trial(engine: Engine | None, *, is_local: bool) -> TryCommands | None:
    """Return the function that tries commands; None if a plan assumes that all work. Only root needs no container."""
    if engine is None:
        return None
    if is_dry_run() and not (is_local and is_privileged()):
        say_assumed(_ASSUMED)
        return None
    trial = helper.try_commands if is_local else remote.try_commands
    return lambda commands: probed(tuple(map(tuple, commands)), partial(trial, engine, commands))


def tracer_for(engine: Engine, container_of: Callable[[str], str] = str) -> Tracer:
    """Return the tracer for the servers of a local engine; ``container_of`` returns the container of a node's server.

    Root traces them itself, which is faster: after each restart of a server, a new helper must start.
    """
    if has_capabilities(CAP_SYS_PTRACE):
        return Tracer()
    if engine:
        say_assumed(_ASSUMED)
    return HelpedTracer(engine, container_of, is_assumed=is_dry_run() or not engine)


def local_capabilities() -> list[tuple[str, Capability]]:
    """Which faults this machine supports in a cluster in Docker, for ``quorumquake doctor``."""
    try:
        engine = Engine()
        reason = Capability(available=True)
    except EnvironmentFailure as failure:
        engine = None
        reason = Capability(available=False, reason=str(failure))
    found: dict[str, Capability]
    if engine or is_privileged():
        trial = partial(helper.try_commands, engine) if engine else netns.try_commands
        found = NodeNetworks(list, trial).capabilities()
    else:
        found = dict.fromkeys(("partition", "degrade", *ASPECTS), reason)
    found["kill, stop, pause"] = reason
    found["clock"] = Capability.unless(why_no_clocks() or (_why_untraceable(engine) if engine else reason.reason))
    found["disks"] = Capability(False, why) if (why := why_no_disks()) else reason
    if engine:
        engine.close()
    return sorted(found.items())


def _why_untraceable(engine: Engine) -> str:
    try:
        try_on_container(engine, tracer_for(engine))
    except (EnvironmentFailure, OSError) as error:
        return str(error)
    return ""
