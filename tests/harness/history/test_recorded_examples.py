"""Python reads what the Go program writes. transcript/examples_test.go makes the file, and keeps it current."""

import msgspec
import pytest

from quorumquake.harness.history.message_record import MessageRecord
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.store_message import (
    ADD_LEARNER,
    DEMOTING,
    HELD,
    LOST,
    PASSED,
    RELEASED,
    REMOVE,
    VOTER,
    Command,
    Lock,
    Message,
    NewRegion,
    Region,
    Write,
)
from quorumquake.harness.system.go_program import GO_SOURCES

FOLDER = RunFolder(GO_SOURCES / "transcript" / "testdata")
REGION = Region(9, 3, 4, b"a", b"z", ((1, VOTER), (2, DEMOTING)))
PRIMARY = b"p\0\0\0\0\0\0\0\xf8"


@pytest.fixture
def batches():
    return list(MessageRecord(FOLDER).batches())


def message(time, kind, fate=PASSED, **fields):
    usual = {"sender": 1, "receiver": 2, "term": 7, "version": 3, "conf_ver": 4}
    return msgspec.structs.replace(Message(time, kind, fate, "kv1>kv2", 5), **usual | fields)


def test_an_unreadable_message_is_a_gap():
    record = MessageRecord(FOLDER)
    assert [(each.follows_gap, each.safe_point) for each in record.batches()] == [(False, 0), (True, 50)]
    [gap] = record.gaps()
    assert "could not read" in gap


def test_an_append_has_its_entries_until_it_is_released(batches):
    held, released, lost = batches[0].messages
    assert (held.fate, lost.fate) == (HELD, LOST)
    assert [(each.index, each.term) for each in held.entries] == [(11, 7), (12, 7), (13, 7)]
    assert len({each.hash for each in held.entries}) == 3
    assert released == message(-3, "append", RELEASED, index=10, log_term=6, commit=8)


def test_locks_and_write_records(batches):
    locks = (
        Lock(b"k", "P", 100, PRIMARY, for_update_ts=101, min_commit_ts=102, is_async=True, is_pipelined=True),
        Lock(b"shared", "H"),
        Lock(b"newer", "S", 100, PRIMARY),
        Lock(b"k"),
    )
    writes = (
        Write(b"k", 110, "P", 100, marks_rollback=True, is_rewritten=True),
        Write(b"k", 110, "R", 110, is_protected=True),
        Write(b"k", 110, "P", 100),
        Write(b"k", 110),
    )
    assert [each.command for each in batches[0].messages[0].entries] == [
        Command("write", 3, 4, locks=locks),
        Command("write", 3, 4, writes=writes, is_one_phase=True),
        Command("write", 3, 4),
    ]


def test_changes_of_regions(batches):
    assert [each.command for each in batches[0].messages[2].entries] == [
        Command("split", 3, 4, new_regions=(NewRegion(20, b"", b"g", (21, 22)), NewRegion(30, b"g", b"m"))),
        Command("split", 3, 4, new_regions=(NewRegion(20, b"g", b"m", (21, 22)), NewRegion(30, b"m", b""))),
        Command("split", 3, 4, new_regions=(NewRegion(30, b"m", b""),)),
        Command("prepare-merge", 3, 4, index=6, other=REGION),
        Command("commit-merge", 3, 4, index=7, other=REGION),
        Command("rollback-merge", 3, 4, index=8),
        Command("compact-log", 3, 4, index=9),
        Command("change-members", 3, 4, changes=((ADD_LEARNER, 3),)),
        Command("change-members", 3, 4, changes=((ADD_LEARNER, 3), (REMOVE, 4))),
        Command("change-members", 3, 4),
    ]


def test_messages_without_entries(batches):
    assert batches[1].messages == [
        message(0, "append-response", index=10, reject=True, hint=9),
        message(1, "read-index", read_id=b"0123456789abcdef"),
        message(2, "snapshot", index=12, log_term=6, state=REGION),
        message(3, "other", term=0),
        message(4, "other", term=0),
        message(5, "check-leader", receiver=0, index=12, safe_ts=99),
        Message(5, "check-leader", PASSED, "kv1>kv2", 6),
        Message(6, "check-leader-response", PASSED, "kv2>kv1", 5, receiver=1, term=7, index=12, safe_ts=99),
        Message(6, "check-leader-response", PASSED, "kv2>kv1", 6, reject=True),
    ]
