"""The story of a stuck replica, and the programs of a storm in it."""

import pytest

from quorumquake.checkers.stalls.explain import explain, facts_of
from quorumquake.checkers.stalls.sweeps import Stall
from quorumquake.harness.core.op import INFO, NEMESIS, SETTLE, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.stalls.probes import Attempt, ReplicaState
from quorumquake.reports.run.story import build_story
from tests.support.storm_model import MissedMergeSticks

pytestmark = pytest.mark.usefixtures("nonsense")

LINES = [
    '["create peer"] [peer_id=2] [region_id=1]',
    '["execute admin command"] [command="cmd_type: BatchSplit splits { }"] [index=8] [region_id=1]',
    '["execute admin command"] [command="cmd_type: PrepareMerge"] [index=9] [region_id=11]',
    '["execute CommitMerge"] [index=10] [region_id=1]',
    '["execute admin command"] [command="cmd_type: ChangePeerV2"] [index=12] [region_id=1]',
]


@pytest.fixture
def folder(tmp_path):
    made = RunFolder(tmp_path)
    made.logs.mkdir()
    made.write_origin(0)
    for node, lines in {"kv1": LINES, "kv2": LINES[:3]}.items():
        text = "".join(f"1970-01-01T00:00:0{at}Z {line}\n" for at, line in enumerate(lines, start=1))
        (made.logs / f"{node}.log").write_text(text)
    return made


def story_in(folder):
    replicas = {node: ReplicaState("follower", 6, "kv1", 12, 12, at, (1, 1)) for node, at in (("kv1", 12), ("kv2", 8))}
    attempt = Attempt("replica", 1, "kv2", "kv1", "it has applied index 8 of 12", replicas=replicas)
    stall = Stall(30 * SECOND, 99 * SECOND, attempt, 64 * SECOND, proof=attempt)
    text = f"stalled-replica: {explain(stall, [])}"
    anomaly = Anomaly("stalled-replica", [], text, start_ns=stall.start, end_ns=stall.end, facts=facts_of(stall))
    verdict = Verdict("progress", False, [anomaly])
    results = Results(valid=False, verdicts=[verdict], cluster="docker")
    return build_story(folder, results, History.from_ops([Op(0, 0, NEMESIS, INFO, SETTLE, {})], PlainEncoder()))


def test_it_has_the_events_of_that_replica_and_the_change_before_which_it_stands(folder):
    story = story_in(folder)
    assert [(step.who, step.what) for step in story.steps] == [
        ("kv2", "created its replica with data"),
        ("kv2", "executed BatchSplit at index 8"),
    ]
    assert story.observed == [
        "The last error: it has applied index 8 of 12.",
        "The first change that it lacks is CommitMerge, at index 10.",
    ]


def test_in_a_storm_it_has_only_the_program_of_that_range(folder):
    MissedMergeSticks().blow(folder, "split b; lose a to 2; merge a b", seconds=2)
    story = story_in(folder)
    assert [fault.sentence.split(" from")[0] for fault in story.touching] == [
        "Range 0 ran 'split b; lose a to 2; merge a b'"
    ]
    assert [step.what for step in story.steps if step.where == "range 0"] == ["split b", "lose a to 2", "merge a b"]
