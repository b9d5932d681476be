"""The judge of single requests accepts a sound store, and finds each planted bug."""

import contextlib
import gzip
from pathlib import Path

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.fuzz.requests.judge import broken_promise, violations_in
from quorumquake.cluster.request_model.store import ModelPanic, ModelStore
from quorumquake.harness.records.fuzz.request_steps import FLAGS_OF_CALL, KEYS, OF_NOBODY
from quorumquake.harness.records.fuzz.steps import Program, Step, Trace
from tests.support import properties
from tests.support.request_bugs import BUGS
from tests.support.request_programs import drawn, outcomes_on, program_of

MOST_SEEDS = 3000  # the rarest bug shows in about one of 300 programs
# The search for a rare bug begins at a seed that has shown it. If the draw changes, the search only takes longer.
FIRST_SEEDS = {
    "AssertionSeesLockRecord": 17,
    "AssertionsPass": 92,
    "CommitIgnoresPush": 410,
    "FeedKeepsLockOfOverlappedRollback": 37,
    "FeedScanSkipsLocks": 18,
    "FeedSkipsOverlappedRollback": 37,
    "FlashbackSkipsLastKey": 45,
    "LateUnlockRemovesNewerLock": 822,
    "LockIgnoresRollback": 18,
    "LockScanSkipsAsyncPrimary": 85,
    "LostLockIsAlwaysAmended": 22,
    "PrewriteForgetsPush": 70,
    "RawRangeIncludesEnd": 23,
    "ReadLeavesMaxTs": 21,
    "ResolvedTsPassesDeletes": 58,
    "ResolvedTsPassesLocks": 18,
    "ResolverRollsBackCommitted": 24,
    "RetryConflictsWithItsCommit": 22,
    "RetryForgetsFallback": 342,
    "ReverseScanSkipsCheck": 19,
    "RollbackHidesValue": 126,
    "StatusForgetsCommit": 25,
}


def broken_on_sound_store(steps):
    return broken_promise(outcomes_on(ModelStore, Program(tuple(steps), requests=True)))


@pytest.mark.parametrize("count", [5, pytest.param(100 * properties.SEEDS, marks=pytest.mark.long)])
def test_a_sound_store_keeps_all_promises_and_ends_its_programs(count):
    outcomes = {seed: outcomes_on(ModelStore, drawn(seed)) for seed in range(count)}
    assert {seed: broken for seed, of_program in outcomes.items() if (broken := broken_promise(of_program))} == {}
    assert sum(of_program[-1].status == "ok" for of_program in outcomes.values()) > 0.95 * count


@st.composite
def steps(draw):
    call = draw(st.sampled_from(sorted(FLAGS_OF_CALL)))
    flags = draw(st.sets(st.sampled_from(FLAGS_OF_CALL[call]), max_size=3)) if FLAGS_OF_CALL[call] else ()
    keys = draw(st.sets(st.sampled_from(KEYS), max_size=3))
    who = 0 if call in OF_NOBODY else draw(st.integers(1, 4))
    return Step(who, call, "".join(sorted(keys)), " ".join(sorted(flags)), draw(st.integers(0, 4)))


@pytest.mark.long
@settings(max_examples=properties.examples(200))
@given(
    st.integers(0, 99), st.randoms(use_true_random=True), st.sampled_from([0, 0.1, 0.3]), st.sampled_from([0, 5, 30])
)
def test_any_subset_of_a_program_in_any_order_is_lawful(seed, random, dropped, distance):
    kept = [(at + random.uniform(0, distance), step) for at, step in enumerate(drawn(seed).steps)]
    assert not broken_on_sound_store(step for _, step in sorted(kept) if random.random() >= dropped)


@pytest.mark.long
@settings(max_examples=properties.examples(120))
@given(st.integers(0, 99), st.lists(st.tuples(st.integers(0, 80), steps()), min_size=5, max_size=30))
def test_any_step_that_a_file_may_have_is_lawful_anywhere(seed, insertions):
    program = list(drawn(seed).steps)
    for place, step in insertions:
        program.insert(place, step)
    assert not broken_on_sound_store(program)


def test_a_flashback_resolves_a_commit_whose_timestamp_a_reader_shares():
    text = "1 begin async; 2 begin at-start 1; 1 write a; 1 prewrite; 3 begin; 0 flashback at-start 3"
    assert not broken_on_sound_store(program_of(text).steps)


@pytest.mark.parametrize(("flag", "rule"), [("", None), ("overdue", "torn-commit")])
def test_an_index_is_prewritten_after_its_rollback_only_on_request(flag, rule):
    rolled_back = "1 lock a; 1 write a index; 1 prewrite a; 2 begin; 2 get a; 2 status a expired 1; 2 secondaries a 1"
    text = f"1 begin pessimistic async; {rolled_back}; 1 prewrite {flag}; 1 commit a; 2 resolve a whole-region 1"
    broken = broken_on_sound_store(program_of(text).steps)
    assert (broken and broken.rule) == rule


def rules_broken_by(store):
    for seed in range(FIRST_SEEDS.get(store.__name__, 0), MOST_SEEDS):
        with contextlib.suppress(ModelPanic):
            if broken := broken_promise(outcomes_on(store, drawn(seed))):
                yield broken.rule


@pytest.mark.long
@pytest.mark.parametrize("store", BUGS)
def test_drawn_programs_find_a_planted_bug(store):
    assert BUGS[store] in rules_broken_by(store)


def recorded():
    """Programs that a real TiKV has carried out, none of which has a finding."""
    content = gzip.decompress((Path(__file__).parent / "programs_on_tikv.jsonl.gz").read_bytes())
    return msgspec.json.Decoder(Trace).decode_lines(content)


@pytest.mark.long
def test_programs_on_a_real_tikv_keep_all_promises():
    traces = recorded()
    assert len(traces) >= 20
    assert [violations_in(trace) for trace in traces] == [[]] * len(traces)
