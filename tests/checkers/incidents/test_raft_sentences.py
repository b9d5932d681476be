"""The sentence on a fault of Raft messages says what the relay has counted."""

import pytest

from quorumquake.checkers.incidents.coincidences import fault_sentence
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault

TRIGGER = {"trigger": {"region": 16, "sender": "kv3", "receiver": "kv1"}}


@pytest.mark.parametrize(
    ("kind", "measured", "facts"),
    [
        (
            "raft-hold",
            {"links": ["sender>receiver"], "held": {"timeout-now": 1}, **TRIGGER},
            ["1 timeout-now", "region 16", "from kv3 to kv1."],
        ),
        (
            "raft-messages",
            {"region": 16, "links": ["*>kv3"], "lost": {"append": 1, "heartbeat": 2, "vote": 4}},
            ["lost 7", "region 16 to kv3", "100%"],
        ),
        (
            "raft-messages",
            {"region": "all", "links": ["*>*"], "percent": 50, "held": {"check-leader": 8}},
            ["8 check-leader", "any region", "50%"],
        ),
        (
            "raft-kill",
            {"links": ["sender>*"], "held": {"append": 3}, **TRIGGER},
            ["killed", "3 append", "region 16 from kv3."],
        ),
        ("raft-messages", {"links": ["*>kv3"]}, ["lost or late"]),
    ],
)
def test_the_sentence_has_the_measured_messages(kind, measured, facts):
    fault = InjectedFault(kind, 2 * SECOND, 9 * SECOND, False, True, ["kv3"], {}, measured, True)
    assert [fact for fact in facts if fact not in fault_sentence(fault)] == []
