"""A rolling upgrade: the order of the nodes, and the steps between the faults."""

import asyncio
from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.facilities import Facilities
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import each as each_time
from quorumquake.harness.core.generators import sequence
from quorumquake.harness.core.interfaces import Context, Watcher
from quorumquake.harness.core.op import NEMESIS, UPGRADE, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.feature import Feature, Features, Run, RunState
from quorumquake.harness.feature.services import TimesLoad
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.upgrade.feature import Upgrade
from quorumquake.harness.upgrade.steps import BETWEEN_NS, RollingUpgrade, UpgradeGenerator
from quorumquake.nemesis.schedule import Schedule, draw_schedule
from quorumquake.nemesis.situation import Topology
from tests.harness.features.alone import alone
from tests.nemesis.conftest import KEYS, PDS, SPLIT_KEYS, STORES, IdleCluster, Nemesis
from tests.support.executors import executor_of
from tests.support.properties import examples

TOPOLOGY = Topology(PDS, STORES[:3], keys=8, boundaries=(2, 4, 6))
LIMIT_S = 300


def spec_of(limit_s):
    return make_spec("bank", cluster="docker", version="v1", upgrade_to="v2", nemesis="none", time_limit=limit_s)


def planned(limit_s):
    [feature] = Features(spec_of(limit_s), [Upgrade]).each
    return feature.wrap_schedule(Schedule(()), TOPOLOGY, None)


def done(op: Op, time: int, *, targets=None, verified=True) -> Op:
    """The completion of an operation."""
    evidence = {"verified": verified, "measured": {}}
    return op.replace(time=time, value={**op.value, "targets": targets or [], "evidence": evidence})


class Play:
    """Carries out the operations of an upgrade and of faults, each of which takes some time.

    Attributes:
        spans: each operation with its begin and its end, in ns.
    """

    def __init__(self, faults=(), pd_leader="pd1", *, fails=lambda _node, _time: None, took_s=7, until_s=2 * LIMIT_S):
        self.pd_leader = pd_leader
        self.state = RollingUpgrade(TOPOLOGY, Upgrades())
        plan = planned(LIMIT_S).upgrade
        inner = executor_of(Schedule(tuple(faults), LIMIT_S * SECOND))
        generator = UpgradeGenerator(inner, plan, self.state, lambda: self.pd_leader)
        self.spans: list[tuple[Op, int, int]] = []
        under_way: list[tuple[int, Op]] = []
        time = 0
        while time < until_s * SECOND:
            for end, op in [span for span in under_way if span[0] <= time]:
                under_way.remove((end, op))
                node = op.value.get("node")
                failure = fails(node, end / SECOND) if op.f == UPGRADE else None
                if failure != "not yet" and node == self.pd_leader:
                    self.pd_leader = next(member for member in PDS if member != node)  # it has resigned
                generator.update(
                    done(op, end, targets=[node] if failure != "not yet" else [], verified=failure is None)
                )
            threads = [f"{NEMESIS}-{number}" for number in range(9)]
            free = tuple(threads[len(under_way) :])
            answer = generator.next(Context(time, free, dict.fromkeys(threads, NEMESIS), Streams(1)))
            if answer is None and not under_way:
                break
            if isinstance(answer, Op) and answer.time <= time:
                generator.update(answer)
                end = time + (took_s * SECOND if answer.f == UPGRADE else SECOND // 2)
                under_way.append((end, answer))
                self.spans.append((answer, time, end))
            else:
                time += SECOND // 10

    @property
    def steps(self) -> list[tuple[str, int, int]]:
        return [(op.value["node"], begin, end) for op, begin, end in self.spans if op.f == UPGRADE]


@pytest.mark.parametrize(("leader", "members"), [("pd2", "pd1 pd3 pd2"), (None, " ".join(PDS))])
def test_the_leader_of_pd_is_the_last_member_and_the_stores_follow(leader, members):
    assert [node for node, *_ in Play(pd_leader=leader).steps] == [*members.split(), "kv1", "kv2", "kv3"]


def test_a_leader_that_changes_meanwhile_still_comes_last():
    state = RollingUpgrade(TOPOLOGY, Upgrades())
    assert state.next_node("pd3") == "pd1"
    state.left.remove("pd1")
    assert state.next_node("pd2") == "pd3"
    state.left.remove("pd3")
    assert state.next_node("pd2") == "pd2"


@settings(max_examples=examples(10))
@given(st.integers(0, 2**32))
def test_no_fault_is_in_force_during_a_step(seed):
    kinds = ("partition", "pause", "kill", "clock-skew", "leader-transfer")
    limit_ns = LIMIT_S * SECOND
    faults = draw_schedule(kinds, TOPOLOGY, Streams(seed), interval_ns=5 * SECOND, limit_ns=limit_ns).faults
    play = Play(faults)
    assert len(play.steps) == 6
    in_force: dict[str, int] = {}
    spans = []  # from the begin of a fault to the end of its removal
    for op, begin, end in play.spans:
        verb, _, kind = op.f.partition("-")
        if verb == "start":
            in_force[kind] = begin
        elif op.f != UPGRADE:
            spans.append((in_force.pop(kind, begin), end))
    assert not in_force
    assert len(spans) > 6
    for _, begin, end in play.steps:
        assert all(other_end <= begin or other_begin >= end for other_begin, other_end in spans)
    between = [following[1] - step[2] for step, following in zip(play.steps, play.steps[1:], strict=False)]
    assert min(between) >= BETWEEN_NS


def test_a_step_is_tried_again_until_the_cluster_is_whole():
    play = Play(fails=lambda node, time: "not yet" if node == "kv1" and time < 250 else None)
    assert [node for node, *_ in play.steps if node != "kv1"] == ["pd2", "pd3", "pd1", "kv2", "kv3"]
    assert len([node for node, *_ in play.steps if node == "kv1"]) > 3
    assert not play.state.left


def test_a_node_that_does_not_serve_stops_the_upgrade_but_not_the_faults():
    limit_ns = LIMIT_S * SECOND
    faults = draw_schedule(("pause",), TOPOLOGY, Streams(1), interval_ns=5 * SECOND, limit_ns=limit_ns).faults
    play = Play(faults, fails=lambda node, _time: "broken" if node == "pd3" else None)
    assert [node for node, *_ in play.steps] == ["pd2", "pd3"]
    assert play.state.stopped
    assert any(op.f == "start-pause" and begin > 200 * SECOND for op, begin, _ in play.spans)


@pytest.mark.parametrize(("targets", "goes_on"), [(["kv1"], True), ([], False)])
def test_the_main_phase_waits_for_a_long_step_but_not_for_attempts_that_fail(targets, goes_on):
    work = each_time(lambda ctx: Op(-1, ctx.time, 0, "invoke", "read"))
    nemesis = SimpleNamespace(executor=lambda: executor_of(Schedule((), 100 * SECOND)))
    feature = alone(Upgrade, spec_of(100), cluster=upgradable(Upgrades()), schedule=planned(LIMIT_S), nemesis=nemesis)
    feature.wrap_generator("paced load", work)
    main = feature.wrap_generator("main", sequence())

    def works_at(second: int) -> bool:
        return main.next(Context(second * SECOND, (0,), {0: 0}, Streams(1))) is not None

    assert works_at(0)
    main.update(step := Op(-1, 50 * SECOND, NEMESIS, "info", UPGRADE, {"node": "kv1"}))
    assert works_at(600)
    main.update(done(step, 650 * SECOND, targets=targets))
    assert (works_at(790), works_at(800)) == (goes_on, False)


def test_a_run_that_is_too_short_is_refused():
    with pytest.raises(UsageError, match=r"--time-limit.*140s"):
        planned(100)
    starts = planned(140).upgrade.starts
    assert starts == tuple(20 * step * SECOND for step in range(1, 7))


class Upgrades:
    """Replaces nodes at once."""

    def __init__(self, busy="", why=""):
        self.upgraded: list[str] = []
        self._busy, self._why = busy, why

    async def why_not_now(self) -> str:
        return self._busy

    async def upgrade(self, name: str) -> Evidence:
        self.upgraded.append(name)
        return Evidence(not self._why, {"why": self._why} if self._why else {})

    async def heal(self) -> str:
        return ""


def upgradable(upgrades: Upgrades) -> IdleCluster:
    cluster = IdleCluster()
    cluster.facilities = lambda: Facilities(upgrades=upgrades)
    cluster.faults.pd_leader = lambda: "pd1"
    return cluster


def upgrade(upgrades: Upgrades, node: str) -> Op:
    cluster, schedule = upgradable(upgrades), planned(LIMIT_S)
    feature = alone(Upgrade, spec_of(LIMIT_S), cluster=cluster, schedule=schedule)
    nemesis = Nemesis(cluster, schedule, KEYS, SPLIT_KEYS, others=feature.nemesis_ops())
    return cluster.run(asyncio.wait_for(nemesis.do(UPGRADE, {"id": 1, "node": node, "from": "v1", "to": "v2"}), 9))


def test_the_history_says_which_node_was_replaced():
    completion = upgrade(upgrades := Upgrades(), "pd2")
    assert upgrades.upgraded == ["pd2"] == completion.value["targets"]
    assert completion.value["evidence"]["verified"]
    assert completion.error is None


@pytest.mark.parametrize(("busy", "node", "named"), [("kv2 must serve first", "pd2", "kv2"), ("", "pd1", "pd1")])
def test_a_step_that_cannot_begin_changes_nothing(busy, node, named):
    completion = upgrade(upgrades := Upgrades(busy), node)
    assert upgrades.upgraded == completion.value["targets"] == []
    assert named in completion.error


def test_a_drill_gets_one_step_after_the_other():
    class Timer(Feature, TimesLoad):
        pass

    cluster, features = upgradable(upgrades := Upgrades()), Features(spec_of(1), [Upgrade, Timer])
    schedule = features.each[0].wrap_schedule(Schedule(()), TOPOLOGY, None)
    feature, _ = features.join(Run(features, cluster, None, schedule, None, Watcher(), None, RunState()))

    async def carry_out_all():
        for number, _ in enumerate(cluster.nodes):
            await feature.nemesis_ops()[UPGRADE](feature.next_step(number))

    cluster.run(carry_out_all())
    assert upgrades.upgraded[:3] == ["pd2", "pd3", "pd1"]
    assert sorted(upgrades.upgraded) == sorted(node.name for node in cluster.nodes)


def test_the_history_says_why_a_new_server_does_not_serve():
    completion = upgrade(Upgrades(why="it gives up while it starts"), "pd2")
    assert completion.value["targets"] == ["pd2"]
    assert "it gives up while it starts" in completion.error
