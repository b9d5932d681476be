"""The known bugs of TiKV's releases in stored runs: which ones a record proves, and which only look alike."""

import json
import shutil

import pytest
from msgspec.structs import replace

from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.checkers.shipped.runs import recognise_anomaly
from quorumquake.harness.core.broken_rule import Breach, BrokenRule
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.op import INFO, INVOKE, NEMESIS, OK, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.feature import CheckCase
from quorumquake.harness.features.known import Known
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.history.traced_request import StoreAnswer, TracedRequest
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.rules import RuleResults
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.run.stored import judge_run
from tests.harness.features.alone import unjoined
from tests.support.request_traces import write_trace

pytestmark = pytest.mark.usefixtures("nonsense")

NODES = {"kv1": "198.18.0.3:20160", "kv2": "198.18.0.4:20160"}
END = 120 * SECOND  # of the store that panics
LOGGED_AT = "[2027/01/02 06:24:16.257 +00:00]"
CONTEXT = '[context="(fsm/store.rs:1213) peer_id=>138, (fsm/store.rs:1213) region_id=>137"] '
BROKE = "rpc error: code = Unavailable desc = error reading from server: EOF"
TIMED_OUT = "context deadline exceeded"


def panic(message, file, context=""):
    return f'{LOGGED_AT} [FATAL] [lib.rs:570] ["{message}"] {context}[backtrace="0: x"] [location={file}:3720]'


ASSERTION = "assertion failed: read.read_index.is_some()"
OF_MASTER = panic(ASSERTION, "components/raftstore/src/store/peer.rs", CONTEXT)
OF_RELEASE = OF_MASTER.replace(CONTEXT, "")


def read(sent_s=-0.3, ended_s=-0.1, detail=BROKE, error="NoAnswer", **changes):
    """Return a follower read at read committed, with times in seconds from the end of the store."""
    answer = StoreAnswer(END + int(ended_s * SECOND), error, detail)
    modes = ("replica-read", "read-committed")
    request = TracedRequest("Get", END + int(sent_s * SECOND), modes=modes, store=NODES["kv1"], region=137)
    return replace(request, **{"answer": answer, **changes})


SNAPSHOT_READ = read(-0.2, modes=("replica-read",))


def describe(folder, version, **more):
    content = json.loads(folder.spec.read_text()) if folder.spec.exists() else {}
    description = {"nodes": NODES, "stores": dict.fromkeys(NODES, version), **more}
    content |= {"cluster": "pd://127.0.0.1:1", "client": "client-go", "description": description}
    folder.write_json(folder.spec, content)


@pytest.fixture(scope="module")
def valid_run(tmp_path_factory):
    out = str(tmp_path_factory.mktemp("valid"))
    return run(plan_run(make_spec("set", seed=1, nemesis="none", time_limit="1s", only_new=True, out=out)))


@pytest.fixture
def folder(valid_run, tmp_path):
    return RunFolder(shutil.copytree(valid_run.folder.path, tmp_path / "run"))


def crashed(folder, line, version="8.5.4"):
    """Let kv1 panic in a stored run with ``--only-new``; return the exit code, and the label of the crash."""
    describe(folder, version)
    folder.write_json(folder.exits, [ServerExit(END, "kv1", 1, "crash", [line], restarted=END + SECOND)])
    results = judge_run(folder)[0]
    (crash,) = (*results.anomalies(), *results.accepted())
    return results.exit_code, crash.recognised


@pytest.mark.parametrize(
    ("line", "requests"),
    [
        (OF_MASTER, [read()]),
        (OF_MASTER, [read(answer=None)]),
        (OF_MASTER, [read(-9, -4, TIMED_OUT), read(-2, -1.9, "", "", region=5)]),
        (OF_RELEASE, [read(), SNAPSHOT_READ]),
        (OF_RELEASE.replace("=components/", "=/workspace/source/tikv/components/"), [read(), SNAPSHOT_READ]),
    ],
    ids=["master", "killed client", "client gave up", "release", "absolute path"],
)
def test_a_panic_over_a_follower_read_at_read_committed_is_accepted(folder, line, requests):
    write_trace(folder, requests)
    code, label = crashed(folder, line)
    assert (code, label.id, label.relation) == (ExitCode.VALID, "read-index-panic", "matches")
    assert "v8.5.0 to v8.5.7" in label.sentence


NO_PROOFS = {
    "no trace": (OF_MASTER, []),
    "snapshot isolation": (OF_MASTER, [SNAPSHOT_READ]),
    "at the leader": (OF_MASTER, [read(modes=("read-committed",))]),
    "another store": (OF_MASTER, [read(store=NODES["kv2"])]),
    "another region": (OF_MASTER, [read(region=138), SNAPSHOT_READ]),
    "answered": (OF_MASTER, [read(error="", detail="")]),
    "refused": (OF_MASTER, [read(error="StaleCommand", detail="")]),
    "not delivered": (OF_MASTER, [read(detail="no available connections")]),
    "long before": (OF_MASTER, [read(-25, -20, TIMED_OUT)]),
    "afterwards": (OF_MASTER, [read(0.1, 0.2)]),
    "previous process": (OF_MASTER, [read(-8, -7), read(-2, -1.9, "", "", region=5)]),
    "another file": (OF_MASTER.replace("store/peer.rs", "store/read_queue.rs"), [read()]),
    "a longer name": (OF_MASTER.replace("=components/", "=/tikv/other-components/"), [read()]),
    "no region, and one read": (OF_RELEASE, [read()]),
    "no region, and no pair": (OF_RELEASE, [read(), replace(SNAPSHOT_READ, region=5)]),
}


@pytest.mark.parametrize(("line", "requests"), NO_PROOFS.values(), ids=NO_PROOFS)
def test_the_same_assertion_without_that_request_is_new(folder, line, requests):
    write_trace(folder, requests)
    code, label = crashed(folder, line)
    assert (code, label.id, label.relation) == (ExitCode.ANOMALY, "read-index-panic", "resembles")


OF_SCAN = panic("assertion failed: !__self.is_ended", "components/tidb_query_executors/src/util/scan_executor.rs")


@pytest.mark.parametrize(
    ("kind", "request_", "is_proved"),
    [
        ("lookup", read(type="Cop", start_ts=7), True),
        ("index", read(type="Cop", start_ts=7), False),
        ("lookup", read(type="Cop", start_ts=8), False),
        ("lookup", read(type="Cop", start_ts=7, store=NODES["kv2"]), False),
        ("lookup", read(type="Cop", start_ts=7, error="Locked", detail=""), False),
    ],
)
def test_a_panic_of_a_scan_is_known_only_with_an_unanswered_lookup(folder, kind, request_, is_proved):
    write_trace(folder, [request_])
    history = History.from_ops([Op(0, 0, 0, INVOKE, "read", {"select": {"kind": kind}, "ts": 7})], PlainEncoder())
    record = RunRecord(history, {"TiKV": ["8.5.8"]}, folder=folder, addresses={"kv1": [NODES["kv1"]]})
    crash = Anomaly("server-crash", [], "", end_ns=END, facts=Facts.of_crash("kv1", OF_SCAN))
    label = recognise_anomaly(crash, record, {})
    assert (label.id, label.relation) == ("index-lookup-panic", "matches" if is_proved else "resembles")


@pytest.mark.parametrize("version", ["7.5.4", "8.4.0"])
def test_a_release_from_before_the_bug_is_not_said_to_have_it(folder, version):
    write_trace(folder, [read(), SNAPSHOT_READ])
    assert crashed(folder, OF_RELEASE, version) == (ExitCode.ANOMALY, None)


@pytest.mark.parametrize(
    ("line", "names", "having", "lacking"),
    [
        (panic("assertion failed: cached_last < trunc_to_idx", "a.rs"), "17868 v8.5.2", "8.5.1", ["7.5.7", "8.5.2"]),
        (panic("assertion failed", "components/cdc/src/delegate.rs"), "18498 v8.5.4", "8.5.3", ["8.1.2", "8.5.4"]),
        (panic("assertion failed", "components/cdc/src/delegate.rs"), "18142 v7.5.6", "7.5.5", ["9.0.0-beta.2"]),
    ],
)
def test_a_panic_names_its_issue_and_fix_only_on_releases_that_have_it(folder, line, names, having, lacking):
    code, label = crashed(folder, line, having)
    assert (code, label.relation) == (ExitCode.ANOMALY, "resembles")
    assert all(name in text for name in names.split() for text in (label.sentence, label.brief))
    assert [crashed(folder, line, version)[1] for version in lacking] == [None] * len(lacking)


NO_SNAPSHOT = panic(
    r"unexpected error: Store(Other(\"[components/raftstore/src/store/peer_storage.rs:566]: failed to get snapshot "
    r"after 5 times\")), raft_id: 14, region_id: 12",
    "/root/.cargo/git/checkouts/raft-rs-42b8049ef2e3af07/0d01b20/src/raft.rs",
)
FAILED = '[ERROR] [snap_gen.rs:147] ["failed to generate snap!!!"] [err="No space left on device"] [region_id=12]'


@pytest.mark.parametrize(
    ("filled", "log", "is_proven"),
    [
        ("kv1", [*[FAILED] * 5, NO_SNAPSHOT], True),
        ("kv2", [*[FAILED] * 5, NO_SNAPSHOT], False),
        ("kv1", [*[FAILED] * 4, FAILED.replace("No space left", "Corruption"), NO_SNAPSHOT], False),
        ("kv1", [*[FAILED.replace("=12", "=120")] * 5, NO_SNAPSHOT], False),
        ("kv1", [NO_SNAPSHOT, *[FAILED] * 5], False),
        ("kv1", [*[FAILED] * 5, "[FATAL] an earlier panic", NO_SNAPSHOT], False),
        ("kv1", None, False),
    ],
)
def test_a_panic_over_a_snapshot_is_accepted_only_if_our_full_disk_failed_it(folder, valid_run, filled, log, is_proven):
    done = {"id": 1, "targets": [filled], "evidence": {"verified": True}}
    steps = [(110, "start", {"id": 1}), (111, "start", done), (129, "stop", {"id": 1}), (130, "stop", done)]
    with (folder.path / "history.jsonl").open("a") as file:
        for index, (second, verb, value) in enumerate(steps, valid_run.history.n):
            entry = {"index": index, "time": second * SECOND, "process": NEMESIS, "type": INFO}
            print(json.dumps(entry | {"f": f"{verb}-disk-full", "value": value}), file=file)
    if log:
        folder.logs.mkdir(exist_ok=True)
        (folder.logs / "kv1.log").write_text("\n".join(log))
    code, label = crashed(folder, NO_SNAPSHOT)
    assert (code, label.id) == (ExitCode.VALID if is_proven else ExitCode.ANOMALY, "full-disk-snapshot-panic")


NO_PROGRESS = panic(
    "called `Option::unwrap()` on a `None` value", "components/raftstore/src/store/worker/check_leader.rs"
)
STARTS = '[2027/01/02 06:23:00.000 +00:00] [INFO] ["starts destroy"] [is_peer_initialized=true] [peer_id=14]'
ENDS = '[2027/01/02 06:23:01.000 +00:00] [INFO] ["peer destroy itself"] [peer_id=14]'


@pytest.mark.parametrize(
    ("log", "is_proven"),
    [
        ([STARTS, NO_PROGRESS], True),
        ([STARTS, ENDS.replace("=14", "=15"), NO_PROGRESS], True),
        ([STARTS, ENDS.replace("23:01", "24:15"), NO_PROGRESS], True),
        ([STARTS, ENDS, NO_PROGRESS], False),
        ([STARTS.replace("true", "false"), NO_PROGRESS], False),
        ([STARTS, "Welcome to TiKV", NO_PROGRESS], False),
        ([NO_PROGRESS, STARTS], False),
    ],
)
def test_a_panic_over_a_safe_timestamp_is_accepted_only_beside_a_destroyed_replica(folder, log, is_proven):
    folder.logs.mkdir(exist_ok=True)
    (folder.logs / "kv1.log").write_text("\n".join(log))
    code, label = crashed(folder, NO_PROGRESS, "9.0.0-beta.2")
    assert (code, label.id) == (ExitCode.VALID if is_proven else ExitCode.ANOMALY, "safe-ts-of-destroyed-peer")


def amended(folder, results, ops=(), workload="bank", **options):
    spec = make_spec(workload, cluster="pd://127.0.0.1:1", client="client-go", only_new=True, **options)
    case = CheckCase(
        History.from_ops(list(ops) or [Op(0, 0, 0, INVOKE, "read")], PlainEncoder()), None, None, folder, None
    )
    return unjoined(Known, spec).amend(results, case)


def verdict_with(name, message="", ops=()):
    anomaly = Anomaly(name, list(ops), "", facts=Facts(message=message))
    verdict = Verdict("any", False, anomalies=[anomaly], counts={name: 1}, rest=True)
    return Results(verdicts=[verdict])


@pytest.mark.parametrize(
    ("version", "commit", "setting", "is_like"),
    [
        ("8.1.2", "one-phase", "true", True),
        ("7.5.5", "mixed", "true", True),
        ("8.5.1", "one-phase", "true", True),
        ("7.5.6", "one-phase", "true", False),
        ("8.5.2", "one-phase", "true", False),
        ("8.1.2", "async", "true", False),
        ("8.1.2", "one-phase", "false", False),
    ],
)
def test_an_outdated_answer_is_labelled_but_never_accepted(tmp_path, version, commit, setting, is_like):
    folder = RunFolder(tmp_path)
    describe(folder, version, settings={"tikv": [f"storage.enable-async-apply-prewrite = {setting}"]})
    found = verdict_with("outdated-answer")
    (anomaly,) = amended(folder, found, workload="weak-reads", commit=commit).anomalies()
    sentence = anomaly.recognised.sentence if anomaly.recognised else ""
    assert all(words in sentence for words in ("resembles", "18117", "v7.5.6 and v8.5.2")) == is_like


@pytest.mark.parametrize(
    ("version", "for_update_ts", "count", "relation"),
    [
        ("7.5.1", 0, 1, "matches"),
        ("7.5.1", 8, 1, "resembles"),  # these releases do protect a pessimistic transaction
        ("7.5.1", 0, 201, "resembles"),  # the results lack some breaches
        ("7.5.2", 0, 1, "regression"),
        ("8.1.0", 8, 1, None),
    ],
)
def test_an_unprotected_rollback_is_known_for_optimistic_transactions(
    tmp_path, version, for_update_ts, count, relation
):
    folder = RunFolder(tmp_path)
    describe(folder, version)
    write_trace(folder, [TracedRequest("Prewrite", 1, start_ts=7, for_update_ts=for_update_ts)])
    broken = BrokenRule("rollback-protected", "", count, [Breach("It lost its lock.", 2, 5, [], start_ts=7)])
    results = amended(folder, Results(rules=RuleResults(broken=[broken])))
    label = results.rules.broken[0].recognised
    assert (label and label.relation) == relation
    assert bool(results.known) == (relation == "matches")
    assert label is None or all(words in label.sentence for words in ("16620", "v7.5.2"))


@pytest.mark.parametrize(
    ("errors", "is_proven"),
    [
        (["StaleCommand", "NotLeader"], True),
        (["NotLeader"], False),
        (["StaleCommand", "NoAnswer"], False),
        (["StaleCommand", ""], False),
        ([], False),
    ],
)
def test_a_false_failure_is_accepted_if_stale_command_was_its_only_unclear_answer(tmp_path, errors, is_proven):
    folder = RunFolder(tmp_path)
    describe(folder, "8.5.4")
    answers = [StoreAnswer(sent + 1, error) for sent, error in enumerate(errors)]
    write_trace(folder, [TracedRequest("Commit", each.time - 1, start_ts=7, answer=each) for each in answers])
    notes = {"start_ts": 7, "client_said": {"library": "client-go", "error": "loadRegion from PD failed"}}
    ops = [Op(0, 0, 0, INVOKE, "add", 1), Op(1, 9, 0, INFO, "add", 1, ext=notes), Op(2, 9, 1, INVOKE, "read")]
    ops.append(Op(3, 10, 1, OK, "read", [1]))
    results = amended(folder, verdict_with("false-failure", "loadRegion from PD failed", [0]), ops)
    assert (bool(results.known), bool(results.anomalies())) == (is_proven, not is_proven)
