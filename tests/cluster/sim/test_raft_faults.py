"""Raft keeps its safety properties and linearizable reads under random faults. Without its safeguards it does not."""

import msgspec
import pytest

from quorumquake.cluster.sim.bugs.bug import planted
from quorumquake.cluster.sim.bugs.raft import MINORITY_LEADER
from quorumquake.cluster.sim.lease import LeaderLease
from quorumquake.cluster.sim.raft_follower import Election
from quorumquake.harness.core.time import MILLISECOND, SECOND
from tests.cluster.sim.raft_group import CONFIG, RaftGroup
from tests.support import properties


@pytest.mark.long
@pytest.mark.parametrize("first", range(0, 20 * properties.SEEDS, 10))
def test_no_violation_under_all_faults(first):
    acknowledged = lease_reads = elections = 0
    for seed in range(first, first + 10):
        group = RaftGroup(seed).stress(20)
        assert group.violations == [], seed
        acknowledged += group.counts["acknowledged"]
        lease_reads += group.counts["lease reads"]
        elections += group.counts["elections"]
    assert acknowledged > 5000
    assert lease_reads > 5000
    assert elections > 30


@pytest.mark.long
def test_no_violation_when_clock_rates_differ_by_the_maximum():
    elections = 0
    for seed in range(15 * properties.SEEDS):
        group = RaftGroup(seed).stress(20, ("attack", "rate"))
        assert group.violations == [], seed
        elections += group.counts["elections"]
    assert elections > 30


@pytest.mark.long
def test_five_members():
    names = ("n1", "n2", "n3", "n4", "n5")
    for seed in range(2 * properties.SEEDS):
        group = RaftGroup(seed, names).stress(20)
        assert group.violations == [], seed
        assert group.counts["acknowledged"] > 100, seed


def first_seed_with(violation, faults, **group):
    """Return the first of ten seeds whose run has this violation, or None."""
    return next((seed for seed in range(10) if violation in RaftGroup(seed, **group).stress(20, faults).broken()), None)


@pytest.mark.long
def test_a_planted_bug_causes_a_violation():
    with planted([MINORITY_LEADER]):
        assert first_seed_with("acknowledged entry lost", ("isolate",)) is not None


# Each safeguard of the lease is necessary: without it, the same faults cause stale reads.


def test_voters_must_protect_the_leader(monkeypatch):
    monkeypatch.setattr(Election, "_protects_leader", lambda election: election._raft.leadership is not None)
    assert first_seed_with("stale read", ("attack",)) is not None


def test_voters_must_wait_after_a_restart(monkeypatch):
    sound = Election.__init__

    def forgetful(election, raft):
        sound(election, raft)
        election._heard_leader_at = None

    monkeypatch.setattr(Election, "__init__", forgetful)
    assert first_seed_with("stale read", ("attack",)) is not None


def test_a_failed_transfer_must_end_the_lease_for_the_term(monkeypatch):
    """The target is paused, and receives the request long after the leader has given up the transfer."""

    def late_transfer():
        group = RaftGroup()
        group.run_for(SECOND // 2)
        leader, target = group.members["n1"], group.members["n2"]
        target.pause()
        leader.raft.transfer_leader("n2")
        group.run_for(3 * SECOND)
        assert leader.raft.is_leader
        group.isolate("n1")
        target.resume()
        group.run_for(SECOND // 10)
        assert target.raft.is_leader
        return group.broken()

    assert late_transfer() == set()
    monkeypatch.setattr(LeaderLease, "suspend", lambda lease: None)
    assert late_transfer() == {"lease outlives leadership"}


def test_the_lease_must_be_shorter_than_the_election_timeout():
    config = msgspec.structs.replace(CONFIG, lease_ns=1500 * MILLISECOND)
    assert first_seed_with("stale read", ("attack",), config=config) is not None
