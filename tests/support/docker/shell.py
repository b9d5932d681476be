"""The command line with the stand-in's images. Each process of pytest is a lane with subnets of its own."""

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable
from ipaddress import IPv4Network
from pathlib import Path
from typing import Any

import pytest

from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.objects import find_clusters
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.history.run_folder import RunFolder
from tests.support.forked import quorumquake
from tests.support.outside_reasons import RETRIES, require_outside_reason
from tests.support.paces import until_enough

ROOT = Path(__file__).parents[3]
LANE = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))
SUBNET, OTHER_SUBNET = (f"198.18.{90 + 2 * LANE + more}.0/24" for more in (0, 1))
# With the shortest tick of Raft, three stores get ready in half the time, and an election takes 2 to 4 s.
QUICK = ("--subnet", SUBNET, "--tick-ms", "200")
LOAD = ("--rate", "40", "--concurrency", "6")
SMALL = (*QUICK, *LOAD)
SMALLEST = ("--pd", "1", *SMALL)  # where PD is not the subject
TWO_NODES = ("--kv", "1", *SMALLEST)
REMOVAL_S = 20  # an interrupted start may create containers after its network is gone, and then removes them
# `cluster clean` removes what a dead process has left in any lane. Tests that call it or leave something take turns.
cleaning = pytest.mark.xdist_group("cluster-clean")

Pace = Callable[[], None]


class Shell:
    """Runs the command line in its own folder, with the images of the stand-in."""

    def __init__(self, folder: Path, images: tuple[str, str, str]) -> None:
        self.folder = folder
        pd, kv, version = images
        self.processes: list[subprocess.Popen[str]] = []
        self.images = ("--pd-image", pd, "--kv-image", kv, "--version", version)
        self._others = {name for name, subnet in subnets().items() if not is_ours(subnet)}

    def start(self, *words: str) -> subprocess.Popen[str]:
        # Tests that run in the background of a shell ignore interrupts, and what they start would inherit that.
        command = ["env", "--default-signal=INT", sys.executable, "-m", "quorumquake", *words]
        environment = {**os.environ, "PYTHONPATH": str(ROOT)}
        process = subprocess.Popen(
            command, cwd=self.folder, env=environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE
        )
        self.processes.append(process)
        return process

    def run(self, *words: str, limit_s: float = 300, prepare: Pace | None = None) -> subprocess.CompletedProcess[str]:
        return quorumquake(*words, cwd=self.folder, timeout=limit_s, prepare=prepare, PYTHONPATH=str(ROOT))

    def run_with_retries(self, *words: str, prepare: Pace = until_enough) -> subprocess.CompletedProcess[str]:
        """Run, and repeat an unknown run for one of the ``outside_reasons``. Any other unknown run fails the test."""
        for _ in range(RETRIES):
            done = self.run(*words, limit_s=600, prepare=prepare)
            if done.returncode != ExitCode.UNKNOWN:
                return done
            require_outside_reason(self.newest(), done.stdout + done.stderr)
        return self.run(*words, limit_s=600, prepare=prepare)

    def newest(self) -> RunFolder:
        return RunFolder.open(self.folder / "runs" / "latest")

    def verified_faults(self) -> dict[str, dict[str, Any]]:
        """What the nemesis has measured so far, by the name of each verified operation. The runs may still go on."""
        texts = [file.read_text() for file in self.folder.glob("runs/*/*seed*/history.jsonl")]
        ops = [json.loads(line) for text in texts for line in text.split("\n")[:-1] if '"evidence"' in line]
        return {op["f"]: found.get("measured", {}) for op in ops if (found := op["value"]["evidence"])["verified"]}

    def in_force(self, cluster: str) -> list[str]:
        (status,) = json.loads(self.run("cluster", "status", cluster, "--format", "json").stdout)
        return status["in force"]

    def results(self) -> dict[str, Any]:
        return json.loads(self.newest().results.read_text())

    def clusters(self) -> list[str]:
        """The clusters of the tests, not those of other lanes or of other users of this machine.

        One without a network may be of any lane, so it counts only if it stays. It does not if it is being removed.
        """
        deadline, found = time.monotonic() + REMOVAL_S, subnets()
        while (unclear := {name for name in found.keys() - self._others if not found[name]}) and (
            time.monotonic() < deadline
        ):
            time.sleep(0.2)
            found = {name: subnet for name, subnet in subnets().items() if subnet or name in unclear}
        return [name for name, subnet in found.items() if name not in self._others and (not subnet or is_ours(subnet))]


def is_ours(subnet: str | None) -> bool:
    """Whether a subnet lies in those of this lane. Jobs and lockstep divide them."""
    return bool(subnet) and any(IPv4Network(subnet).subnet_of(IPv4Network(each)) for each in (SUBNET, OTHER_SUBNET))


def wait_until(condition: Callable[[], object], process: subprocess.Popen[str]) -> None:
    """Wait for a condition. Fail with the output of the process if that ends first."""
    while not condition():
        assert process.poll() is None, process.communicate()
        time.sleep(0.1)


def subnets() -> dict[str, str | None]:
    """The subnet of each cluster; None if its network is missing."""
    engine = Engine()
    try:
        return {found.name: json.loads(found.options or "{}").get("subnet") for found in find_clusters(engine)}
    finally:
        engine.close()
