"""What a Docker engine has for several clusters side by side."""

import math
import os
from contextlib import closing
from typing import NamedTuple

from quorumquake.cluster.hosts.docker import locality, remote
from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.free_memory import FreeMemory
from quorumquake.harness.system.cores import allowed_cores, cpu_quota, siblings_together
from quorumquake.harness.system.dry_run import is_dry_run
from quorumquake.harness.system.tuning import usable_cores


class Capacity(NamedTuple):
    """The cores, the memory and the networks of an engine.

    Attributes:
        cores: those that its containers may use. If it is local, the harness may use them too.
        memory: its free bytes; 0 if that is not known.
        quota: how many cores the cgroups allow. With a remote engine, also those of the harness's machine count.
        is_local: whether its containers are processes of this machine.
        can_pin: whether it can keep a container on some cores.
        subnets: those of its networks.
        disk: the folder of its volumes; empty if it is remote.
    """

    cores: tuple[int, ...]
    memory: int
    quota: float = math.inf
    is_local: bool = True
    can_pin: bool = True
    subnets: tuple[str, ...] = ()
    disk: str = ""


def measure_capacity() -> Capacity:
    """Measure the engine of this machine. Blocks.

    Raises:
        EnvironmentFailure: the engine does not answer, or starts no container.
    """
    with closing(Engine()) as engine:
        is_local = locality.shares_machine(engine)
        memory = FreeMemory(engine, shares_machine=is_local)
        if is_dry_run():  # it assumes that containers get what the harness has, or what the remote machine has
            cores, quota = (siblings_together(os.sched_getaffinity(0)), math.inf) if is_local else ((), usable_cores())
        elif is_local:
            with locality.probe_container(engine) as (_, pid):
                cores = siblings_together(os.sched_getaffinity(pid) & os.sched_getaffinity(0))
                quota = cpu_quota(pid)
        else:
            (status,) = remote.try_commands(engine, [["cat", "/proc/self/status"]])
            cores, quota = tuple(sorted(allowed_cores(status.out))), usable_cores()
        room = (memory.of_harness() if is_local else memory.at_most()) if is_dry_run() else memory.at_least()
        pools = (each["IPAM"].get("Config") or () for each in engine.call_blocking(engine.api.networks))
        subnets = tuple(pool["Subnet"] for each in pools for pool in each if "." in pool.get("Subnet", ""))
        can_pin = bool((cores or is_dry_run()) and engine.info.get("CPUSet"))
        cores = cores or tuple(range(engine.info.get("NCPU") or 1))
        disk = str(locality.root_of(engine) or "")
        return Capacity(cores, room.free if room else 0, min(quota, cpu_quota()), is_local, can_pin, subnets, disk)
