"""The faults beside the programs of ``fuzz``, in virtual time."""

import asyncio

import pytest

from quorumquake.cluster.api import Capability, Evidence
from quorumquake.harness.campaigns.fuzz.command import run_fuzz
from quorumquake.harness.campaigns.fuzz.faults import FAULT_LOG, ProgramFaults
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.run.plan import make_spec
from quorumquake.reports.fuzz_result import FuzzResult
from tests.nemesis.conftest import KEYS, IdleCluster


@pytest.mark.parametrize(
    ("seconds", "kinds", "code"), [(0.5, 0, ExitCode.UNKNOWN), (2, 1, ExitCode.VALID), (60, 2, ExitCode.VALID)]
)
def test_faults_take_turns_and_end_with_the_programs(tmp_path, seconds, kinds, code):
    cluster = IdleCluster()
    cluster.capabilities = lambda: dict.fromkeys(("kill", "pause"), Capability(available=True))
    result = FuzzResult("docker", 1, "", "fail", [], drawn=1, judged=1, steps={"put": 1})
    faults = ProgramFaults(make_spec("bank", nemesis="kill,pause", seed=1), cluster, KEYS, result)

    async def programs():
        async with faults.in_force(tmp_path):
            await asyncio.sleep(seconds)

    cluster.run(programs())
    result.conclude((), client_ended=False)
    assert (sum(map(bool, result.faults.values())), result.exit_code) == (kinds, code)
    assert (tmp_path / FAULT_LOG).exists() == bool(kinds)
    assert cluster.abnormal() == []


def test_a_fault_that_stays_ends_the_search(tmp_path):
    cluster = IdleCluster()
    cluster.deterministic = False
    cluster.capabilities = lambda: {"pause": Capability(available=True)}
    cluster.faults.resume = lambda _: asyncio.sleep(0, Evidence(verified=False))
    result = FuzzResult("docker", 1, "", "fail", [])
    faults = ProgramFaults(make_spec("bank", nemesis="pause", seed=1), cluster, KEYS, result)

    async def programs():
        async with faults.in_force(tmp_path):
            await asyncio.sleep(2)

    cluster.run(programs())
    assert "could not be undone" in result.failure


@pytest.mark.parametrize(
    ("typed", "hint"),
    [
        ({"nemesis": ("raft",)}, "choose partition"),
        ({"nemesis": ("kill",), "cluster": "pd://127.0.0.1:1"}, "--cluster docker"),
    ],
)
def test_other_faults_and_other_clusters_are_refused(typed, hint):
    with pytest.raises(UsageError, match=hint):
        run_fuzz(None, typed)
