"""Headline and story tell the same incident, and an inference yields to the facts that contradict it."""

import re

import msgspec
import pytest

from quorumquake.harness.core.time import MILLISECOND as MS
from quorumquake.harness.core.verdict import Incident, NamedStores
from quorumquake.harness.history.mvcc_records import LockRecord
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.history.traced_request import MetLock
from quorumquake.reports.run.html import render_report
from quorumquake.reports.run.story import build_story
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.words.verdicts import first_finding
from tests.reports import made
from tests.reports.finding import COMMIT_TS, KEY, READ_TS, START_TS, Finding, request
from tests.reports.story.test_story import ASYNC, COMMIT, DUE, ELECTED, OLD, RESIGNED, TWO_PHASE, check, replica, save

pytestmark = pytest.mark.usefixtures("nonsense")

SCAN = request("Scan", 400, keys=())
ON_KV2 = request("Get", 400, store="kv2")
SNAPSHOT = [(330, "kv2", "restored snapshot"), (340, "kv2", ELECTED)]


def met_lock(ms, *, is_async=False, **fields):
    lock = MetLock(START_TS, KEY, kind="Put", is_async=is_async)
    return request("Get", ms, {"error": "Locked", "locks": (lock,)}, **fields)


@pytest.fixture
def finding(tmp_path):
    return Finding(tmp_path)


def test_a_leader_that_accepted_the_prewrite_did_not_lack_the_write(finding):
    story = finding.story(TWO_PHASE, SCAN, COMMIT)
    assert "kv1 itself had accepted T2's Prewrite" in story.observed[1]
    assert story.inferred == ["kv1 had the lock, so its Scan seems to have passed over it."]


# The requests, the lines of the logs, the guess that these contradict, and the one that remains.
CONTRADICTED = {
    "own prewrite": ([TWO_PHASE, SCAN], [], "lacked", "may also have lost the lock"),
    "own commit": ([TWO_PHASE, request("Commit", 350, commit_ts=COMMIT_TS), SCAN], [], "lacked", "had the version"),
    "lock shown before": ([ASYNC, met_lock(350, store="kv2"), ON_KV2], [], "lacked", "passed over"),
    "lock gone later": ([ASYNC, SCAN, request("Commit", 800, {"error": "TxnLockNotFound"})], [], "passed", "lost it"),
    "stale read with the lock": ([ASYNC, request("Get", 400, modes=("stale-read",))], [], "safe", "passed over"),
    "old leader with the lock": ([ASYNC, SCAN], [(350, "kv2", ELECTED)], "lease", "passed over"),
    "lock shown after a snapshot": ([ASYNC, met_lock(350, store="kv2"), ON_KV2], SNAPSHOT, "snapshot", "passed over"),
    "snapshot of another region": (
        [ASYNC, request("Prewrite", 301, keys=(b"qq/other",), region=8), ON_KV2],
        [(330, "kv2", "restored snapshot", 8)],
        "snapshot",
        "lacked",
    ),
    "lock older than its last prewrite": ([met_lock(200), request("Get", 250), ASYNC], [], "max_ts", "passed over"),
    "lock in another store's memory": ([ASYNC, request("Get", 303, store="kv2")], [], "in memory", "another store"),
    "max_ts was updated": (
        [request("Get", 200, store="kv2"), ASYNC],
        [(250, "kv1", ELECTED), (260, "kv1", "succeed to update max timestamp")],
        "must raise",
        "too low",
    ),
    "lock before the rollback": (
        [met_lock(320), check(350, "LockNotExistRollback"), request("Prewrite", 345)],
        [],
        "rollback record",
        "",
    ),
    "ignored lock": ([ASYNC, request("Get", 400, modes=("stale-read",), ignored_locks=(START_TS,))], [], "safe", ""),
    "commit above the read": (
        [TWO_PHASE, ON_KV2, request("Commit", 800, commit_ts=READ_TS + 1)],
        [(350, "kv1", ELECTED)],
        "lease",
        "",
    ),
    "fell back to two phases": ([ASYNC, met_lock(320), check(350, "TTLExpireRollback")], [], "async", ""),
    "commit before the push": ([TWO_PHASE, COMMIT, check(850, "MinCommitTSPushed")], [], "CommitTsExpired", ""),
    "push of another key": (
        [TWO_PHASE, check(350, "MinCommitTSPushed", keys=(b"qq/other",)), COMMIT],
        [],
        "CommitTsExpired",
        "",
    ),
}


@pytest.mark.parametrize("case", CONTRADICTED)
def test_an_inference_yields_to_a_fact_that_contradicts_it(finding, case):
    requests, lines, wrong, right = CONTRADICTED[case]
    for line in lines:
        finding.log(*line)
    inferred = " ".join(finding.story(*requests).inferred)
    assert wrong not in inferred
    assert right in inferred if right else not inferred


def test_a_store_that_accepted_a_write_was_the_leader_whatever_the_logs_lack(finding):
    finding.log(200, "kv1", RESIGNED)
    finding.log(210, "kv2", ELECTED)
    observed = " ".join(finding.story(TWO_PHASE, SCAN).observed)
    assert not any(words in observed for words in ("kv2", "stepped down", "replaced"))


def test_the_saved_records_decide_between_a_lost_lock_and_a_passed_one(finding):
    save(finding, [replica("kv1", [OLD], lock=LockRecord("Put", START_TS, KEY))])
    assert finding.story(TWO_PHASE, SCAN).inferred[0].endswith("passed over it.")
    save(finding, [replica("kv1", [OLD]), replica("kv2", [DUE, OLD])])
    assert finding.story().inferred[0].endswith("seems to have lost it.")


def test_a_power_loss_may_have_taken_the_lock(finding):
    finding.bank.fault("store-power-loss", 320 * MS, 380 * MS, ["kv1"], {})
    assert "lost power" in finding.story(TWO_PHASE, SCAN).inferred[0]


@pytest.mark.parametrize(
    ("line", "restarted", "blames_data"),
    [("bad log entry", None, True), ("bad log entry", 900 * MS, False), ("Address already in use", None, False)],
)
def test_a_failed_start_blames_unsynced_data_only_without_another_cause(finding, line, restarted, blames_data):
    finding.bank.fault("store-power-loss", 320 * MS, 380 * MS, ["kv1"], {})
    end = ServerExit(500 * MS, "kv1", 1, "crash", [f'[FATAL] ["{line}"]'], restarted, failed_starts=2)
    finding.crash(end)
    story = finding.story()
    assert "lost power" in story.observed[0]
    assert bool(story.inferred) is blames_data


def stale_reads(stores, ops, proof):
    sentence = f"{stores} answered {len(ops)} reads with outdated values."
    named = NamedStores(re.findall(r"kv\d+", stores), False, f"{len(ops)} reads returned outdated values.")
    return Incident("stale-reads", sentence, ops=ops, proof=proof, count=len(ops), named=named)


def pages(finding, incidents):
    """Return the text of the terminal before the proof, and that of the report before its first fold."""
    finding.story(TWO_PHASE, SCAN, COMMIT)
    results, history = msgspec.structs.replace(finding.results(), incidents=incidents), finding.history()
    story = build_story(finding.folder, results, history)
    assert first_finding(results).startswith(story.title.partition(":")[0])
    terminal = " ".join(made.details(results, overview(history), story=story).split())
    report = render_report(results, history, folder=finding.folder).partition("<details")[0]
    return terminal.partition("The proof:")[0], report


@pytest.mark.long
@pytest.mark.parametrize("proof", [[], [0]])
def test_the_headline_passes_over_an_incident_that_has_no_anomaly_of_its_own(finding, proof):
    for page in pages(finding, [stale_reads("kv2 and kv3", [7, 8, 9], proof), stale_reads("kv1", [3, 5], [1])]):
        assert "kv1 answered 2 reads" in page
        assert "kv3" not in page


@pytest.mark.long
def test_the_headline_names_no_stores_that_the_trace_contradicts(finding):
    for page in pages(finding, [stale_reads("kv2 and kv3", [3, 5], [0, 1])]):
        assert "2 reads returned outdated values" in page
        assert "kv3" not in page


def test_the_story_stays_with_the_incident_of_the_headline(finding):
    lost = Incident("lost-writes", "9 transfers are lost.", ops=[3], proof=[0], count=9)
    results = msgspec.structs.replace(finding.results(), incidents=[lost, stale_reads("kv1", [3, 5], [1])])
    assert build_story(finding.folder, results, finding.history()).anomaly == 0
