"""Who led when: what is written beside the history agrees with it, and changes nothing of it."""

import asyncio
import itertools
import time
from pathlib import Path
from types import SimpleNamespace

import msgspec
import pytest

from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.leaders import LEADERS, LeaderChange
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import Plan, make_spec, plan_run
from quorumquake.harness.watch.feature import Watching
from tests.harness.features.alone import alone, during_run
from tests.support.properties import SEEDS


def carried_out(base: Path, plan: Plan) -> RunFolder:
    folder = RunFolder.create(base, "bank", f"seed{plan.spec.seed}")
    assert record_run(plan, folder).failure is None
    return folder


def planned(seed: int, **options) -> Plan:
    return plan_run(make_spec("bank", seed=seed, time_limit=40, rate=2, **options))


def lines(folder: RunFolder) -> list[LeaderChange]:
    return [msgspec.json.decode(line, type=LeaderChange) for line in LEADERS.path(folder).read_bytes().splitlines()]


@pytest.mark.long
def test_watching_does_not_change_the_history(tmp_path, monkeypatch):
    first = carried_out(tmp_path, planned(3, nemesis="all"))
    assert LEADERS.path(first).read_bytes()
    monkeypatch.setattr(Watching, "join", lambda _: False)
    unwatched = carried_out(tmp_path, planned(3, nemesis="all"))
    assert not LEADERS.path(unwatched).exists()
    assert unwatched.history.read_bytes() == first.history.read_bytes()
    assert not first.logs.exists()  # nor is any wall clock inside


def led_at(found: list[LeaderChange], what: str, time: int) -> str | None:
    """Who led by the last look before ``time``."""
    known = [change.node for change in found if change.what == what and change.time <= time]
    return known[-1] if known else None


@pytest.mark.long
@pytest.mark.parametrize("seed", range(3, 3 + 8 * SEEDS, 4))
def test_leaders_agree_with_what_the_nemesis_measured(tmp_path, seed):
    folder = carried_out(tmp_path, planned(seed, nemesis="pd,kill", nemesis_interval="4s"))
    found = lines(folder)
    assert [change.time for change in found] == sorted(change.time for change in found)
    assert {change.what for change in found if change.time == 0} == {"pd", *(f"region {n}" for n in range(1, 5))}
    done = [op for op in History.load(folder.path).nemesis_ops() if "evidence" in op.value]
    transfers = [op for op in done if op.f == "pd-transfer" and op.value["evidence"]["verified"]]
    for op, following in itertools.zip_longest(transfers, transfers[1:]):
        if following is None or following.time > op.time + SECOND:  # else the next look may find another leader
            assert led_at(found, "pd", op.time + SECOND) == op.value["evidence"]["measured"]["after"]
    starts = {op.value["id"]: op for op in done if op.f == "start-kill"}
    pairs = [(starts[op.value["id"]], op) for op in done if op.f == "stop-kill" and op.value["id"] in starts]
    for start, stop in pairs:
        for what in {change.what for change in found}:
            # A look takes place in each second; while a node is dead, none of them finds it leading.
            assert led_at(found, what, stop.time - 1) not in start.value["targets"] or stop.time - start.time < SECOND
    assert transfers or pairs


def test_a_killed_pd_leader_is_replaced(tmp_path):
    """Planted: PD's leader dies between two looks, and the file says who came after it, and when."""
    cluster = SimCluster(Streams(5))

    async def main():
        await cluster.start([])
        before = cluster.faults.pd_leader()
        watching = alone(Watching, cluster=cluster, workload=planned(5).workload, folder=RunFolder(tmp_path))
        async with during_run(watching, cluster.clock):
            begun = cluster.clock.now()
            await cluster.clock.sleep_until(begun + 3 * SECOND + 1)
            await cluster.faults.kill(before)
            await cluster.clock.sleep_until(begun + 30 * SECOND)
        return begun, before, cluster.faults.pd_leader()

    begun, before, after = cluster.run(main())
    content = (tmp_path / "leaders.jsonl").read_bytes()
    seen = [msgspec.json.decode(line, type=LeaderChange) for line in content.splitlines()]
    of_pd = [change for change in seen if change.what == "pd"]
    assert of_pd[0] == LeaderChange(begun, "pd", before)
    assert of_pd[1] == LeaderChange(begun + 4 * SECOND, "pd", None)
    assert of_pd[2].node == after != before


class Moody:
    """Faults whose looks fail every other time."""

    def __init__(self) -> None:
        self.looks = 0

    async def look(self) -> None:
        self.looks += 1
        if self.looks % 2:
            raise ConnectionError("PD refused the connection")

    def leaders(self) -> dict[str, str]:
        return {"pd": f"pd{self.looks}"}


@pytest.mark.parametrize("place", ["leaders.jsonl", "no/such/folder"])
def test_errors_while_watching_do_not_end_the_run(tmp_path, place):
    loop, moody, warnings = VirtualLoop(), Moody(), []

    async def main():
        cluster, folder = SimpleNamespace(faults=moody), RunFolder((tmp_path / place).parent)
        async with during_run(alone(Watching, cluster=cluster, folder=folder, warnings=warnings), loop):
            await asyncio.sleep(4.5)

    loop.run_until_complete(main())
    assert moody.looks == 5
    assert len(warnings) == 1
    if place == "leaders.jsonl":
        assert "PD refused the connection" in warnings[0]
        assert (tmp_path / place).read_bytes().splitlines() == [
            b'{"time":1000000000,"what":"pd","node":"pd2"}',
            b'{"time":3000000000,"what":"pd","node":"pd4"}',
        ]


class Logging(SimCluster):
    """A simulated cluster that passes for a real one: it has logs."""

    deterministic = False

    def __init__(self, streams, *, full=False, deaf=False):
        super().__init__(streams)
        self.full, self.deaf, self.stopped = full, deaf, False

    async def start(self, split_keys):
        await super().start(split_keys)
        if self.deaf:
            raise EnvironmentFailure("it came up and yet did not")

    async def save_logs(self, folder):
        if self.full:
            raise OSError("No space left on device")
        folder.mkdir(exist_ok=True)
        (folder / "kv1.log").write_text("2026-11-23T11:17:20.905402389Z hello\n")

    async def stop(self):
        self.stopped = True
        await super().stop()


@pytest.mark.long
@pytest.mark.parametrize("full", [False, True])
def test_a_real_cluster_leaves_logs_and_the_wall_clock(tmp_path, full):
    plan = planned(4, nemesis="none")
    plan.cluster = Logging(Streams(4), full=full)
    before = time.time_ns()
    folder = carried_out(tmp_path, plan)
    epoch = msgspec.json.decode(folder.origin.read_bytes())["epoch_ns"]
    assert before - plan.cluster.clock.now() <= epoch <= time.time_ns()
    assert (folder.logs / "kv1.log").exists() is not full
    assert plan.cluster.stopped


@pytest.mark.parametrize("full", [False, True])
def test_logs_are_kept_when_the_run_failed(tmp_path, full):
    plan, folder = planned(4), RunFolder.create(tmp_path, "bank", "seed4")
    plan.cluster = cluster = Logging(Streams(4), full=full, deaf=True)
    with pytest.raises(EnvironmentFailure) as failure:
        record_run(plan, folder)
    log = folder.logs / "kv1.log"
    assert ("it came up" in str(failure.value), str(log) in str(failure.value)) == (True, not full)
    assert log.exists() is folder.path.exists() is not full
    assert cluster.stopped
