"""Checkers put what an anomaly is about into its facts, and all readers work although each sentence is nonsense.

The tests of single proofs and stories use the same switch.
"""

from unittest import mock

import msgspec
import pytest

import quorumquake as qq
from quorumquake.checkers.library.blame import Causes
from quorumquake.checkers.library.mistakes import LibraryMistakes, NotedMistake
from quorumquake.checkers.run.server_exits import ServerExits
from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.checkers.shipped.runs import recognise_anomaly
from quorumquake.checkers.stalls.settling import find_stuck_locks
from quorumquake.harness.check.findings import finding_of
from quorumquake.harness.core.credentials import without_secrets
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.op import INFO, INVOKE, NEMESIS, OK, SETTLE, Op
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.library import Mistake
from quorumquake.harness.records.results import AcceptedAnomaly, Results
from quorumquake.harness.records.stalls.settling import LockId, SettleResult, SurvivingLock
from quorumquake.reports.bug_report.redaction import without_cluster_details
from quorumquake.reports.run.warnings import warnings_of
from quorumquake.reports.story.proofs import show_anomalies
from quorumquake.reports.words.operations import Traces
from tests.support.nonsense import NONSENSE

pytestmark = pytest.mark.usefixtures("nonsense")

TS = 471474733239763168
CALLS = [Op(0, at, at // 2, OK if at % 2 else INVOKE, "read") for at in range(4)]
HISTORY = History.from_ops(CALLS, PlainEncoder())
PANIC = '[FATAL] [lib.rs:480] ["[region 7] no key 7573657231, password=hunter2"] [location=src/peer.rs:10]'


def crashes(*nodes):
    return ServerExits([ServerExit(5, node, 1, "crash", [PANIC], 9) for node in nodes]).check(HISTORY, None)


def test_a_crash_has_its_server_its_region_its_panic_and_the_place():
    (anomaly,) = crashes("kv2").anomalies
    assert anomaly.explanation == NONSENSE
    assert anomaly.about == Facts(nodes=("kv2",), regions=(7,), message=PANIC, place="src/peer.rs:10")
    assert finding_of(anomaly).signature == "[region *] no key *, password=hunter* [location=src/peer.rs:10]"


def test_json_has_only_the_facts_that_are_set():
    assert "facts" not in msgspec.to_builtins(Anomaly("a", [], ""))
    assert msgspec.to_builtins(Anomaly("a", [], "", facts=Facts(kind="b")))["facts"] == {"kind": "b"}


def test_a_bug_report_hides_in_the_facts_what_it_hides_in_the_sentence():
    crash = msgspec.json.decode(msgspec.json.encode(crashes("kv2").anomalies))
    assert "7573657231" in str(without_secrets(crash))
    assert "hunter2" not in str(without_secrets(crash))
    assert "7573657231" not in str(without_cluster_details(crash))
    other = {"name": "false-failure", "facts": {"message": "key not in region, start_key: theirs"}}
    assert "theirs" not in str(without_cluster_details(other))


def test_only_the_exit_of_an_accepted_crash_gets_no_warning():
    verdict = crashes("kv1", "kv2")
    known = AcceptedAnomaly("server-crash", "", "a link", "", count=1, anomalies=verdict.anomalies[:1])
    results = Results(valid=True, verdicts=[Verdict("servers", True, details=verdict.details)], known=[known])
    (warning,) = warnings_of(results)
    assert ("kv1" in str(warning), "kv2" in str(warning)) == (False, True)


def causes_of(mistake):
    return Causes(HISTORY, [NotedMistake(0, mistake)], [], is_whole=False, spoiled=[])


@pytest.mark.parametrize(("start_ts", "is_blamed"), [(TS, True), (TS + 1, False)])
def test_a_library_is_blamed_for_the_lock_of_the_transaction_that_it_has_torn(start_ts, is_blamed):
    stuck = SurvivingLock(LockId('"k"', "Put", TS, 0), 1_000, 1_000_000)
    settled = msgspec.to_builtins(
        SettleResult(regions=1, replicas=3, resolved=0, alive=0, survivors=[stuck], unsettled=[])
    )
    steps = [Op(0, 5, NEMESIS, INFO, SETTLE, {}), Op(0, 6, NEMESIS, INFO, SETTLE, settled)]
    history = History.from_ops([*CALLS, *steps], PlainEncoder())
    (anomaly,) = qq.Invariant("settling", find_stuck_locks).check(history, None).anomalies
    mistake = Mistake("wrong-write", "dropped-write", "", "torn", start_ts)
    assert (causes_of(mistake).find("settling", anomaly) == mistake) == is_blamed


@pytest.mark.parametrize(("kind", "is_blamed"), [("success", True), ("throughput", True), ("replicas", False)])
def test_a_library_is_not_blamed_for_missing_replicas(kind, is_blamed):
    anomaly = Anomaly("slow-recovery", [], "", facts=Facts(kind=kind))
    assert bool(causes_of(Mistake("unresolved-lock", "async lock", "")).find("recovery", anomaly)) == is_blamed


def test_a_mistake_has_its_kind_and_the_owner_of_the_lock_that_it_ignored():
    facts = {"rule": "misread", "breaches": [{"rule": "passed-lock", "owner": {"start_ts": 5}}]}
    noted = NotedMistake(0, Mistake("wrong-result", "snapshot", "text", start_ts=9, facts=facts))
    (anomaly,) = LibraryMistakes("a library", [noted]).check(HISTORY, qq.CheckContext()).anomalies
    assert (anomaly.about.kind, anomaly.about.transactions) == ("snapshot", (9, 5))


@pytest.mark.parametrize(
    ("kind", "bug"),
    [("async lock", "rust-async-not-recovered"), ("two-phase lock", "rust-lock-without-primary"), ("other lock", None)],
)
def test_a_symptom_depends_on_the_kind(kind, bug):
    noted = NotedMistake(0, Mistake("unresolved-lock", kind, "text"))
    (anomaly,) = LibraryMistakes("a library", [noted]).check(HISTORY, qq.CheckContext()).anomalies
    label = recognise_anomaly(anomaly, RunRecord(HISTORY, {"client-rust": ["0.4.0"]}), {})
    assert (label and label.id) == bug


def test_a_proof_with_traces_also_shows_the_further_operations():
    results = Results(
        valid=False, verdicts=[Verdict("a", False, [Anomaly("a", [0], "", facts=Facts(further_ops=(2,)))])]
    )
    (shown,) = show_anomalies(HISTORY, results, mock.Mock(), Traces("seed"))
    assert [op.index for op in shown.ops] == [0, 2]


def test_the_check_of_a_user_may_yield_facts():
    found = [("a", [1], "without"), ("b", [1], "with", qq.Facts(keys=(7,)))]
    verdict = qq.Invariant("own", lambda _: found).check(HISTORY, None)
    assert [(each.ops, each.about.keys) for each in verdict.anomalies] == [([0], ()), ([0], (7,))]


@pytest.mark.long
@pytest.mark.parametrize(("workload", "options"), [("bank", {"epoch_size": 100}), ("append", {})])
def test_the_anomalies_of_a_run_name_their_keys(judged, workload, options):
    results, _ = judged(workload=workload, bug="skip-write-conflict", nemesis="none", seed=1, time_limit=5, **options)
    lost = [each for each in results.anomalies() if each.name == "lost-update"]
    assert lost
    assert all(each.about.keys for each in lost)
