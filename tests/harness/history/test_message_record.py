"""The reader of the record of messages detects every loss at its place."""

import os
import zlib

import msgspec
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.epoch_folder import EpochFolder, prune_files
from quorumquake.harness.history.message_file import BLOCK_BYTES, MessageBlock
from quorumquake.harness.history.message_record import MOST_GAPS, MessageRecord
from quorumquake.harness.history.run_folder import MESSAGES, RunFolder
from quorumquake.harness.history.store_message import PASSED, Batch, Message
from tests.support.message_files import blocks_of, framed, write_record
from tests.support.properties import examples


def batch(second, **fields):
    return Batch([Message(second * SECOND, "heartbeat", PASSED, "kv1>kv2", 5)], safe_point=second, **fields)


BATCHES = [batch(second) for second in range(4)]
FRAMES = [framed(block) for block in blocks_of(BATCHES)]
WHOLE = b"".join(FRAMES)
BOMB = zlib.compress(msgspec.msgpack.encode([Message(0, "other", PASSED, "x" * BLOCK_BYTES, 5)]))


@pytest.fixture
def folder(tmp_path):
    return RunFolder(tmp_path)


def read(folder, *frames):
    if frames:
        folder.messages.write_bytes(b"".join(frames))
    record = MessageRecord(folder)
    return list(record.batches()), record.gaps()


def test_a_whole_record_has_no_gap_even_if_a_block_repeats(folder):
    assert read(folder, WHOLE) == read(folder, *FRAMES[:2], *FRAMES) == (BATCHES, [])


@pytest.mark.parametrize("make", [None, os.mkdir, os.mkfifo, lambda path: path.touch()])
def test_a_record_that_is_absent_or_unusable_says_so(folder, make):
    if make:
        make(folder.messages)
    batches, gaps = read(folder)
    assert (batches, len(gaps), MessageRecord(folder).exists) == ([], 1, make is not None)


@pytest.mark.parametrize("messages", [b"no zlib", zlib.compress(b"\x91\x01"), BOMB], ids=["zlib", "type", "size"])
def test_a_block_with_a_right_checksum_and_wrong_content_is_a_gap(folder, messages):
    batches, [gap] = read(folder, FRAMES[0], framed(MessageBlock(1, 1, messages)), *FRAMES[2:])
    assert batches == [batch(0), batch(2, follows_gap=True), batch(3)]
    assert "between 0.000 s and 2.000 s" in gap
    assert "damaged" in gap


def test_a_block_without_messages_passes_its_gap_on(folder):
    batches, _ = read(folder, FRAMES[0], framed(MessageBlock(2, 1)), *FRAMES[3:])
    assert batches == [batch(0), batch(3, follows_gap=True)]


@pytest.mark.parametrize(
    ("end", "words"), [(b"", "no end mark"), (framed(MessageBlock(9, loss="size", is_end=True)), "size limit")]
)
def test_a_loss_at_the_end_is_a_gap(folder, end, words):
    batches, [gap] = read(folder, *FRAMES[:-1], end)
    assert batches == BATCHES
    assert words in gap
    assert "3.000 s" in gap


def test_many_gaps_take_few_sentences(folder):
    written = [batch(second, follows_gap=True) for second in range(50)]
    write_record(folder, written)
    batches, gaps = read(folder)
    assert (batches, len(gaps)) == (written, MOST_GAPS + 1)
    assert "50 gaps" in gaps[-1]


def test_epochs_follow_each_other_and_a_pruned_one_is_a_gap(folder):
    for number in range(3):
        epoch = EpochFolder(folder, number)
        epoch.path.mkdir(parents=True)
        epoch.summary.touch()
        epoch.messages.write_bytes(FRAMES[number])
    assert read(folder, *FRAMES[3:]) == (BATCHES, [])
    assert prune_files(folder, MESSAGES, len(FRAMES[2]))
    batches, [gap] = read(folder)
    assert batches == [batch(2, follows_gap=True), batch(3)]
    assert "removed" in gap


@pytest.mark.long
@settings(max_examples=examples(1000))
@given(at=st.integers(0, len(WHOLE)), cut=st.integers(0, 150), inserted=st.binary(max_size=4))
def test_damage_changes_no_message_and_hides_no_loss(tmp_path_factory, at, cut, inserted):
    batches, gaps = read(RunFolder(tmp_path_factory.mktemp("run")), WHOLE[:at], inserted, WHOLE[at + cut :])
    seconds = [each.safe_point for each in batches]
    assert batches == [batch(each, follows_gap=each - 1 not in (-1, *seconds)) for each in range(4) if each in seconds]
    assert gaps or batches == BATCHES
