"""Records that break one rule each, and near ones that do not.

A case gets a region and a ``twist``. Without a twist it breaks its rule; each of its twists makes the record sound.
"""

from quorumquake.harness.history.store_message import ADD_LEARNER, ADD_VOTER, HELD, LOST, REMOVE, Lock, Write
from tests.support.wire import A, B, M, Raft, Wire, Z

BREAKING = {}  # the rule of each case
NEAR = []  # each case with each of its twists


def breaks(rule, *twists):
    def register(case):
        BREAKING[case] = rule
        NEAR.extend((case, twist) for twist in twists)
        return case

    return register


def record_of(case, twist=""):
    wire = Wire()
    case(Raft(wire), twist)
    return wire


@breaks("one-leader", "late message of the old term")
def second_leader(raft, twist):
    raft.elect(2)
    raft.send("heartbeat", 1, 3, term=raft.term - bool(twist))


@breaks("one-vote", "pre-vote", "refused", "without data")
def second_vote(raft, twist):
    kind = "pre-vote-response" if twist == "pre-vote" else "vote-response"
    raft.send(kind, 2, 3, reject=twist == "refused", version=int(twist != "without data"))


@breaks("one-vote", "next term")
def candidate_votes_for_another(raft, twist):
    raft.send("vote-response", 1, 3, term=raft.term + bool(twist))


@breaks("logs-match", "sent again")
def other_content(raft, twist):
    raft.propose("write")
    raft.index -= 1
    raft.propose("write" if twist else "other")


@breaks("logs-match", "sent again")
def other_predecessor(raft, twist):
    raft.propose()
    raft.index, raft.last_term = raft.index - 1, raft.last_term - (not twist)
    raft.propose()


@breaks("leader-complete", "not committed")
def leader_with_a_short_log(raft, twist):
    raft.propose()
    if not twist:
        raft.acknowledge(2)
        raft.beat(2)
    raft.index = raft.committed = raft.index - 1
    raft.elect(3)


@breaks("ack-survives", "overtaken", "gap", "only the next entry")
def rejection_after_a_power_loss(raft, twist):
    raft.propose()
    if twist == "overtaken":
        raft.send("append", 1, 2, index=7, log_term=raft.term)
    if twist == "gap":
        raft.wire.gap()
    raft.acknowledge()
    if twist == "only the next entry":
        raft.propose()
    raft.propose()
    raft.send("append-response", 2, 1, reject=True, index=raft.index - 1, hint=raft.index - 2)


@breaks("ack-survives", "not committed", "overtaken pre-vote")
def campaign_after_a_power_loss(raft, twist):
    raft.propose()
    raft.acknowledge(2)
    if twist != "not committed":
        raft.beat(2)
    raft.send("pre-vote" if twist == "overtaken pre-vote" else "vote", 2, 3, term=raft.term + 1, index=raft.index - 1)


@breaks("read-index", "asked earlier too", "gap")
def read_index_below_a_commit(raft, twist):
    if twist == "asked earlier too":
        raft.send("read-index", 3, 1, read_id=b"r")
    if twist == "gap":
        raft.wire.gap()
    raft.apply()
    raft.read_index(raft.index - 1)


@breaks("read-index", "answered later", "failed")
def read_index_below_what_a_client_knew(raft, twist):
    request = raft.wire.ask("Commit", 10)
    raft.propose(writes=(Write(A, 11, "P", 10),))
    raft.acknowledge()
    raft.wire.answer(request, error="NoAnswer" if twist == "failed" else "")
    raft.read_index(raft.index - 1)
    if twist == "answered later":
        raft.wire.answer(request)
    raft.beat()


@breaks("read-index-term", "own entry")
def read_index_of_a_new_leader(raft, twist):
    raft.campaign(2)
    raft.propose("other")
    raft.acknowledge()
    raft.read_index(raft.index - (not twist))


@breaks("epochs-grow", "new leader lags")
def entry_with_an_older_version(raft, twist):
    raft.split(2, M)
    raft.apply()
    if twist:
        raft.elect(2)
    raft.apply(version=1)


@breaks("epochs-grow", "made before the split")
def snapshot_with_an_older_version(raft, twist):
    raft.split(2, M)
    raft.apply()
    raft.version, raft.index = 1, 6 if twist else raft.index
    raft.snapshot()


@breaks("leader-elected", "held", "gap", "unknown members")
def leader_whose_vote_was_lost(raft, twist):
    child = raft.split(2, M)
    child.conf_ver += twist == "unknown members"
    child.campaign(2, voters=())
    child.send("vote-response", 3, 2, HELD if twist == "held" else LOST)
    if twist == "gap":
        raft.wire.gap()
    child.beat()


@breaks("leader-elected", "both halves", "joint configuration left")
def leader_of_half_a_joint_configuration(raft, twist):
    changes = [(((ADD_LEARNER, 4),), 1), (((ADD_VOTER, 4), (ADD_LEARNER, 3)), 2), ((), 2), (((REMOVE, 3),), 1)]
    for each, steps in changes if twist == "joint configuration left" else changes[:2]:
        raft.apply("change-members", changes=each)
        raft.conf_ver += steps
    raft.elect(2, voters=(3, 4) if twist == "both halves" else (4,))


@breaks("merge-catches-up", "merge carries the entry", "gap")
def merge_above_a_replica(raft, twist):
    raft.propose()
    raft.acknowledge(2)
    if twist == "gap":
        raft.wire.gap()
    raft.propose("prepare-merge", index=raft.index + (twist != "merge carries the entry"))


@breaks("merge-catches-up", "all know the commit", "plain write")
def merge_after_a_compaction(raft, twist):
    raft.propose("write" if twist == "plain write" else "compact-log")
    raft.acknowledge()
    raft.beat(2, 3 if twist == "all know the commit" else 2)
    raft.propose("prepare-merge", index=raft.index + 1)


@breaks("merge-catches-up", "above the snapshot")
def merge_below_a_snapshot(raft, twist):
    raft.apply()
    raft.snapshot()
    raft.propose("prepare-merge", index=raft.index + bool(twist))


@breaks("merge-catches-up", "above its first entry")
def merge_of_a_new_leader(raft, twist):
    raft.elect(2)
    raft.propose("prepare-merge", index=raft.index + bool(twist))


@breaks("one-lock", "removed", "unseen entry", "shared", "range deleted")
def lock_on_a_lock_that_left_and_came_back(raft, twist):
    raft.prewrite(A, 10, "H" if twist == "shared" else "P")
    child = raft.split(2, M)
    if twist == "removed":
        child.commit(A, 10, 11)
    if twist == "unseen entry":
        child.skip_entry()
    if twist == "range deleted":
        child.apply("bulk")
    raft.absorb(child, b"", M)
    raft.prewrite(A, 20)


@breaks("one-lock", "replaced by a new leader")
def lock_that_a_new_leader_commits_unsent(raft, twist):
    raft.propose(locks=(Lock(A, "P", 10, A),))
    raft.propose()
    raft.index -= 2 * bool(twist)
    raft.elect(2)
    raft.prewrite(A, 20)


@breaks("one-commit-ts", "skipped after a split", "perhaps skipped", "unseen split")
def two_commit_timestamps(raft, twist):
    if twist == "skipped after a split":
        raft.split(2, B)
    else:
        raft.skip_entry()
        raft.version += twist == "unseen split"
    raft.apply(writes=(Write(Z, 11, "P", 10),), version=1, is_one_phase=True)
    raft.commit(M, 10, 12)
    if twist != "perhaps skipped":
        raft.apply("compact-log", index=raft.index)


@breaks("primary-decides", "another key", "garbage collected")
def commit_despite_the_primary(raft, twist):
    raft.prewrite(B, 10)
    raft.commit(B, 10, 11)
    raft.wire.collect_garbage(11 if twist == "garbage collected" else 9)
    raft.roll_back(Z if twist == "another key" else A, 10)


@breaks("rollback-blocks", "collapsed", "overwritten", "pessimistic", "garbage collected")
def prewrite_after_its_rollback(raft, twist):
    raft.roll_back(B, 10, is_protected=False)
    if twist == "collapsed":
        raft.apply(writes=(Write(B, 10),))
    if twist == "overwritten":
        raft.commit(B, 8, 10)
    raft.wire.collect_garbage(10 if twist == "garbage collected" else 9)
    raft.prewrite(B, 10, for_update_ts=12 if twist == "pessimistic" else 0)


@breaks("commit-stays", "marked", "garbage collected")
def rollback_on_a_commit_record(raft, twist):
    raft.commit(A, 10, 20)
    raft.announce(25)
    raft.wire.collect_garbage(20 if twist == "garbage collected" else 19)
    marked = Write(A, 20, "P", 10, marks_rollback=True, is_rewritten=True)
    raft.apply(writes=(marked if twist == "marked" else Write(A, 20, "R", 20),))


@breaks("rollback-protected", "protected", "secondary", "lock already gone")
def unprotected_rollback(raft, twist):
    raft.prewrite(A, 10, primary=B if twist == "secondary" else A)
    if twist == "lock already gone":
        raft.apply(locks=(Lock(A),))
    raft.roll_back(A, 10, is_protected=twist == "protected", unlocks=twist != "lock already gone")


@breaks("min-commit-ts", "at the bound")
def commit_below_a_pushed_lock(raft, twist):
    raft.prewrite(A, 10, min_commit_ts=11)
    raft.prewrite(A, 10, min_commit_ts=21)
    raft.commit(A, 10, 20 + bool(twist))


@breaks("commit-above-reads", "above", "stale-read", "highest", "Locked", "retry", "dropped", "two phases")
def async_commit_below_a_read(raft, twist):
    wire = raft.wire
    if twist == "retry":
        wire.ask("Prewrite", 10)
    read = wire.ask("Get", 2**64 - 1 if twist == "highest" else 20, modes=("stale-read",) * (twist == "stale-read"))
    wire.answer(read, error="Locked" * (twist == "Locked"))
    wire.ask("Prewrite", 10, dropped_before=int(twist == "dropped"))
    raft.prewrite(A, 10, is_async=twist != "two phases")
    raft.commit(A, 10, 20 + (twist == "above"))


@breaks("commit-above-reads", "other region", "other keys")
def one_phase_commit_below_a_scan(raft, twist):
    start = b"qq/b" if twist == "other keys" else b"qq/"
    raft.wire.answer(raft.wire.ask("Scan", 20, (), start=start, region=1 + (twist == "other region"), version=1))
    raft.wire.ask("Prewrite", 10)
    raft.apply(writes=(Write(A, 20, "P", 10),), is_one_phase=True)


@breaks("commit-above-election", "above", "read afterwards", "stale-read", "same leader", "two phases", "rewritten")
def async_prewrite_at_a_new_leader_below_a_read(raft, twist):
    wire = raft.wire
    if twist == "rewritten":
        raft.prewrite(A, 10, is_async=True, min_commit_ts=20)
    read = wire.ask("Get", 20, (b"qq/z",), modes=("stale-read",) * (twist == "stale-read"))
    wire.answer(read)
    raft.elect(1 if twist == "same leader" else 2)
    if twist == "read afterwards":
        wire.answer(read)
    request = wire.ask("Prewrite", 10)
    raft.prewrite(A, 10, is_async=twist != "two phases", min_commit_ts=20 + (twist == "above"))
    wire.answer(request)


@breaks("commit-above-election", "term without a leader")
def one_phase_commit_at_a_new_leader_below_a_read(raft, twist):
    raft.wire.answer(raft.wire.ask("BatchGet", 20, (b"qq/z",)))
    raft.term += bool(twist)
    raft.elect(2)
    request = raft.wire.ask("Prewrite", 10)
    raft.apply(writes=(Write(A, 20, "P", 10),), is_one_phase=True)
    raft.wire.answer(request, commit_ts=20)


@breaks("safe-ts", "above", "only a lock", "index covers it", "pipelined")
def commit_at_a_safe_timestamp(raft, twist):
    raft.prewrite(A, 10, is_pipelined=twist == "pipelined")
    raft.commit(A, 10, 20 + (twist == "above"), "L" if twist == "only a lock" else "D")
    raft.announce(20, raft.index - (twist != "index covers it"))


@breaks("safe-ts", "announced after the split")
def commit_below_the_claim_of_a_parent(raft, twist):
    raft.announce(5 if twist else 20)
    child = raft.split(2, M)
    raft.announce(20)
    child.prewrite(A, 10)
    child.commit(A, 10, 15)


@breaks("safe-ts", "claim of the target", "old claim with the new epoch")
def commit_below_the_claim_of_a_source(raft, twist):
    source = raft.split(2, M)
    (raft if twist else source).announce(20)
    raft.absorb(source, b"", M)
    if twist == "old claim with the new epoch":
        raft.announce(20, raft.index - 1)
    raft.apply(writes=(Write(A, 15, "P", 10),), is_one_phase=True)
