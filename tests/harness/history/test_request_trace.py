"""The reader of the request trace, and the pruning of long runs. The stand-in's tests read what Go has written."""

import os
import zlib

import pytest

from quorumquake.harness.core.op import INFO, INVOKE, Op
from quorumquake.harness.features.request_tracing import prune_traces
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.trace_file import MARKER, Block, append_block
from quorumquake.harness.history.traced_request import StoreAnswer, TracedRequest
from tests.support.request_traces import write_trace

ORIGIN = 1000
LATE = (("late", 5),)
REQUESTS = [
    TracedRequest("Prewrite", 1012, 1, 1011, start_ts=7, keys=(b"a",), answer=StoreAnswer(1013)),
    TracedRequest("Prewrite", 1012, 1, 1011, start_ts=7, keys=(b"a",)),  # before its answer
    TracedRequest("Get", 1014, 2, 1013, start_ts=7, keys=(b"b",)),  # of another process, at the same timestamp
    TracedRequest("Scan", 1032, 1, 1031, start_ts=7, start=b"a", end=b"b"),
    TracedRequest("Commit", 1035, 1, 1011, start_ts=7, keys=(b"a",), faults=LATE),  # during the next operation
    TracedRequest("ResolveLock", 1036, job="sweep-locks", owner_ts=7),
    TracedRequest("Get", 1052, began=1052, relayed=True, start_ts=9),
    TracedRequest("Get", 1072, began=1052, relayed=True, start_ts=9),  # a later read of that snapshot
    TracedRequest("Commit", 1073, began=1052, relayed=True, start_ts=9),
]


@pytest.fixture
def folder(tmp_path):
    write_trace(RunFolder(tmp_path), REQUESTS, ORIGIN)
    return RunFolder(tmp_path)


def times(requests):
    return [each.sent for each in requests]


@pytest.mark.parametrize(
    ("process", "since", "start_ts", "expected"),
    [(1, 10, None, [12, 35]), (2, 10, 7, [14]), (1, 30, 7, [32]), (3, 50, 9, [52, 73]), (3, 70, 9, [72])],
)
def test_an_operation_gets_only_its_own_requests(folder, process, since, start_ts, expected):
    completion = Op(1, since + 10, process, INFO, "txn", ext={"start_ts": start_ts})
    assert times(RequestTrace(folder).of_operation(Op(0, since, process, INVOKE, "txn"), completion)) == expected


def test_requests_are_found_by_timestamp_key_and_fault(folder):
    trace = RequestTrace(folder)
    assert times(trace.of_transactions([7, 0])) == [12, 14, 32, 35, 36]
    assert trace.of_transactions([7])[0].answer == StoreAnswer(13)
    assert times(trace.between(13, 99, [b"a"])) == [32, 35]
    assert times(trace.between(0, 99, [b"b"])) == [14]
    assert times(trace.faulted()) == [35]
    assert trace.gaps() == []


def test_a_torn_block_costs_only_itself(folder):
    blocks = folder.requests.read_bytes().split(MARKER)
    blocks[2] = blocks[2][:40]
    folder.requests.write_bytes(MARKER.join(blocks))
    trace = RequestTrace(folder)
    assert times(trace.of_transactions([7])) == [35]
    assert "damaged" in trace.gaps()[0]


@pytest.mark.parametrize("content", [b"junk", zlib.compress(b"\x91\x80"), zlib.compress(b"\x91" * 10**6)], ids=len)
def test_a_block_is_expanded_only_if_its_index_fits(folder, content):
    append_block(folder.requests, Block(content, first=2000, last=2000))
    trace = RequestTrace(folder)
    assert all([trace.of_transactions([7]), trace.faulted(), trace.between(0, 99)])
    assert trace.gaps() == []
    assert trace.between(100, 5000) == []
    assert "damaged" in trace.gaps()[0]


@pytest.mark.parametrize(
    ("make", "word"),
    [
        (lambda _: None, "no trace"),
        (os.mkfifo, "regular file"),
        (lambda path: path.write_text("text"), "damaged"),
        (lambda path: append_block(path, Block(b"requests")), "start time"),
        (lambda path: append_block(path, Block(dropped={"size": 1234})), "1,234"),
    ],
)
def test_an_empty_trace_says_why(tmp_path, make, word):
    make(RunFolder(tmp_path).requests)
    trace = RequestTrace(RunFolder(tmp_path))
    assert not trace
    assert word in trace.gaps()[0]


def test_a_long_run_keeps_the_traces_around_findings_and_the_newest(folder):
    epochs = [EpochFolder(folder, number) for number in range(9)]
    for epoch in epochs:
        epoch.path.mkdir(parents=True)
        epoch.summary.touch()
        append_block(epoch.requests, Block())
    epochs[2].report.touch()
    epochs[8].summary.unlink()
    folder.requests.replace(epochs[2].requests)
    prune_traces(folder, epochs[6].requests.stat().st_size)
    assert [each.number for each in epochs if each.requests.exists()] == [1, 2, 3, 6, 7, 8]
    trace = RequestTrace(folder)
    assert times(trace.faulted()) == [35]
    assert "removed" in trace.gaps()[0]
