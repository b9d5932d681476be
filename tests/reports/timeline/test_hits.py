"""The timeline puts a fault only on the operations that it hit, and opens at the story."""

import pytest

from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.history import History
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.traced_request import NO_PROCESS, StoreAnswer, TracedRequest
from quorumquake.reports.story.model import Story, StoryTxn
from quorumquake.reports.timeline import payload
from tests.reports import made
from tests.reports.timeline.test_data import Data, serial
from tests.support.request_traces import write_trace

TRIGGER = {"region": 7, "sender": "kv1", "receiver": "kv2"}


def under_fault(notes=(), **changes):
    """Raft messages are held from second 1 to 5. One process writes from second 0 to 4, and from 6 to 8."""
    measured = {"region": 7, "links": ["kv1>kv3"], "held": {"append": 7}, **changes}
    start = Op(0, SECOND, "nemesis", "info", "start-raft-messages", {"id": 1, "evidence": {"measured": measured}})
    stop = Op(0, 5 * SECOND, "nemesis", "info", "stop-raft-messages", {"id": 1})

    def write(begin, end, **ext):
        return Op(0, begin * SECOND, 0, "invoke", "write", 1), Op(0, end * SECOND, 0, "ok", "write", 1, ext=ext)

    invocation, completion = write(0, 4, start_ts=50, request_faults=notes)
    return History.from_ops([invocation, start, start, completion, stop, stop, *write(6, 8)])


def request(sent=3, answered=4, began=0, error="", origin=0, **changes):
    """A prewrite of the first write. The times are in seconds."""
    fields = {"process": 0, "start_ts": 50, "store": "10.0.0.1:20160", "region": 7, **changes}
    answer = StoreAnswer(origin + int(answered * SECOND), error)
    return TracedRequest("Prewrite", origin + sent * SECOND, began=origin + began * SECOND, answer=answer, **fields)


def traced(path, history, **changes):
    folder, origin = RunFolder(path), 900 * SECOND
    write_trace(folder, [request(origin=origin, **changes)], origin)
    return Data(history, requests=RequestTrace(folder), names={"10.0.0.1:20160": "kv1"})


@pytest.mark.parametrize(
    ("fault", "sent", "is_hit"),
    [
        ({}, {}, True),
        ({}, {"region": 8}, False),
        ({}, {"store": "kv2"}, False),
        ({}, {"process": 1}, False),
        ({}, {"error": "NotSent"}, False),
        ({}, {"sent": 6, "answered": 7}, False),
        ({}, {"sent": 0, "answered": 0.5}, False),
        ({}, {"sent": 0}, True),
        ({}, {"relayed": True, "process": NO_PROCESS}, True),
        ({}, {"relayed": True, "process": NO_PROCESS, "start_ts": 51}, False),
        ({"links": ["*>kv3"]}, {}, True),
        ({"region": "all"}, {}, True),
        ({"region": "all", "percent": 3}, {}, False),
        ({"held": {}}, {}, False),
        ({"links": 5}, {}, False),
        ({"region": 9, "trigger": TRIGGER, "links": ["sender>receiver"]}, {}, True),
        ({"trigger": TRIGGER, "links": ["receiver>kv3"]}, {}, False),
    ],
)
def test_a_raft_fault_needs_the_region_a_store_and_the_time(tmp_path, fault, sent, is_hit):
    data = traced(tmp_path, under_fault(**fault), **sent)
    assert data.hits == [[[], [[0, "Prewrite (kv1, region 7)"]]] if is_hit else None, None]
    assert data.index["marks"] == [2 * is_hit, 0]


def test_a_late_request_belongs_to_the_operation_that_caused_it(tmp_path):
    history = under_fault([["late", "prewrite", "k", 4000]])
    data = traced(tmp_path, history, sent=7, answered=8, faults=(("late", 4000),))
    assert data.hits == [[["its Prewrite timed out, and arrived 4,000 ms later (kv1, region 7, 7.000 s)"], []], None]


def test_without_a_trace_the_history_gives_the_faults_of_requests():
    data = Data(under_fault([["lost", "commit", "00000018", 0]]))
    assert data.hits == [[["the answer to its commit of account 18 was lost"], []], None]
    assert data.index["marks"] == [1, 0]
    assert "Without a trace" in data.index["notes"][0]


def test_a_shortened_timeline_opens_at_the_story(monkeypatch):
    monkeypatch.setattr(payload, "OPERATIONS", 4)
    results = made.results(False, verdicts=made.verdicts(Anomaly("G1a", [0], ""), Anomaly("G1a", [20], "")))
    story = Story(1, "", "", [StoryTxn(op, "", "", "", "ok", 0, 0) for op in (20, 50)])
    data = Data(serial(*[("write", number) for number in range(30)]), results, story=story)
    assert [data.numbers[op] for op in data.index["opening"]] == [20, 50]
    assert data.index["proofs"][0]["ops"] == data.index["opening"][:1]
