"""The rules that faults give to the relay, and the order of a trigger's steps. The relay has its tests in Go."""

import asyncio
import contextlib
import re

import msgspec
import pytest

from quorumquake.cluster.api import BEGINS_THERE, Evidence
from quorumquake.cluster.api.raft import MESSAGE_NAMES, RegionMembers
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.history.faults import NO_EFFECT
from quorumquake.harness.history.raft_tally import RaftSighting, RaftTally
from quorumquake.harness.history.run_folder import Journal, open_entries
from quorumquake.harness.system.go_program import GO_SOURCES
from quorumquake.nemesis import churn, raft_triggers
from quorumquake.nemesis.effects.base import reconcile
from quorumquake.nemesis.registry import FAULTS, NEMESES
from quorumquake.nemesis.schedule import Schedule, draw_schedule, thinned
from quorumquake.nemesis.situation import NotApplicable, Situation, Topology

TOPOLOGY = Topology(("pd1",), ("kv1", "kv2", "kv3", "kv4"), keys=1)
SEEN = RaftSighting(7, "kv2", "kv3")


class Stage:
    """A region 7 that kv2 leads. A merge makes the relay report ``tally``."""

    def __init__(self, tally=RaftTally(held={"append": 1}, trigger=SEEN), strikes=True):  # noqa: B008
        self.tally = tally
        self.strikes = strikes
        self.steps = []
        self.rules = set()
        self.situation = Situation(self, TOPOLOGY, [b"k"], under=self.under, restart=self.restart)

    def members_of(self, _key):
        return RegionMembers(7, "kv2", ["kv1", "kv3"])

    async def add_raft_rule(self, rule):
        self.rules.add(rule)
        self.steps.append("watch" if rule.after else rule.action)

    async def raft_tally(self, rule):
        needs_no_order = rule.after in ("pre-vote", "heartbeat-response") or "end lose" in self.steps
        return self.tally if "merge" in self.steps or needs_no_order else RaftTally()

    async def remove_raft_rule(self, rule):
        if rule in self.rules:
            self.rules.remove(rule)
            self.steps.append("release" if rule.after else f"end {rule.action}")
        return await self.raft_tally(rule)

    async def split_region(self, _key):
        return Evidence(verified=False, measured={"why": BEGINS_THERE})

    async def merge_region(self, _key):
        self.steps.append("merge")
        await asyncio.Event().wait()  # the held messages keep it from ending

    @contextlib.asynccontextmanager
    async def under(self, effects):
        self.steps += [effect.label for effect in effects]
        yield Evidence(self.strikes)
        self.steps.append("undo")

    async def restart(self, node):
        self.steps.append(f"restart {node}")
        self.rules_at_restart = set(self.rules)
        return Evidence(verified=True)

    async def hand_over(self, _key, store):
        self.steps.append(f"lead {store}")
        return Evidence(verified=True)

    async def look(self):
        pass

    def perform(self, kind, **given):
        return VirtualLoop().run_until_complete(FAULTS[kind].perform(plan_of(kind, **given), self.situation))


def plan_of(kind, **given):
    return {"id": 1, **FAULTS[kind].complete(given, TOPOLOGY)}


@pytest.mark.parametrize(
    ("kind", "store", "effect"), [("raft-kill", "sender", "dead kv2"), ("raft-pause", "receiver", "paused kv3")]
)
def test_the_messages_are_held_until_the_store_is_struck(kind, store, effect):
    stage = Stage()
    targets, evidence = stage.perform(kind, store=store)
    assert stage.steps == ["watch", "merge", effect, "release", "undo"]
    assert targets == effect.split()[1:]
    assert evidence.verified


@pytest.mark.parametrize("stage", [Stage(strikes=False), Stage(RaftTally(trigger=SEEN))])
def test_a_part_of_the_sequence_does_not_count(stage):
    assert not stage.perform("raft-kill")[1].verified


def test_without_the_message_no_store_is_struck_and_no_rule_stays(monkeypatch):
    monkeypatch.setattr(raft_triggers.Triggered, "watch_s", 0)
    stage = Stage()
    with pytest.raises(NotApplicable, match="no store sent a read-index"):
        stage.perform("raft-kill", when="read-index")
    assert stage.steps == ["watch", "release"]


def test_late_messages_reach_a_new_leader_before_the_answers_that_renew_its_lease():
    stage = Stage(RaftTally(held={"heartbeat-response": 1}, trigger=RaftSighting(7, "kv3", "kv2")))
    assert stage.perform("raft-hand-over", when="heartbeat-response", deaf_ms=1)[1].verified
    assert stage.steps == ["watch", "lead kv3", "hold", "release", "end hold"]


def test_the_other_follower_restarts_without_its_leader_and_is_then_asked_to_vote():
    stage = Stage(RaftTally(held={"pre-vote": 1}, trigger=RaftSighting(7, "kv1", "kv2")))
    assert stage.perform("raft-restart", for_ms=0)[1].verified
    assert stage.steps[4:6] == ["restart kv3", "release"]
    cut = {link for rule in stage.rules_at_restart if not rule.messages for link in rule.links}
    assert cut == {("kv2", "kv1"), ("kv1", "kv2"), ("kv2", "kv3"), ("kv3", "kv2")}
    assert not stage.rules


def test_the_election_of_another_fault_restarts_no_store():
    stage = Stage()
    with pytest.raises(NotApplicable, match="another fault"):
        stage.perform("raft-restart")
    assert not stage.rules


def test_a_follower_gets_entries_again_so_that_it_asks_for_its_snapshot():
    stage = Stage()
    assert stage.perform("raft-slow-disk", when="snapshot", lagging=True, store="receiver")[1].verified
    assert stage.steps == ["watch", "lose", "end lose", "slowed kv3", "release", "undo"]


def test_the_disk_stalls_before_the_change_is_ordered():
    stage = Stage()
    stage.perform("raft-power-loss", stall_ms=1)
    assert stage.steps[:4] == ["stalled kv2", "watch", "merge", "dead kv2"]


def test_a_stall_lasts_until_the_power_fails_and_ends_before_the_store_starts(docker_like, tmp_path):
    stage = Stage()
    for name in ("members_of", "add_raft_rule", "raft_tally", "remove_raft_rule", "split_region", "merge_region"):
        setattr(docker_like.faults, name, getattr(stage, name))
    path = tmp_path / "faults.journal"
    seen = []

    def look():
        (entry,) = open_entries(path)
        seen.append((len(entry.undo["effects"]), sorted(docker_like.faults.disks)))

    docker_like.servers["kv2"].on_kill = docker_like.servers["kv2"].on_start = look
    with contextlib.closing(Journal(path)) as journal:
        plan = plan_of("raft-power-loss", stall_ms=100)
        assert not docker_like.run(docker_like.nemesis(journal).do("raft-power-loss", plan)).error
    assert seen == [(2, ["the disk of kv2 is stalled"]), (2, [])]
    assert docker_like.abnormal() == open_entries(path) == []


def drawn(limit_s, **of_cluster):
    topology = msgspec.structs.replace(TOPOLOGY, **of_cluster)
    return draw_schedule(
        NEMESES["raft"].kinds, topology, Streams(1), interval_ns=SECOND, limit_ns=limit_s * SECOND
    ).faults


def test_a_longer_tick_stretches_the_schedule():
    expected = [(fault.kind, 2 * fault.start, 2 * fault.duration) for fault in drawn(90)]
    assert [(fault.kind, fault.start, fault.duration) for fault in drawn(180, tick_ms=400)] == expected


@pytest.mark.parametrize(("tick_ms", "replicas", "is_drawn"), [(200, 3, False), (1000, 3, True), (1000, 5, False)])
def test_a_restart_is_drawn_only_where_it_can_elect_a_leader_inside_a_lease(tick_ms, replicas, is_drawn):
    assert any(fault.kind == "raft-restart" for fault in drawn(90, tick_ms=tick_ms, replicas=replicas)) == is_drawn


def test_beside_all_other_faults_they_begin_late_and_are_fewer():
    whole = drawn(900)
    kept = thinned(Schedule.of(whole, 900 * SECOND), Streams(1)("thinned")).faults
    assert 180 * SECOND <= kept[0].start < 240 * SECOND
    assert len(kept) < 0.6 * len(whole)


def test_no_move_is_awaited_without_a_spare_store():
    assert "snapshot" in {fault.plan.get("when") for fault in drawn(900)}
    assert all(fault.plan.get("lagging") for fault in drawn(900, replicas=4) if fault.plan.get("when") == "snapshot")


def test_roles_become_stores_and_a_rule_without_a_message_does_not_count():
    stage = Stage()
    plan = plan_of("raft-messages", links=["leader > second-follower", "*>follower"])
    (effect,) = FAULTS["raft-messages"].resolve(plan, stage.situation).effects
    assert (effect.rule.region, effect.rule.links) == (7, (("kv2", "kv3"), ("*", "kv1")))
    assert NO_EFFECT in asyncio.run(reconcile(stage, [effect], [])).measured


@pytest.mark.parametrize("fault", NEMESES["raft"].faults, ids=lambda fault: fault.kind)
def test_drawn_plans_are_valid_in_scenarios_and_never_make_a_transfer_late(fault):
    for seed in range(200):
        plan = fault.draw(Streams(seed)("plan"), TOPOLOGY)
        assert fault.complete(plan, TOPOLOGY) == plan
        assert {"timeout-now", "transfer-vote"}.isdisjoint(plan.get("messages", ()))


@pytest.mark.parametrize(
    ("kind", "given", "said"),
    [
        ("raft-messages", {"links": ["kv1"]}, "a sender and a receiver"),
        ("raft-messages", {"links": []}, "a sender and a receiver"),
        ("raft-messages", {"links": ["sender>kv1"]}, "sender"),
        ("raft-messages", {"messages": ["MsgAppend"]}, "MsgAppend"),
        ("raft-messages", {"action": "delay"}, "need each other"),
        ("raft-hand-over", {"when": "split"}, "when must be"),
        ("raft-kill", {"links": ["pd1>kv1"]}, "pd1"),
    ],
)
def test_mistakes_in_a_scenario(kind, given, said):
    with pytest.raises(UsageError, match=said):
        plan_of(kind, **given)


def test_the_relay_has_the_same_names_of_messages():
    source = (GO_SOURCES / "relay" / "messages.go").read_text()
    source += (GO_SOURCES / "transcript" / "lines.go").read_text().partition("type line struct")[0]
    assert set(re.findall(r'"([a-z-]+)"', source)) == set(MESSAGE_NAMES)


@pytest.mark.parametrize("count", [1, 17, 1000])
def test_churn_has_few_borders_and_none_at_a_key(count):
    keys = [b"%04d" % number for number in range(count)]
    borders = {churn.spare_border(keys, number) for number in range(count)}
    assert len(borders) <= churn.MOST_BORDERS
    assert borders.isdisjoint(keys)


def test_a_round_of_churn_ends_although_pd_hangs_and_counts_only_confirmed_changes(monkeypatch):
    monkeypatch.setattr(churn, "GRACE_S", 0)
    evidence = Stage().perform("churn", for_ms=50)[1]
    assert evidence == Evidence(verified=False, measured={"splits": 0, "moves": 0, "merges": 0})
