"""Compares the throughput of the harness with that of bare loops, side by side.

No machine is quiet for minutes, so slices of all candidates alternate. Each runs in a process of its own: the script of
the benchmark, called with ``--NAME URL FOLDER``. It prints a line when it begins, and its operations per second at its
end: those that succeeded, and all.
"""

import contextlib
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any

import msgspec
import numpy as np

from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.check.stored_run import write_spec
from quorumquake.harness.cli import cluster_commands
from quorumquake.harness.config.database_url import is_database
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import INVOKE_CODE, OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.workloads.parts.base import READER_EVERY

PROCESSES = 12
SLICE_S = 20
WARM_UP_S = 2
GOAL = 0.95
SERVERS = ("pd-server", "tikv-server", "tidb-server", "postgres", "mariadbd", "mysqld")

Candidate = Callable[[str, str], None]  # gets the URL of the cluster and a folder


class Slice(msgspec.Struct):
    """What one process of a candidate achieved and used after its warm-up.

    Attributes:
        ok: successful operations per second.
        all: completed operations per second.
        harness: CPU seconds per second of the process itself.
        clients: CPU seconds per second of the processes that it started.
        servers: CPU seconds per second of PD and TiKV, or of the SQL server.
    """

    ok: float
    all: float
    harness: float
    clients: float
    servers: float


def run_benchmark(script: str, candidates: Mapping[str, Candidate], goal: str, share: float = GOAL) -> int:
    """Run one of the candidates if the command line names it, otherwise compare ``harness`` with the others.

    Returns:
        The exit code: 1 if the harness has less than this ``share`` of the throughput of the candidate ``goal``.
    """
    arguments = sys.argv[1:]
    if arguments and arguments[0].startswith("--"):
        candidates[arguments[0][2:]](*arguments[1:])
        return 0
    seconds = int(arguments[0]) if arguments else 120
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())
        try:
            url = arguments[1] if arguments[1:] else stack.enter_context(standin())
        except EnvironmentFailure as failure:
            print(f"skipped: {failure}; tests/support/standin/images.sh makes the images")
            return 0
        whole = compare(list(candidates), max(1, seconds // SLICE_S), partial(measure, script, url, folder))
    print(f"the goal is {share:.0%} of {goal}")
    return whole["harness"].ok < share * whole[goal].ok


def compare(names: Sequence[str], rounds: int, run: Callable[[str], Slice]) -> dict[str, Slice]:
    """Run slices of all candidates in turn; return the mean of each."""
    slices: dict[str, list[Slice]] = {name: [] for name in names}
    print(f"{'':>8} {'ok/s':>8} {'all/s':>8}   CPU s/s: {'harness':>8} {'clients':>8} {'servers':>8}")
    for number in range(rounds):
        for name in sorted(slices, reverse=bool(number % 2)):
            slices[name].append(run(name))
            show(name, slices[name][-1])
    print("on the whole:")
    whole = {name: mean(measured) for name, measured in slices.items()}
    for name, measured in whole.items():
        show(name, measured)
    for name in names:
        if name != "harness":
            ratios = [ours.ok / theirs.ok for ours, theirs in zip(slices["harness"], slices[name], strict=True)]
            pairs = f"median {statistics.median(ratios):.1%}, {min(ratios):.1%} to {max(ratios):.1%}"
            ratio = whole["harness"].ok / whole[name].ok
            print(f"the harness has {ratio:.1%} of the throughput of {name} (pairs: {pairs})")
    return whole


def show(name: str, s: Slice) -> None:
    print(
        f"{name:>8} {s.ok:8.1f} {s.all:8.1f}            {s.harness:8.3f} {s.clients:8.3f} {s.servers:8.3f}", flush=True
    )


def mean(slices: list[Slice]) -> Slice:
    return Slice(*(statistics.fmean(values) for values in zip(*map(msgspec.structs.astuple, slices), strict=True)))


@contextlib.contextmanager
def standin() -> Iterator[str]:
    """The stand-in in Docker, made for this process."""
    options = {"pd-image": "quorumquake-standin/pd", "kv-image": "quorumquake-standin/tikv", "version": "dev"}
    name = f"throughput-{os.getpid()}"
    cluster_commands.up(name, options, None)
    try:
        cluster = DockerCluster.existing(name)
        yield f"pd://{','.join(cluster.pd_addresses)}"
    finally:
        cluster_commands.down(name)


def measure(script: str, url: str, folder: str, name: str) -> Slice:
    """Run a slice in a process of its own, and watch the CPU from here."""
    with subprocess.Popen(
        [sys.executable, script, f"--{name}", url, folder], stdout=subprocess.PIPE, text=True
    ) as process:
        assert process.stdout is not None
        process.stdout.readline()  # it has begun
        time.sleep(WARM_UP_S)
        before, began = cpu(process.pid), time.monotonic()
        time.sleep(SLICE_S - 0.5)  # before any of them ends
        after, took = cpu(process.pid), time.monotonic() - began
        ok, all_ = map(float, process.stdout.readline().split())
    spent = [(b - a) / took for a, b in zip(before, after, strict=True)]
    return Slice(ok, all_, *spent)


def cpu(root: int) -> tuple[float, float, float]:
    """CPU seconds so far of a process, of those below it, and of the servers."""
    stats: dict[int, tuple[str, int, float]] = {}
    for path in Path("/proc").glob("[0-9]*/stat"):
        with contextlib.suppress(OSError):
            name, _, rest = path.read_text().partition("(")[2].rpartition(")")
            words = rest.split()
            stats[int(path.parent.name)] = (name, int(words[1]), (int(words[11]) + int(words[12])) / os.sysconf(2))
    below = {root}
    while more := {pid for pid, (_, parent, _) in stats.items() if parent in below} - below:
        below |= more
    clients = sum(stats[pid][2] for pid in below - {root})
    return stats[root][2], clients, sum(spent for name, _, spent in stats.values() if name in SERVERS)


class Began(Watcher):
    """Says when the first operation is begun."""

    said = False

    def observe(self, op: Op) -> None:
        del op
        if not self.said:
            self.said = True
            print("begun", flush=True)


def harness(url: str, folder: str, workload: str, workload_options: Mapping[str, Any], **options: Any) -> None:
    """Record a run, as `quorumquake run` does."""
    spec = make_spec(
        workload,
        workload_options,
        cluster=url,
        nemesis="none",
        rate=0,
        concurrency=PROCESSES,
        time_limit=f"{WARM_UP_S + SLICE_S + 0.5}s",
        out=folder,
        **({} if is_database(url) else {"client": "tikv-client", "readback": 0}) | options,
    )
    run_folder = RunFolder.create(Path(folder), workload, "throughput")
    plan = plan_run(spec)
    write_spec(run_folder, plan.spec, plan.cluster)
    recorded = record_run(plan, run_folder, Began())
    if recorded.failure is not None:
        raise recorded.failure
    history = History.load(run_folder.path, plan.workload.encoder())
    inside = (history.time >= WARM_UP_S * SECOND) & (history.time < (WARM_UP_S + SLICE_S) * SECOND)
    ok = np.count_nonzero(inside & (history.type == OK_CODE))
    print(ok / SLICE_S, np.count_nonzero(inside & (history.type != INVOKE_CODE)) / SLICE_S)


def read_share(number: int) -> float:
    """As the generators of workloads divide 30 % of reads among the processes."""
    readers = PROCESSES // READER_EVERY
    if number % READER_EVERY == READER_EVERY - 1:
        return 1.0
    return (PROCESSES * 0.3 - readers) / (PROCESSES - readers)
