"""The bank on the simulated cluster: its set-up, and its scans."""

import pytest

from quorumquake.cluster.api.errors import Undetermined
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.config.given_options import resolve_workload_options
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.workloads.bank import Bank


def bank(run_id: str = "t", **options) -> Bank:
    return Bank(resolve_workload_options(Bank.OPTIONS, options), run_id)


async def read_all(workload: Bank, store) -> dict:
    client = workload.client(store)
    done = await client.invoke(Op(0, 0, 0, INVOKE, "read", {"id": 1, "via": "scan"}))
    assert done.type == OK
    return done.value


def in_cluster(main):
    """Run ``main(cluster)`` on a cluster with the bank's regions."""
    cluster = SimCluster(Streams(3))

    async def whole():
        await cluster.start(bank().split_keys())
        return await main(cluster)

    return cluster.run(whole())


def test_setup_writes_the_total_and_can_be_repeated():
    async def main(cluster):
        workload = bank(accounts=7, total=100)
        store = cluster.store("setup")
        await workload.setup(store)
        await workload.setup(store)
        rows = (await read_all(workload, store))["read"]
        assert [row[0] for row in rows] == list(range(7))
        assert sum(row[1] for row in rows) == 100
        assert max(row[1] for row in rows) - min(row[1] for row in rows) == 1
        assert all(row[2:] == [0, 0, -1] for row in rows)

    in_cluster(main)


def test_runs_with_different_ids_are_separate():
    async def main(cluster):
        store = cluster.store("setup")
        for run_id in ("a", "b"):
            await bank(run_id).setup(store)
        assert len((await read_all(bank("a"), store))["read"]) == 8
        assert "corrupt" not in await read_all(bank("b"), store)

    in_cluster(main)


def test_existing_keys_are_an_error():
    async def main(cluster):
        store = cluster.store("setup")
        await bank(total=800).setup(store)
        with pytest.raises(EnvironmentFailure, match="in use already"):
            await bank(total=801).setup(store)

    in_cluster(main)


class LosesAnswers:
    """A store whose first commits succeed but are not known to, or drop half of what was put."""

    def __init__(self, store, losses: list[str]) -> None:
        self._store = store
        self._losses = losses

    def __getattr__(self, name):
        return getattr(self._store, name)

    async def begin(self, mode):
        txn = await self._store.begin(mode)
        loss = self._losses.pop(0) if self._losses else ""
        commit, put, puts = txn.commit, txn.put, []

        async def lossy_put(key, value):
            puts.append(key)
            if loss != "half" or len(puts) % 2:
                await put(key, value)

        async def lossy_commit():
            ts = await commit()
            if loss == "answer":
                raise Undetermined
            return ts

        txn.commit, txn.put = lossy_commit, lossy_put
        return txn


@pytest.mark.parametrize("losses", [["answer"], ["half"], ["half", "answer", "half"]])
def test_setup_verifies_its_commits(losses):
    async def main(cluster):
        store = cluster.store("setup")
        workload = bank()
        await workload.setup(LosesAnswers(store, losses))
        assert sum(row[1] for row in (await read_all(workload, store))["read"]) == 800

    in_cluster(main)


@pytest.mark.long
@pytest.mark.parametrize(
    ("scans", "bug", "valid"),
    [("both", None, True), ("reverse", "reverse-scan-skips", False), ("forward", "reverse-scan-skips", True)],
)
def test_only_reverse_scans_find_a_bug_of_reverse_scans(judged, scans, bug, valid):
    planted = {"bug": bug} if bug else {}
    results, _ = judged(
        workload_options={"scans": scans}, seed=1, nemesis="schedule", time_limit=20, rate=20, **planted
    )
    assert results.valid is valid
