"""The states in logs, metrics, answers and messages. They must not depend on ids, addresses or times."""

from pathlib import Path

from quorumquake.harness.explore.rounds.states import answer_states, metric_states, order_states, recorded_states
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.store_message import PASSED, Command, Entry, Message
from quorumquake.harness.history.traced_request import StoreAnswer, TracedRequest

LOG = b"""\
2026-12-31T16:46:30.7Z [2026/12/31 16:46:30.721 +00:00] [INFO] [kv.rs:1133] ["failed"] [err="[peer.rs:1]: \xff"]
2026-12-31T16:46:31.7Z [2026/12/31 16:46:31.721 +00:00] [INFO] [kv.rs:1133] ["failed"] [region_id=7]
2026-12-31T16:46:32.7Z [2026/12/31 16:46:32.721 +00:00] [WARN] [server.go:12] ["of PD"]
   at src/lib.rs:480
"""
PAGE = b"""\
# TYPE tikv_sent_total counter
tikv_sent_total{store_id="4",type="vote"} 3
tikv_sent_total{store_id="5",type="vote"} 10
tikv_sent_total{store_id="5",type="snapshot"} 0
# TYPE tikv_wait_seconds histogram
tikv_wait_seconds_bucket{le="+Inf"} 1
tikv_wait_seconds_sum 0.5
tikv_wait_seconds_count 1
# TYPE tikv_pending gauge
tikv_pending 2
tikv_engine_flow_bytes{db="kv"} 9
"""


def test_a_log_gives_its_places_although_other_files_are_damaged(tmp_path):
    folder = RunFolder(tmp_path)
    (folder.logs / "folder.log").mkdir(parents=True)
    (folder.logs / "kv1.log").write_bytes(LOG)
    folder.requests.write_bytes(b"damaged")
    folder.messages.write_bytes(b"damaged")
    assert recorded_states(folder) == {"log kv.rs:1133"}


def test_metrics_give_what_has_counted():
    assert metric_states(PAGE) == {"metric sent_total vote", "metric wait_seconds_count"}


def test_answers_give_their_kinds_without_details():
    answers = [None, StoreAnswer(), StoreAnswer(1, "NotLeader", "region 4"), StoreAnswer(2, "NotLeader", "region 5")]
    assert answer_states(TracedRequest("Get", 0, answer=answer) for answer in answers) == {
        "answer Get",
        "answer Get NotLeader",
    }


def test_an_event_counts_once_and_only_in_its_region():
    split = Message(0, "append", PASSED, "a>b", 1, entries=(Entry(7, 6, 0, Command("split")),))
    vote, next_vote = (Message(0, "vote", PASSED, "b>a", 1, term=term) for term in (7, 8))
    elsewhere = Message(0, "snapshot", PASSED, "a>b", 2)
    assert order_states([split, split, elsewhere, vote, vote, split]) == {"order split, vote"}
    assert order_states([vote, next_vote]) == {"order vote, vote"}


def test_a_real_record_has_orders():
    folder = RunFolder(Path(__file__).parents[2] / "checkers" / "rules" / "deep-run")
    assert "order change-members, snapshot" in recorded_states(folder)
