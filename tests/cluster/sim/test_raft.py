"""Raft: elections, replication, linearizable reads, leadership transfer, and the log on disk."""

import pytest

from quorumquake.cluster.sim.raft_log import RaftLog
from quorumquake.cluster.sim.raft_messages import RaftEntry
from quorumquake.harness.core.time import MILLISECOND
from tests.cluster.sim.raft_group import RaftGroup


@pytest.fixture
def group():
    """A group that has just elected n1, with short time-outs (election 1 s, lease 0.9 s, heartbeat 0.2 s)."""
    group = RaftGroup()
    group.run_for(50 * MILLISECOND)
    assert group.leader() is group.members["n1"]
    return group


@pytest.fixture
def ms():
    return MILLISECOND


def outcomes(member, *data):
    """Propose each item; return a list to which the outcomes are added."""
    results = []
    for item in data:
        member.raft.propose(item, results.append)
    return results


def reads(member):
    results = []
    member.raft.read(results.append)
    return results


# Elections.


def test_an_isolated_member_does_not_depose_the_leader(group, ms):
    group.isolate("n3")
    group.run_for(10_000 * ms)
    group.mend("n3")
    group.run_for(1000 * ms)
    assert group.leader() is group.members["n1"]
    assert [m.raft.term for m in group.members.values()] == [1, 1, 1]
    assert group.members["n3"].raft.leader == "n1"


def test_a_member_cut_off_only_from_the_leader_is_not_elected(group, ms):
    for link in (("n1", "n3"), ("n3", "n1")):
        group.network.cut(*link)
    group.run_for(10_000 * ms)
    assert group.leader() is group.members["n1"]
    assert group.members["n2"].raft.term == 1


def test_term_and_vote_survive_a_kill(group, ms):
    group.members["n1"].kill()
    group.run_for(3500 * ms)
    before = {name: (m.raft.log.term, m.raft.log.vote) for name, m in group.members.items() if m.alive}
    assert len({term for term, _ in before.values()}) == 1
    for name, hard_state in before.items():
        group.members[name].kill()
        raft = group.members[name].raft
        assert (raft.log.term, raft.log.vote) == hard_state


# Replication.


def test_an_entry_is_acknowledged_after_a_quorum_has_synced_it(group, ms):
    for name in ("n2", "n3"):
        group.members[name].pause()
    results = outcomes(group.members["n1"], "a")
    group.run_for(500 * ms)
    assert results == []
    group.members["n2"].resume()
    group.run_for(50 * ms)
    assert results == [True]


def test_entries_of_a_deposed_leader_are_replaced(group, ms):
    old = group.members["n1"]
    group.isolate("n1")
    lost = outcomes(old, *(f"lost{i}" for i in range(7)))
    group.run_for(4000 * ms)
    new = group.leader()
    kept = outcomes(new, "kept")
    group.run_for(100 * ms)
    group.mend("n1")
    group.run_for(1000 * ms)
    assert kept == [True]
    assert lost == [False] * 7
    assert old.machine.entries == new.machine.entries
    assert [data for _, _, data in old.machine.entries if data] == ["kept"]


def test_the_log_stays_short(group, ms):
    for _ in range(100):
        outcomes(group.members["n1"], *range(10))
        group.run_for(10 * ms)
    for member in group.members.values():
        log = member.raft.log
        assert log.last_index > 1000
        assert log.last_index - log.base_index < 100


def test_lost_messages_are_sent_again(group, ms):
    group.network.degrade("n1", "n2", 500_000, 0)
    group.network.degrade("n3", "n1", 500_000, 0)
    results = []
    for number in range(50):
        results.append(outcomes(group.members["n1"], number))
        group.run_for(20 * ms)
    group.run_for(1000 * ms)
    assert group.leader() is group.members["n1"]
    assert results == [[True]] * 50


# Reads.


def test_a_lease_serves_reads_without_messages_until_it_ends(group, ms):
    leader = group.members["n1"]
    group.isolate("n1")
    group.run_for(500 * ms)
    assert leader.raft.lease_valid()
    assert reads(leader) == [True]
    group.run_for(450 * ms)
    assert not leader.raft.lease_valid()
    results = reads(leader)
    group.run_for(100 * ms)
    assert results == []
    group.run_for(3000 * ms)
    assert results == [False]


def test_the_lease_expires_during_a_pause(group, ms):
    leader = group.members["n1"]
    leader.pause()
    group.run_for(950 * ms)
    leader.resume()
    assert not leader.raft.lease_valid()


def test_a_new_leader_does_not_serve_before_its_own_entry_is_committed(group, ms):
    leader = group.members["n1"]
    leader.raft.transfer_leader("n2")
    target = group.members["n2"]
    while not target.raft.is_leader:
        group.run_for(ms // 20)
    assert not target.raft.lease_valid()
    results = reads(target)
    assert results == []
    group.run_for(20 * ms)
    assert results == [True]


def test_followers_refuse_reads_and_proposals(group):
    assert reads(group.members["n2"]) == [False]
    assert not group.members["n2"].raft.lease_valid()
    assert outcomes(group.members["n2"], "a") == [False]


# Leadership transfer.


def test_leadership_transfer(group, ms):
    results = outcomes(group.members["n1"], "a")
    group.members["n1"].raft.transfer_leader("n3")
    refused = outcomes(group.members["n1"], "b")
    assert not group.members["n1"].raft.lease_valid()
    group.run_for(50 * ms)
    assert group.leader() is group.members["n3"]
    assert results == [True]
    assert refused == [False]


def test_a_transfer_to_a_dead_member_is_given_up(group, ms):
    leader = group.members["n1"]
    group.members["n3"].kill()
    leader.raft.transfer_leader("n3")
    group.run_for(1100 * ms)
    results = outcomes(leader, "a")
    read = reads(leader)
    group.run_for(50 * ms)
    assert results == [True]
    assert read == [True]
    assert not leader.raft.lease_valid()  # the target may still receive the request when it restarts


# The log on disk.


def entries(first, last, term):
    return [RaftEntry(index, term, f"{term}.{index}") for index in range(first, last + 1)]


def test_a_kill_loses_unsynced_entries():
    log = RaftLog()
    log.write_entries(entries(1, 3, 1))
    position = log.position
    log.write_entries(entries(4, 5, 1))
    assert log.stable == 0
    log.persist(position)
    assert (log.stable, log.last_index) == (3, 5)
    log.lose_unsynced(0)
    assert (log.stable, log.last_index, log.last_term) == (3, 3, 1)


def test_a_kill_restores_entries_whose_replacement_was_not_synced():
    log = RaftLog()
    log.write_entries(entries(1, 4, 1))
    log.persist(log.position)
    log.write_entries(entries(3, 3, 2))
    assert (log.stable, log.last_index, log.term_at(3)) == (2, 3, 2)
    log.lose_unsynced(0)
    assert (log.last_index, log.term_at(3)) == (4, 1)
    log.write_entries(entries(3, 3, 2))
    log.persist(log.position)
    log.lose_unsynced(0)
    assert (log.last_index, log.term_at(3)) == (3, 2)


def test_hard_state_and_entries_are_synced_in_the_order_written():
    log = RaftLog()
    log.write_hard_state(4, "n2")
    log.write_entries(entries(1, 1, 4))
    log.write_hard_state(5, None)
    log.persist(2)
    assert not log.hard_state_synced
    log.lose_unsynced(0)
    assert (log.term, log.vote, log.last_index) == (4, "n2", 1)


def test_compaction_and_snapshot_keep_the_hard_state():
    log = RaftLog()
    log.write_hard_state(2, "n1")
    log.write_entries(entries(1, 6, 2))
    log.persist(log.position)
    log.compact(4)
    assert (log.base_index, log.base_term, log.term_at(4), log.term_at(3)) == (4, 2, 2, None)
    assert [entry.index for entry in log.entries(5, 6)] == [5, 6]
    log.write_hard_state(7, "n3")
    log.reset(20, 6)
    log.lose_unsynced(20)
    assert (log.term, log.vote, log.base_index, log.last_term) == (7, "n3", 20, 6)
    assert not log.fresh
