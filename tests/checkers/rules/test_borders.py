"""A long record is checked in parts. The rules still find a breach after a border, and a border never causes one."""

import gc
import random
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.rules import checker
from quorumquake.checkers.rules.checker import check_rules
from quorumquake.harness.history.message_record import MessageRecord
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.store_message import ADD_LEARNER, LEARNER, REMOVE, Batch, Message
from tests.checkers.rules.test_rules import trace_of, with_gaps  # noqa: F401 (a fixture)
from tests.support import properties, rule_cases
from tests.support.properties import examples
from tests.support.rule_cases import BREAKING, NEAR, record_of
from tests.support.wire import A, M, Raft, Wire

NEED_ALL_MESSAGES = ("read-index", "leader-elected", "merge-catches-up", "ack-survives")
LIMITS = (
    *(f"borders.MOST_{name}" for name in ("REGIONS", "TERMS", "READS", "INDICES", "PENDING", "PEERS")),
    "members.KEPT_CONF_VERS",
)


def size(batches):
    return sum(len(batch.messages) for batch in batches)


def check_in_parts(batches, borders, trace=None, **limits):
    """Check a record with a border before each of these messages."""

    def each_message():
        position = 0
        for batch in batches:
            yield Batch([], batch.follows_gap, batch.safe_point)
            for message in batch.messages:
                if position in borders:
                    checker.PART_MESSAGES = 1
                yield Batch([message], safe_point=batch.safe_point)
                checker.PART_MESSAGES = 10**9
                position += 1

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(checker, "PART_MESSAGES", 10**9)
        for name, value in limits.items():
            patch.setattr(f"quorumquake.checkers.rules.{name}", value)
        return check_rules(each_message(), trace)


def every_cut(batches):
    """Return each single border, and then all of them at once."""
    positions = range(1, size(batches))
    return [*({position} for position in positions), set(positions)]


@pytest.mark.long
@pytest.mark.parametrize(
    "case",
    [
        case
        for case, rule in BREAKING.items()
        if rule in (*NEED_ALL_MESSAGES, "one-leader", "one-vote")
        and case is not rule_cases.read_index_below_what_a_client_knew
    ],
)
def test_a_breach_is_found_wherever_the_borders_lie(case):
    batches = record_of(case).batches
    for borders in every_cut(batches):
        broken = check_in_parts(batches, borders).broken
        assert [(found.rule, found.count) for found in broken] == [(BREAKING[case], 1)], borders


@pytest.mark.parametrize("case", BREAKING)
def test_every_rule_can_be_broken_after_a_border(case, trace_of):  # noqa: F811
    wire = Wire()
    Raft(wire, region=9).apply()
    border = size(wire.batches)
    case(Raft(wire), "")
    assert [found.rule for found in check_in_parts(wire.batches, {border}, trace_of(wire)).broken] == [BREAKING[case]]


def test_the_writes_of_a_region_count_after_a_border_without_a_new_proof_of_its_epoch():
    raft = Raft(Wire())
    raft.split(2, A)
    raft.apply()
    start = size(raft.wire.batches)
    rule_cases.unprotected_rollback(raft, "")
    for border in range(1, start + 1):
        assert [found.rule for found in check_in_parts(raft.wire.batches, {border}).broken] == ["rollback-protected"]


@pytest.mark.long
@pytest.mark.parametrize(("case", "twist"), NEAR)
def test_a_near_case_breaks_no_rule_wherever_borders_or_gaps_lie(case, twist, trace_of):  # noqa: F811
    wire = record_of(case, twist)
    trace = trace_of(wire)
    for borders in every_cut(wire.batches):
        assert check_in_parts(wire.batches, borders, trace).broken == [], borders
    assert check_in_parts(wire.batches, range(size(wire.batches)), trace, **dict.fromkeys(LIMITS, 1)).broken == []
    for seed in range(12 * properties.SEEDS):
        assert check_rules(with_gaps(wire.batches, seed), trace).broken == [], seed


class SoundRegions:
    """Sound regions whose messages are repeated and answered late, also after other terms and configurations."""

    def __init__(self):
        self.wire = Wire()
        self.regions = [Raft(self.wire)]
        self.reads = []
        self.next_id = 10

    def write(self, raft, _):
        raft.apply()

    def compact(self, raft, _):
        raft.apply("compact-log", index=raft.index)

    def elect(self, raft, number):
        raft.elect(1 + number % 3, voters=(1 + (number + 1) % 3,))
        raft.snapshot()

    def split(self, raft, _):
        self.next_id += 1
        if raft.conf_ver == 1:  # that of a new ``Raft``
            self.regions.append(raft.split(self.next_id, M))

    def change_members(self, raft, _):
        self.next_id += 1
        is_added = len(raft.members) == 3
        change = (ADD_LEARNER, self.next_id) if is_added else (REMOVE, raft.members[-1][0])
        raft.apply("change-members", changes=(change,))
        raft.members = (*raft.members, (self.next_id, LEARNER)) if is_added else raft.members[:3]
        raft.conf_ver += 1

    def begin_merge(self, raft, _):
        raft.apply()
        raft.propose("prepare-merge", index=raft.index)
        # This snapshot is harmless only because the merge began before it.
        raft.send("snapshot", raft.leader, 3, index=raft.committed, log_term=raft.term, state=raft.state())
        raft.acknowledge()
        raft.beat()
        raft.version, raft.conf_ver = raft.version + 1, raft.conf_ver + 1

    def ask(self, raft, _):
        read_id = b"%d" % self.wire.time
        raft.send("read-index", 3, raft.leader, read_id=read_id, term=0)
        self.reads.append((raft, raft.leader, {"read_id": read_id, "index": raft.index, "term": raft.term}))

    def answer_late(self, _, number):
        if self.reads:
            raft, leader, fields = self.reads[number % len(self.reads)]
            raft.send("read-index", 3, leader, read_id=fields["read_id"], term=0)
            raft.send("read-index-response", leader, 3, **fields)

    def repeat(self, raft, number):
        """Send again all that a candidate or leader has sent in some term, but none of the answers."""
        messages = self.wire.batches[0].messages
        term = 6 + number % (raft.term - 5)
        kinds = ("vote", "append", "heartbeat")
        for old in [
            message
            for message in messages
            if (message.region, message.term) == (raft.region, term) and message.type in kinds
        ]:
            if len(messages) < 1500:
                messages.append(Message(**{name: getattr(old, name) for name in old.__struct_fields__}))
                messages[-1].time = self.wire.tick()


_STEPS = [name for name in vars(SoundRegions) if not name.startswith("_")]


@pytest.mark.long
@settings(max_examples=examples(50))
@given(st.integers(0, 2**32))
def test_a_sound_record_has_no_breach_whatever_the_borders_discard(seed):
    draw, sound = random.Random(seed), SoundRegions()
    for step in draw.choices(_STEPS, k=40):
        getattr(sound, step)(draw.choice(sound.regions), draw.randrange(100))
    batches = sound.wire.batches
    assert check_rules(batches, None).broken == []
    for limits in ({}, *({name: draw.randint(1, 2)} for name in LIMITS)):
        borders = set(draw.choices(range(size(batches)), k=draw.choice((1, 10, 100))))
        assert check_in_parts(batches, borders, **limits).broken == [], limits
    assert check_in_parts(with_gaps(batches, seed), borders).broken == []


def late_rejection_of_a_repeated_append(raft):
    """The peer has rejected the first append, before it had the entry. That answer is overtaken."""
    raft.propose()
    append = {"index": raft.index, "log_term": raft.term}
    raft.send("append", 1, 2, **append)
    raft.propose()
    raft.propose()
    raft.acknowledge(2)
    raft.send("append", 1, 2, **append)
    raft.send("append-response", 2, 1, reject=True, index=append["index"], hint=append["index"] - 1)


def merge_after_reports_to_an_earlier_term(raft):
    raft.apply("compact-log", index=raft.index)
    raft.campaign(1)
    raft.committed = 0  # the answers of this term report nothing
    raft.propose("other")
    raft.acknowledge()
    for peer in range(4, 9):  # those of peers that have left
        raft.send("heartbeat-response", peer, 2, commit=1)
    raft.propose("prepare-merge", index=raft.index + 1)


@pytest.mark.parametrize("case", [late_rejection_of_a_repeated_append, merge_after_reports_to_an_earlier_term])
def test_a_discarded_message_is_not_taken_for_one_that_was_never_sent(case):
    raft = Raft(Wire())
    case(raft)
    for borders in (set(), *every_cut(raft.wire.batches)):
        assert check_in_parts(raft.wire.batches, borders, **{"borders.MOST_PEERS": 3}).broken == [], borders


def test_a_snapshot_after_a_border_explains_an_earlier_change_of_members():
    raft = Raft(Wire(), is_split_off=True)
    raft.propose("change-members", changes=((REMOVE, 3),))
    raft.snapshot()
    raft.members, raft.conf_ver = raft.members[:2], 2
    raft.elect(2, voters=())
    for borders in every_cut(raft.wire.batches):
        assert [found.rule for found in check_in_parts(raft.wire.batches, borders).broken] == ["leader-elected"], (
            borders
        )


@pytest.fixture(scope="module")
def deep_run():
    return list(MessageRecord(RunFolder(Path(__file__).parent / "deep-run")).batches())


@pytest.mark.long
def test_borders_in_a_real_record_break_no_rule_and_leave_elections_and_merges_decided(deep_run):
    whole = check_rules(deep_run, None).counts
    for seed in range(properties.SEEDS):
        draw = random.Random(seed)
        results = check_in_parts(deep_run, set(draw.sample(range(size(deep_run)), (50, 500, 5)[seed % 3])))
        found = {(found.rule, breach.start_ts) for found in results.broken for breach in found.breaches}
        assert found <= {("safe-ts", 471524242737332225)}, seed
        for rule in ("leader-elected", "merge-catches-up"):
            assert results.counts[rule].checked == whole[rule].checked, (rule, seed)


@pytest.mark.long
def test_the_messages_in_memory_do_not_grow_with_the_record(monkeypatch):
    monkeypatch.setattr(checker, "PART_MESSAGES", 100)
    monkeypatch.setattr("quorumquake.checkers.rules.borders.MOST_REGIONS", 5)
    alive = []

    def endless():
        sound = SoundRegions()
        (raft,) = sound.regions
        for number in range(400):
            for step in (sound.elect, sound.change_members, sound.ask):
                step(raft, number)
            Raft(sound.wire, region=100 + number)
            yield sound.wire.batches.pop()
            sound.wire.batches.append(Batch([]))
            if number in (199, 399):  # the collector does not track messages, so count what holds them
                kept = (
                    instance
                    for instance in gc.get_objects()
                    if type(instance).__name__ in ("Group", "Term", "ReadIndex")
                )
                alive.append(sum(1 for _ in kept))

    assert check_rules(endless(), None).broken == []
    assert alive[1] <= alive[0] + 20
