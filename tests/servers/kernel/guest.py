"""Injects and undoes faults on Debian's own kernel, and prints one line of JSON for each.

With the argument ``all``, it tries every setting that the fault ``network`` can draw, and not only the largest ones.
"""

import asyncio
import itertools
import json
import socket
import subprocess
import sys
from pathlib import Path

import msgspec

from quorumquake.cluster.api import Cut, Degradation
from quorumquake.cluster.hosts.host import ServerState
from quorumquake.cluster.hosts.node_disk import NodeDisk
from quorumquake.cluster.linux import delay_queue, netns
from quorumquake.cluster.linux.clock.clocks import ProcessClocks
from quorumquake.cluster.linux.delays import Delays
from quorumquake.cluster.linux.netns import try_commands
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.nemesis.disk_faults import IOPS
from quorumquake.nemesis.network_faults import DELAYS_MS, LOSSES_PPM, OTHER_ASPECTS
from tests.cluster.linux.namespaces import NetworkLab, inside

MARK = "fault: "
_DELAYS = [ms * MILLISECOND for ms in DELAYS_MS]
# The values that the planner draws for each way to degrade a network, the largest last.
SETTINGS = {
    "loss": [Degradation(loss_ppm=ppm) for ppm in LOSSES_PPM],
    "delay": [Degradation(delay_ns=ns) for ns in _DELAYS],
    "both": [Degradation(loss_ppm=ppm, delay_ns=ns) for ppm, ns in itertools.product(LOSSES_PPM, _DELAYS)],
    "duplicate": [Degradation(duplicate_ppm=ppm) for ppm in OTHER_ASPECTS["duplicate"][1]],
    "reorder": [
        Degradation(reorder_ppm=ppm, delay_ns=ns) for ppm, ns in itertools.product(OTHER_ASPECTS["reorder"][1], _DELAYS)
    ],
    "rate": [Degradation(kbit=kbit) for kbit in OTHER_ASPECTS["rate"][1]],
}


def report(name, injected, undone, residue=(), **more):
    evidence = msgspec.to_builtins({"injected": injected, "undone": undone, **more})
    print(MARK + json.dumps({"name": name, "residue": list(residue), **evidence}), flush=True)  # noqa: T201


async def try_networks(lab, every_setting):
    networks = NodeNetworks(lambda: lab.nodes, try_commands)
    delays = Delays(networks, lambda: lab.nodes, lambda: inside(lab.gateway, socket.socket))

    async def degrade(name, how):
        injected = await delays.degrade(["n1"], how)
        report(name, injected, await delays.degrade(["n1"], Degradation()), await networks.residue(), how=how)

    for name, settings in SETTINGS.items():
        for how in settings if every_setting else settings[-1:]:
            await degrade(name, how)
    await degrade("narrowest rate", SETTINGS["rate"][0])
    await degrade("rarest reorder", SETTINGS["reorder"][0])

    await delays.degrade(["n1"], Degradation(delay_ns=_DELAYS[0], kbit=256))
    await degrade("delay instead of another fault", SETTINGS["delay"][0])

    await delays.degrade(["n1"], SETTINGS["reorder"][-1])
    cut = Cut.between(["n1"], ["n2"])
    report("partition beside a reorder", await networks.partition(cut), await networks.heal(cut))
    await delays.degrade(["n1"], Degradation())

    link = (Cut.one_way(["n2"], ["n1"]), Degradation(delay_ns=800 * MILLISECOND))
    await delays.degrade_links(*link, on=True, measures=False)
    late = await delays.measure([("n2", "n1")])
    await degrade("loss beside a late link", SETTINGS["loss"][-1])
    report("late link", late, await delays.degrade_links(*link, on=False, measures=False), await delays.residue())
    await delays.close()


async def try_disk(server):
    """Put the server into a control group of its own, as Docker does, and slow its disk down."""
    groups = Path("/sys/fs/cgroup")
    (groups / "cgroup.subtree_control").write_text("+io")
    (groups / "server").mkdir()
    (groups / "server/cgroup.procs").write_text(str(server.pid))

    async def state():
        return ServerState("running", server.pid)

    disk = NodeDisk(Path("/run/disk"), state)
    disk.create(128 << 20, 0)
    for name, iops in (("disk-slow", max(IOPS)), ("slowest disk", min(IOPS))):
        report(name, await disk.slow(iops), await disk.slow(0), await disk.residue())


async def try_clock(server):
    clocks = ProcessClocks()
    report("clock-skew", await clocks.skew(server.pid, 60 * SECOND), await clocks.skew(server.pid, 0))


def main():
    netns.COMMAND_S = delay_queue.COMMAND_S = 120  # under emulation on a busy machine, Python takes seconds to start
    asyncio.run(try_networks(NetworkLab(3), every_setting="all" in sys.argv))
    Path("/proc/sys/kernel/randomize_va_space").write_text("2")  # as usual, so that the clock fault must find the vDSO
    with subprocess.Popen(["sleep", "infinity"]) as server:
        try:
            asyncio.run(try_disk(server))
            asyncio.run(try_clock(server))
        finally:
            server.kill()


if __name__ == "__main__":
    main()
