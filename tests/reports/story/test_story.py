"""The story of a finding names the facts that distinguish its causes, and claims no more than was recorded."""

import msgspec
import pytest

from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.time import MILLISECOND as MS
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.mvcc_records import Capture, KeyRecords, Region, ReplicaRecords, WriteRecord
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.history.traced_request import MetLock
from quorumquake.reports.run import story as build
from quorumquake.reports.run.html import render_report
from quorumquake.reports.statistics.overview import overview
from tests.reports import made
from tests.reports.finding import COMMIT_TS, KEY, OLD_TS, READ_TS, REGION, START_TS, Finding, request
from tests.support.broken_rules import broken, rules_with

pytestmark = pytest.mark.usefixtures("nonsense")

ASYNC = request("Prewrite", 300, {"min_commit_ts": COMMIT_TS}, modes=("async",))
TWO_PHASE = request("Prewrite", 300)
COMMIT = request("Commit", 800, commit_ts=COMMIT_TS)
ELECTED = "became leader at term 7"
RESIGNED = "became follower at term 7, from_role=Leader"
OLD, DUE = WriteRecord("Put", OLD_TS, OLD_TS + 1), WriteRecord("Put", START_TS, COMMIT_TS)


def check(ms, action, **fields):
    status = "rolled-back" if "Rollback" in action else "locked"
    return request("CheckTxnStatus", ms, {"action": action, "status": status}, owner_ts=START_TS, **fields)


def replica(node, writes, applied=(5, 5), **fields):
    position = {"applied_index": applied[0], "applied_index_after": applied[1]}
    return ReplicaRecords(1, node, writes=writes, region=Region(REGION, 1, 1), state="Normal", **position, **fields)


def save(finding, replicas, safe_point=0, key=KEY):
    capture = Capture("after-check", 2_000 * MS, safe_point, [KeyRecords(key, replicas=replicas)])
    finding.folder.records.write_bytes(msgspec.json.encode([capture]))


@pytest.fixture
def finding(tmp_path):
    return Finding(tmp_path)


def test_without_evidence_it_has_the_direct_anomaly_and_says_what_is_missing(finding):
    story = finding.story()
    assert (story.anomaly, story.title, story.has_evidence) == (1, "Stale read: account 0", False)
    assert [txn.timestamps for txn in story.transactions] == ["start_ts 93000", "start_ts 92000, commit_ts 92001"]
    assert len(story.missing) == 3


@pytest.mark.parametrize(
    ("found", "named"),
    [
        ([broken(region=REGION)], "one-vote"),
        ([broken(region=REGION + 1)], ""),
        ([broken(region=REGION, time_ns=60_000 * MS)], ""),
        ([broken(region=REGION, time_ns=MS), broken("one-lock", key=KEY.hex())], "one-lock"),
        ([broken("one-lock", key=KEY.hex(), time_ns=MS), broken("safe-ts", start_ts=START_TS)], "safe-ts"),
        ([broken("safe-ts", "forgotten-lock", REGION, key=KEY.hex(), start_ts=OLD_TS)], ""),
    ],
)
def test_the_closest_earlier_breach_is_the_likely_cause(finding, found, named):
    results = msgspec.structs.replace(finding.results(), rules=rules_with(*found))
    finding.results = lambda: results
    story = finding.story(ASYNC, request("Get", 303))
    assert named in story.cause
    assert bool(story.cause) == bool(named)
    assert ("likely cause" in render_report(results, finding.history(), folder=finding.folder)) == bool(named)


def test_a_forgotten_lock_is_named_but_is_no_likely_cause(finding):
    rules = rules_with(broken("safe-ts", "forgotten-lock", start_ts=START_TS))
    results = msgspec.structs.replace(finding.results(), rules=rules)
    finding.results = lambda: results
    cause = finding.story(ASYNC, request("Get", 303)).cause
    assert "forgotten-lock" in cause
    assert "likely cause" not in cause


CAUSES = {
    "not to have included this read": ([request("Get", 200), ASYNC], []),
    "seems to have passed the lock": ([ASYNC, request("Get", 303)], []),
    "raise its max_ts from PD": ([request("Get", 200, store="kv2"), ASYNC], [(250, "kv1", ELECTED)]),
    "safe timestamp": ([ASYNC, request("Get", 400, store="kv2", modes=("stale-read",))], []),
    "answered locally": ([request("Get", 200, store="kv2", modes=("replica-read",)), ASYNC], []),
    "when it stepped down": (
        [ASYNC, request("Get", 400, store="kv2")],
        [(250, "kv1", ELECTED), (260, "kv2", RESIGNED)],
    ),
    "must apply the log": ([ASYNC, request("Scan", 400, store="kv2", modes=("replica-read",))], [(9, "kv1", ELECTED)]),
    "should have expired": ([ASYNC, request("Get", 400, store="kv2")], [(250, "kv1", ELECTED)]),
    "give up at the transfer": (
        [ASYNC, request("Get", 400, store="kv2")],
        [(240, "kv2", "sends MsgTimeoutNow to 4"), (250, "kv1", ELECTED)],
    ),
    "since that snapshot": (
        [ASYNC, request("Get", 400, store="kv2")],
        [(330, "kv2", "restored snapshot"), (350, "kv2", ELECTED)],
    ),
    "rollback record": ([check(200, "LockNotExistRollback"), ASYNC, request("Get", 400)], []),
    "must not roll back": ([ASYNC, check(350, "TTLExpireRollback"), request("Get", 400)], []),
    "CommitTsExpired": ([TWO_PHASE, check(350, "MinCommitTSPushed"), request("Get", 400), COMMIT], []),
}


@pytest.mark.parametrize("cause", CAUSES)
def test_the_order_of_requests_and_events_suggests_one_cause(finding, cause):
    requests, lines = CAUSES[cause]
    for line in lines:
        finding.log(*line)
    finding.log(390, "kv3", ELECTED, region=77)
    story = finding.story(*requests)
    assert [cause for cause in CAUSES if cause in " ".join(story.inferred)] == [cause]
    assert "seems" not in " ".join(story.observed)
    assert sum(step.is_central for step in story.steps if not step.who.startswith("kv")) == len(requests)
    assert "kv3" not in {line.node for line in story.logs}


@pytest.mark.parametrize(
    "requests",
    [
        [request("Get", 200), TWO_PHASE],
        [request("Get", 200), request("Prewrite", 300, {"min_commit_ts": READ_TS + 1})],
        [TWO_PHASE, check(350, "TTLExpireRollback"), request("Get", 400)],
        [ASYNC, check(350, "TTLExpireRollback", modes=("force-sync-commit",))],
        [check(200, "LockNotExistRollback"), request("Prewrite", 300, {"error": "Conflict"})],
        [TWO_PHASE, check(350, "MinCommitTSPushed"), request("Commit", 800, commit_ts=READ_TS + 1)],
    ],
)
def test_a_store_that_follows_the_protocol_is_not_suspected(finding, requests):
    assert finding.story(*requests).inferred == []


@pytest.mark.parametrize(
    ("other", "safe_point", "differs"),
    [
        (replica("kv2", [OLD]), 0, ["kv2"]),
        (replica("kv2", [OLD]), COMMIT_TS, []),
        (replica("kv2", [OLD]), None, []),
        (replica("kv2", [OLD], applied=(4, 4)), 0, []),
        (replica("kv2", [OLD], applied=(5, 6)), 0, []),
        (replica("kv2", [OLD], cut="too many"), 0, []),
        (replica("kv2", [WriteRecord("Put", 99_000, 99_001, omitted_before=1), OLD]), 0, []),
    ],
)
def test_replicas_differ_only_above_the_safe_point_and_at_one_index(finding, other, safe_point, differs):
    save(finding, [replica("kv1", [DUE, OLD]), other], safe_point)
    marked = [(row.writer, row.mark, row.differs) for row in finding.story().versions[0].rows if row.mark]
    assert marked == [("T2", "was due", differs), ("T1", "read by T3", [])]


def test_the_rollback_of_a_committed_transaction_should_not_exist(finding):
    save(finding, [replica("kv1", [WriteRecord("Rollback", START_TS, START_TS), OLD])])
    marks = [row.mark for row in finding.story().versions[0].rows]
    assert marks == ["was due", "should not exist: T2 committed", "read by T3"]


def test_a_deleted_cold_key_that_returns_points_to_garbage_collection(finding):
    for number, do, ts in ((1, "delete", START_TS - 5), (2, "get", READ_TS)):
        for done in ({}, {"ts": ts}):
            finding.bank.add((1_000 + number) * MS, "nemesis", "info", "cold-keys", {"id": number, "do": do, **done})
    finding.anomalies = [Anomaly("cold-key-changed", [6, 8], "", facts=Facts(keys=(1,)))]
    replicas = [replica("kv1", [WriteRecord("Del", START_TS, COMMIT_TS), OLD]), replica("kv2", [OLD])]
    save(finding, replicas, READ_TS, b"qq/cold-keys/run/key/001")
    story = finding.story()
    assert story.title.endswith(": cold key 1")
    assert "step 1 was on kv1, but not on kv2. It is below the safe point" in story.observed[0]
    assert "delete mark" in story.inferred[0]


def test_a_crash_has_its_panic_its_backtrace_and_the_events_of_its_region(finding):
    end = ServerExit(500 * MS, "kv1", 1, "crash", ['[FATAL] ["[region 7] 8 gap"] [backtrace="0: apply\\n1: poll\\n"]'])
    finding.crash(end)
    finding.log(400, "kv1", "restored snapshot")
    finding.log(600, "kv2", ELECTED)
    story = finding.story()
    assert (story.crash.panic, story.crash.backtrace) == ('[FATAL] ["[region 7] 8 gap"]', ["0: apply", "1: poll"])
    assert [step.what for step in story.steps] == ["restored a Raft snapshot"]


def test_damaged_evidence_costs_only_its_own_part(finding, monkeypatch):
    finding.folder.records.write_text("[{")
    story = finding.story(ASYNC)
    assert story.steps
    assert story.missing[0].startswith("The MVCC records cannot be shown")
    monkeypatch.setattr(build, "find_focus", None)
    assert "incomplete" in build.build_story(finding.folder, finding.results(), finding.history()).missing[0]


@pytest.mark.long
def test_report_and_terminal_lead_with_the_faults_that_touched_it(finding):
    finding.bank.fault("kill", 200 * MS, 300 * MS, ["kv9"], {})
    finding.bank.fault("split", 200 * MS, 200 * MS, ["kv1"], {"region": 77})
    finding.bank.fault("merge", 200 * MS, 200 * MS, ["kv2"], {"region": 5, "into": REGION})
    finding.log(400, "kv1", f"<b>conflict of {START_TS}", region=77)
    save(finding, [replica("kv1", [DUE, OLD])])
    story = finding.story(request("Get", 200), request("Prewrite", 300, faults=(("late", 150),)))
    assert [fault.kind for fault in story.touching] == ["requests", "merge"]
    results, history = finding.results(), finding.history()
    first_screen, _, folded = render_report(results, history, folder=finding.folder).partition("<details")
    for text in (first_screen, " ".join(made.details(results, overview(history), story=story).split())):
        assert "Stale read: account 0" in text
        assert "Prewrite of account 0: timed out, and delivered 150 ms late" in text
        assert "kv9" not in text
    assert "was due" in first_screen
    assert "kv9 was killed" in folded
    assert "&lt;b&gt;conflict of 92000" in folded


def test_a_wrong_total_leads_to_the_transfer_whose_client_died(finding):
    time, order, op = finding.bank.entries[3]
    finding.bank.entries[3] = (time, order, op.replace(type="info", value=finding.bank.entries[2][2].value))
    finding.anomalies = [Anomaly("wrong-total", [3], "A read saw 201.", rules_out=["snapshot-isolation"])]
    met = request("Get", 320, {"error": "Locked", "locks": (MetLock(START_TS, KEY, kind="Put", is_async=True),)})
    story = finding.story(msgspec.structs.replace(ASYNC, answer=None), met, check(350, "TTLExpireRollback"))
    assert story.title == "Wrong total: account 0"
    assert [(txn.label, txn.start_ts) for txn in story.transactions] == [("T3", READ_TS), ("T2", START_TS)]
    assert "must not roll back" in story.inferred[0]


def test_a_second_prewrite_after_a_snapshot_shows_a_lost_lock(finding):
    finding.log(330, "kv2", "restored snapshot")
    rival = request("Prewrite", 400, store="kv2", process=3, start_ts=READ_TS)
    story = finding.story(request("Get", 200), TWO_PHASE, rival)
    assert "reported no conflict" in " ".join(story.observed)
    assert story.inferred == ["The lock seems to be missing on kv2 since that snapshot."]
