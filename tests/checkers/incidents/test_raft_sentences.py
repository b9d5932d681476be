"""The sentence on a fault of Raft messages says what the relay has counted."""

import pytest

from quorumquake.checkers.incidents.coincidences import fault_sentence
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault

TRIGGER = {"trigger": {"region": 16, "sender": "kv3", "receiver": "kv1"}}
RELAY = "From 2.0 s to 9.0 s, the relay"


@pytest.mark.parametrize(
    ("kind", "measured", "sentence"),
    [
        (
            "raft-hold",
            {"links": ["sender>receiver"], "held": {"timeout-now": 1}, **TRIGGER},
            f"{RELAY} held 1 timeout-now of region 16 from kv3 to kv1.",
        ),
        (
            "raft-messages",
            {"region": 16, "links": ["*>kv3"], "lost": {"append": 1, "heartbeat": 2, "vote": 4}},
            f"{RELAY} lost 7 Raft messages of region 16 to kv3 (rule: 100%).",
        ),
        (
            "raft-messages",
            {"region": "all", "links": ["*>*"], "percent": 50, "held": {"check-leader": 8}},
            f"{RELAY} held 8 check-leader of any region (rule: 50%).",
        ),
        (
            "raft-kill",
            {"links": ["sender>*"], "held": {"append": 3}, **TRIGGER},
            "kv3 was killed from 2.0 s to 9.0 s. Within that time, the relay held 3 append of region 16 from kv3.",
        ),
        ("raft-messages", {"links": ["*>kv3"]}, "Single Raft messages were lost or late from 2.0 s to 9.0 s."),
    ],
)
def test_the_sentence_has_the_measured_messages(kind, measured, sentence):
    fault = InjectedFault(kind, 2 * SECOND, 9 * SECOND, False, True, ["kv3"], {}, measured, True)
    assert fault_sentence(fault) == sentence
