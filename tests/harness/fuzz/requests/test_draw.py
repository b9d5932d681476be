"""What the generator of single requests draws."""

import pytest

from quorumquake.harness.core.rng import Streams
from quorumquake.harness.fuzz.calls import requests_left_out
from quorumquake.harness.fuzz.requests.draw import draw_batch, draw_events, draw_program
from quorumquake.harness.fuzz.requests.play import settings_of
from quorumquake.harness.records.fuzz.request_steps import BASIC, EVENTS, KINDS, SETTINGS
from tests.support.properties import SEEDS
from tests.support.request_bugs import FeedKeepsLockOfOverlappedRollback
from tests.support.request_programs import drawn, outcomes_on, sent_by

NEVER_DRAWN = frozenset({"overdue", "unforgiving"})  # these show known bugs


@pytest.mark.long
def test_a_seed_draws_the_same_programs():
    first, again, other = (draw_batch(Streams(seed), 3, (), (), with_events=2) for seed in (1, 1, 2))
    assert first == again != other


@pytest.mark.long
def test_the_programs_of_a_batch_share_their_settings_and_only_some_have_events():
    for seed in range(3):
        programs = draw_batch(Streams(seed), 3, (), (), with_events=2)
        assert len({settings_of(program) for program in programs}) == 1
        assert all(program.kinds & EVENTS.keys() <= {"wait"} for program in programs[2:])


@pytest.mark.long
def test_every_kind_is_drawn():
    missing = set(KINDS - NEVER_DRAWN)
    for seed in range(3000):
        assert drawn(seed).kinds.isdisjoint(NEVER_DRAWN)
        missing -= drawn(seed).kinds
        if not missing:
            break
    assert missing == set()


@pytest.mark.long
def test_a_kind_that_is_left_out_is_never_drawn():
    """Each program lacks a third of the kinds, so each kind is tried many times."""
    optional = sorted(KINDS - BASIC)  # a reader needs one call
    for seed in range(60 * SEEDS):
        stream = Streams(seed)("program")
        left_out = stream.sample(optional, len(optional) // 3)
        assert draw_program(stream, left_out, (), draw_events(stream, left_out)).program.kinds.isdisjoint(left_out)


@pytest.mark.long
@pytest.mark.parametrize(
    ("versions", "setting", "is_drawn"),
    [
        (["8.5.4", "7.5.7"], "memory-locks", False),
        (["7.5.7"], "pipelined-locks", True),
        (["7.6.0"], "memory-locks", True),
    ],
)
def test_a_release_that_scans_no_lock_in_memory_gets_no_flashback_beside_one(versions, setting, is_drawn):
    left_out = requests_left_out(versions, (), replicas=1, has_ttl=False)
    programs = (draw_program(Streams(seed)("program"), left_out, [setting], []).program for seed in range(40))
    assert any("flashback" in program.kinds for program in programs) == is_drawn


def test_a_batch_has_no_setting_that_is_left_out():
    assert not any(settings_of(draw_batch(Streams(seed), 1, SETTINGS, (), with_events=1)[0]) for seed in range(10))


@pytest.fixture(scope="module", params=range(1, 1 + SEEDS))
def batch(request):
    return draw_batch(Streams(request.param), 120, (), (), with_events=0)


@pytest.mark.long
def test_in_one_batch_readers_overtake_commits_and_prewrites(batch):
    sent = [sent for program in batch for sent in sent_by(program)]
    assert any("commit_ts_expired" in exchange.answer.get("error", ()) for exchange in sent)
    fallen_back = [exchange.request for exchange in sent if exchange.request.get("try_one_pc") and not exchange.answer]
    assert any(request.get("context", {}).get("is_retry_request") for request in fallen_back)


@pytest.mark.long
def test_in_one_batch_a_wait_follows_a_rollback_that_only_marks_a_commit(batch):
    last = (
        outcome.sent[-1]
        for program in batch
        for outcome in outcomes_on(FeedKeepsLockOfOverlappedRollback, program)
        if outcome.sent
    )
    assert any(sent.answer.get("stalled") for sent in last)
