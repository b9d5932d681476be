"""The rules of Raft and Percolator, on constructed records and on a real one."""

import random
from pathlib import Path

import pytest

from quorumquake.checkers.rules import checker
from quorumquake.checkers.rules.catalogue import OF_RAFT, OF_REGIONS, RULES
from quorumquake.checkers.rules.checker import check_rules
from quorumquake.harness.core.broken_rule import FORGOTTEN_LOCK
from quorumquake.harness.core.stored_keys import encode_key
from quorumquake.harness.history.message_record import MessageRecord
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.store_message import Batch, Write
from quorumquake.harness.history.trace_file import Block, append_block
from quorumquake.harness.records.rules import RuleCount
from tests.support import properties, rule_cases
from tests.support.request_traces import write_trace
from tests.support.rule_cases import BREAKING, NEAR, record_of
from tests.support.wire import A, B, M, Raft, Wire


@pytest.fixture
def trace_of(tmp_path):
    def write(wire):
        if wire.requests:
            write_trace(RunFolder(tmp_path), wire.requests, 0)
        return RequestTrace(RunFolder(tmp_path))

    return write


def with_gaps(batches, seed):
    """Return a record without some runs of its messages."""
    draw = random.Random(seed)
    total = sum(len(batch.messages) for batch in batches)
    starts = draw.sample(range(total), draw.randint(1, 3 + total // 500))
    dropped = {start + step for start in starts for step in range(draw.choice((1, 2, 9, total // 20)))}
    kept, position = [], 0
    for batch in batches:
        kept.append(Batch([], batch.follows_gap, batch.safe_point))
        for message in batch.messages:
            if position in dropped:
                kept.append(Batch([], True, batch.safe_point))
            else:
                kept[-1].messages.append(message)
            position += 1
    return kept


@pytest.mark.parametrize("case", BREAKING)
def test_a_case_breaks_only_its_rule(case, trace_of):
    wire = record_of(case)
    [broken] = check_rules(wire.batches, trace_of(wire)).broken
    assert (broken.rule, broken.cause, broken.count) == (BREAKING[case], "", 1)
    assert len(broken.breaches[0].messages) >= 2


@pytest.mark.parametrize(("case", "twist"), NEAR)
def test_a_near_case_breaks_no_rule(case, twist, trace_of):
    wire = record_of(case, twist)
    assert check_rules(wire.batches, trace_of(wire)).broken == []


@pytest.fixture(scope="module")
def deep_run():
    """Three minutes of the unchanged TiKV 8e964719, with elections, splits, merges, snapshots and a power loss."""
    return list(MessageRecord(RunFolder(Path(__file__).parent / "deep-run")).batches())


@pytest.mark.long
def test_a_real_record_has_only_the_forgotten_lock(deep_run):
    results = check_rules(deep_run, None)
    assert [(found.rule, found.cause, found.count) for found in results.broken] == [("safe-ts", FORGOTTEN_LOCK, 1)]
    need_trace = ["read-index", "commit-above-reads", "commit-above-election"]
    assert [rule for rule in RULES if not results.counts[rule].checked] == need_trace
    assert not any(results.counts[rule].undecided for rule in (*OF_REGIONS, "min-commit-ts", "safe-ts"))


@pytest.mark.long
def test_gaps_in_a_real_record_break_no_further_rule(deep_run):
    for seed in range(8 * properties.SEEDS):
        broken = check_rules(with_gaps(deep_run, seed), None).broken
        found = {(found.rule, breach.start_ts) for found in broken for breach in found.breaches}
        assert found <= {("safe-ts", 471524242737332225)}, seed
        assert all(found.cause or found.in_gaps == found.count for found in broken), seed


def test_the_forgotten_lock_has_its_messages_in_order():
    raft = Raft(Wire())
    raft.prewrite(A, 10)
    raft.roll_back(A, 8)
    raft.prewrite(A, 10, min_commit_ts=12)
    raft.announce(20)
    raft.split(2, M).commit(A, 10, 15)
    [broken] = check_rules(raft.wire.batches, None).broken
    [breach] = broken.breaches
    assert (broken.cause, breach.region, bytes.fromhex(breach.key), breach.start_ts) == (FORGOTTEN_LOCK, 2, b"qq/a", 10)
    facts = ("lock of 10", "protected rollback of 8", "safe timestamp 20", "put of 10 at 15")
    assert all(fact in line.text for fact, line in zip(facts, breach.messages, strict=True))


def test_a_gap_before_a_lock_may_hide_that_it_was_forgotten():
    raft = Raft(Wire())
    raft.skip_entry()  # the prewrite and the rollback
    raft.snapshot()
    raft.prewrite(A, 10, min_commit_ts=12)
    raft.announce(20)
    raft.commit(A, 10, 15)
    [broken] = check_rules(raft.wire.batches, None).broken
    assert (broken.label, broken.count, broken.in_gaps) == ("safe-ts", 1, 1)


@pytest.mark.parametrize(("order", "key"), [("lrs", B), ("rls", A), ("lsrs", A), ("lrews", A), ("lrvws", A)])
def test_a_rollback_that_is_not_the_cause_hides_no_breach(order, key):
    raft = Raft(Wire())
    steps = {"l": lambda: raft.prewrite(A, 10), "r": lambda: raft.roll_back(key, 8), "s": lambda: raft.announce(20)}
    steps |= {"e": lambda: raft.elect(2), "v": lambda: raft.split(2, A), "w": raft.apply}
    for step in order:
        steps[step]()
    raft.commit(A, 10, 15)
    assert [(found.rule, found.cause, found.in_gaps) for found in check_rules(raft.wire.batches, None).broken] == [
        ("safe-ts", "", 0)
    ]


@pytest.mark.parametrize("case", [rule_cases.async_commit_below_a_read, rule_cases.read_index_below_what_a_client_knew])
def test_without_the_trace_its_cases_are_undecided(case):
    results = check_rules(record_of(case).batches, None)
    assert results.counts[BREAKING[case]] == RuleCount(checked=0, undecided=1)


def test_a_trace_with_gaps_may_lack_the_first_prewrite(tmp_path, trace_of):
    wire = record_of(rule_cases.async_commit_below_a_read)
    trace_of(wire)
    append_block(RunFolder(tmp_path).requests, Block(dropped={"disk": 1}))
    results = check_rules(wire.batches, RequestTrace(RunFolder(tmp_path)))
    assert results.counts["commit-above-reads"] == RuleCount(checked=0, undecided=1)


@pytest.mark.parametrize(("kind", "checked"), [("unknown", OF_RAFT), ("unknown-record", OF_RAFT | OF_REGIONS)])
def test_an_unknown_format_leaves_rules_out_by_name(kind, checked):
    raft = Raft(Wire())
    raft.prewrite(A, 10)
    raft.apply(kind)
    raft.prewrite(A, 20)
    rule_cases.second_leader(raft, "")
    results = check_rules(raft.wire.batches, None)
    assert (set(results.counts), set(results.left_out)) == (set(checked), set(RULES) - set(checked))
    assert [found.rule for found in results.broken] == ["one-leader"]


def test_a_large_transaction_leaves_room_for_later_breaches():
    raft = Raft(Wire())
    raft.announce(20)
    raft.apply(writes=tuple(Write(encode_key(b"%d" % key), 11, "P", 10) for key in range(300)), is_one_phase=True)
    raft.prewrite(A, 12)
    raft.commit(A, 12, 13)
    [broken] = check_rules(raft.wire.batches, None).broken
    assert (broken.count, [breach.start_ts for breach in broken.breaches]) == (301, [10, 10, 10, 10, 12])


def test_a_long_record_is_checked_in_parts(monkeypatch):
    monkeypatch.setattr(checker, "PART_MESSAGES", 5)
    raft = Raft(Wire())
    raft.send("read-index", 3, 1, read_id=b"r")
    rule_cases.second_vote(raft, "")
    raft.wire.batches.append(Batch([]))
    rule_cases.read_index_below_a_commit(raft, "")  # its first request is in the first part
    rule_cases.unprotected_rollback(raft, "")
    raft.snapshot()
    results = check_rules(raft.wire.batches, None)
    assert [found.rule for found in results.broken] == ["one-vote", "rollback-protected"]
    assert results.messages == sum(len(batch.messages) for batch in raft.wire.batches)
    assert "2 parts" in results.gaps[0]
