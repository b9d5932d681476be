"""Measures the watcher's share of a run's CPU, for the harness and the servers together. Its budget is 3 %.

    quorumquake cluster up --name watched
    python benchmarks/bench_watch.py docker:watched

It measures the idle cluster three times: unwatched, watched as in every run, and watched as in a drill. A run of
payments without faults gives the CPU to compare with. The servers must be processes of this machine.
"""

import argparse
import asyncio
import contextlib
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.core.time import Since
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.plan import Plan, make_spec, plan_run
from quorumquake.harness.watch.leaders import record_leaders
from quorumquake.harness.watch.machine import LocalServers
from quorumquake.harness.watch.sampler import Sampler
from quorumquake.harness.watch.watch import ClusterWatch
from quorumquake.reports.servers.series import read_series


def cores_of_run(cluster: str, seconds: float, rate: str, folder: Path) -> float:
    """Return the cores that the servers and all processes of the harness use in a run."""
    options = ["--cluster", cluster, "--nemesis", "none", "--time-limit", str(seconds), "--payments", rate]
    began = time.monotonic()
    subprocess.run([sys.executable, "-m", "quorumquake", "run", "payments", *options], cwd=folder, check=True)
    harness = (os.times().children_user + os.times().children_system) / (time.monotonic() - began)
    servers = read_series(RunFolder.open(folder / "runs" / "latest")).measures["cpu"].values()
    return harness + sum(
        sum(cores * (end - begin) for begin, end, cores in spans) / (spans[-1].end - spans[0].begin)
        for spans in servers
    )


async def cores_of_watching(plan: Plan, seconds: float, folder: RunFolder) -> list[float]:
    """Return the cores that this process and the idle servers use: unwatched, watched, and watched closely."""
    cluster, keys = plan.cluster, plan.workload.keys()
    await cluster.start(plan.workload.split_keys())
    facilities, watch = facilities_of(cluster), ClusterWatch()
    assert facilities.lookout is not None
    assert facilities.pid_of is not None
    servers = LocalServers(facilities.pid_of)

    async def cpu_s() -> float:
        readings = [await servers.read(node.name) for node in cluster.nodes]
        return time.process_time() + sum(reading.cpu_s for reading in readings if reading)

    async def measure() -> float:
        before = await cpu_s()
        await asyncio.sleep(seconds)
        return (await cpu_s() - before) / seconds

    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(cluster.stop)
        watch.open(facilities.lookout(keys), len(keys))
        stack.push_async_callback(watch.lookout.close)
        watch.clock = Since(cluster.clock)
        unwatched = await measure()
        sampler = Sampler(watch, cluster, lambda _: None)
        leaders = record_leaders(cluster.faults, folder, watch.clock, print)
        for loop in (sampler.follow(), sampler.follow_machine(), leaders):
            stack.callback(asyncio.create_task(loop).cancel)
        watched = await measure()
        async with watch.closely():
            return [unwatched, watched, await measure()]


def main() -> None:
    """Print both shares."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cluster", help="a kept cluster, as docker:NAME")
    parser.add_argument("--seconds", type=float, default=30, help="of each of the four measurements")
    parser.add_argument("--payments", default="20", help="each second, in the run; it must be valid")
    given = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        plan = plan_run(make_spec("payments", cluster=given.cluster, nemesis="none"))
        unwatched, *watched = plan.cluster.run(cores_of_watching(plan, given.seconds, RunFolder(Path(folder))))
        run = cores_of_run(given.cluster, given.seconds, given.payments, Path(folder))
    print(f"a run: {run:.3f} cores; the idle cluster: {unwatched:.3f}")
    for name, cores in zip(("every run", "a drill or a wait"), watched, strict=True):
        print(f"the watcher in {name}: {cores - unwatched:.3f} cores, {(cores - unwatched) / run:.1%} of a run")


if __name__ == "__main__":
    main()
