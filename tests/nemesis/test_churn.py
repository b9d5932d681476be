"""Rounds of churn against a PD that refuses some orders, in virtual time."""

from quorumquake.cluster.api import BEGINS_THERE, Evidence
from quorumquake.cluster.api.raft import RegionMembers
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.nemesis import churn
from quorumquake.nemesis.situation import Situation, Topology

KEYS = [b"%02d" % number for number in range(48)]


class Regions:
    def __init__(self, *refused):
        self.refused = refused
        self.borders = set()
        self.orders = 0

    def members_of(self, key):
        return RegionMembers(sum(border <= key for border in self.borders), "kv1", [])

    def order(self, change):
        self.orders += 1
        if change in self.refused:
            raise OSError("the region is busy")
        return Evidence(verified=True)

    async def split_region(self, key):
        if key in self.borders:
            return Evidence(verified=False, measured={"why": BEGINS_THERE})
        evidence = self.order("split")
        self.borders.add(key)
        return evidence

    async def merge_region(self, key):
        evidence = self.order("merge")
        self.borders.remove(key)
        return evidence

    async def transfer_region(self, _key):
        return self.order("move")

    def churn(self, number):
        situation = Situation(self, Topology(("pd1",), ("kv1",), keys=len(KEYS)), KEYS)
        plan = {"id": number, "for_ms": churn.ROUND_MS}
        return VirtualLoop().run_until_complete(churn.Churn().perform(plan, situation))[1].measured


def test_refused_merges_leave_one_border_for_each_lane_and_replicas_still_move():
    regions = Regions("merge")
    rounds = [regions.churn(number) for number in range(4)]
    assert len(regions.borders) == churn.LANES
    assert all(each["moves"] for each in rounds)
    regions.refused = ("split",)
    assert regions.churn(4)["merges"] == churn.LANES


def test_a_pd_that_refuses_all_gets_about_one_order_a_second_from_a_lane():
    regions = Regions("split", "merge", "move")
    regions.churn(1)
    assert 4 <= regions.orders / churn.LANES <= 8
