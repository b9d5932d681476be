"""Anomalies in the files of earlier releases get their facts from their sentences, and no other anomalies do."""

import json

import msgspec
import pytest

from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.fuzz.tally import read_result
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import AcceptedAnomaly, Results
from quorumquake.reports.fuzz.result import FuzzResult

PANIC = '[FATAL] [lib.rs:480] ["[region 7] 8 gap"] [location=src/peer.rs:10]'
# As da7d94c7 wrote them.
SENTENCES = {
    f"server-crash: the server kv2 crashed at 1.0 s (exit code 1); it was started again at 2.0 s: {PANIC}": Facts(
        nodes=("kv2",), regions=(7,), message=PANIC, place="src/peer.rs:10"
    ),
    "stalled-replica: the replica of region 5 on kv2 was stuck for 69 s from 30.0 s on, although a majority was "
    "healthy; the bound is 64 s. No fault preceded it. The last error: it has applied index 8 of 12. At the bound, the "
    "replicas said: kv1: down; kv2: down.": Facts(
        nodes=("kv2",), regions=(5,), applied=8, message="it has applied index 8 of 12"
    ),
    "stalled-timestamps: PD gave no current timestamp for 69 s from 30.0 s on, although a majority was healthy; the "
    "bound is 64 s. No fault preceded it. The last error from pd2: no leader. At the bound, the members said: pd1: "
    "down; pd2: down.": Facts(nodes=("pd2", "pd1"), message="no leader"),
    "log-backup-missing-write: the store kv4 announced a checkpoint of the log backup before it had stored 1 write.": (
        Facts(nodes=("kv4",))
    ),
    "cold-key-changed: the get of step 2 found nothing in cold key 31, and not the value of step 1.": Facts(keys=(31,)),
    "protocol-breach: the library read past the locks of transaction 77, in transaction 80.": Facts(
        transactions=(77, 80)
    ),
    "G1a: T3 (index 3, process 1) read what T9 (index 9, process 2) wrote.": Facts(further_ops=(9,)),
}


def write(path, content, *, is_older):
    content = msgspec.to_builtins(content)
    if is_older:
        content.pop("has_facts", None)
        content["schema_version"] = 1
    path.write_text(json.dumps(content))


@pytest.mark.parametrize("is_older", [True, False])
def test_only_the_results_of_an_earlier_release_are_searched(tmp_path, is_older):
    anomalies = [Anomaly(text.partition(":")[0], [3], text) for text in SENTENCES]
    known = AcceptedAnomaly("server-crash", "gap", "a link", "", count=1, anomalies=anomalies[:1])
    folder = RunFolder(tmp_path)
    write(folder.results, Results(verdicts=[Verdict("any", False, anomalies)], known=[known]), is_older=is_older)
    results = read_results(folder)
    expected = [facts if is_older else Facts() for facts in SENTENCES.values()]
    assert [anomaly.about for anomaly in (*results.anomalies(), *results.accepted())] == [*expected, expected[0]]


@pytest.mark.parametrize("is_older", [True, False])
def test_only_the_crashes_in_an_earlier_search_are_searched(tmp_path, is_older):
    result = FuzzResult(
        "docker", 1, "", "fail", [], crashes=[f"kv1 of --against crashed at 1.0 s (exit code 1). {PANIC}"]
    )
    write(tmp_path / "fuzz.json", result, is_older=is_older)
    (crash,) = read_result(tmp_path).loose_crashes()
    assert crash.facts == (Facts.of_crash("kv1 of --against", PANIC) if is_older else Facts())
