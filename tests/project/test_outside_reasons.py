"""Which runs the tests with real servers repeat, on made-up run folders."""

import datetime as dt
import json

import pytest

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Edge, Verdict
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.leaders import LEADERS
from quorumquake.harness.records.results import Results
from tests.support.outside_reasons import require_outside_reason, trouble_without_faults
from tests.support.sql.commit_race import met_commit_race

ORIGIN_S = 1_800_000_000
TOO_FEW = Verdict("coverage", "unknown", note="30 successful operations in the main phase, at least 200 required")
FALSE_FAILURE = Verdict("client-errors", "unknown", counts={"false-failure": 1})
NO_CAMPAIGN = '[INFO] ["skip campaigning of pd leader and check later"] [server-name=pd1] [etcd-leader-id={}]'
LATE = '[WARN] [tso.go:334] ["clock offset"] [] [jet-lag={}] [update-physical-interval=50ms]'
SLOW_SYNC = '[WARN] [wal.go:805] ["slow fdatasync"] [took=3.327912248s] [expected-duration=1s]'
LOST = [(0, "pd2"), (40, None)]
WAITING = [(second, NO_CAMPAIGN.format(77)) for second in range(40, 100)]
STALLS = [(second, LATE.format("612.5ms")) for second in range(50, 55)]


@pytest.fixture
def unknown_run(tmp_path):
    """Judge a run of 100 s. ``log`` and ``leaders`` have pairs with a second; ``paused`` is a node from 38 to 95 s."""

    def judge(*verdicts, log=(), leaders=((0, "pd2"),), paused=None):
        def lines(entries):
            return "".join(json.dumps(entry) + "\n" for entry in entries)

        def stamp(second):
            return dt.datetime.fromtimestamp(ORIGIN_S + second, dt.UTC).strftime("%Y-%m-%dT%H:%M:%S.000000000Z")

        done = {"id": 1, "targets": [paused], "evidence": {"verified": True}}
        steps = [(38, "start-pause", {"id": 1}), (38, "start-pause", done)]
        steps += [(95, "stop-pause", {"id": 1}), (95, "stop-pause", done)]
        ops = [(0, 0, "invoke", "read", None)]
        ops += [(second, "nemesis", "info", f, value) for second, f, value in steps if paused]
        ops += [(100, 0, "ok", "read", 1)]
        folder = RunFolder(tmp_path)
        folder.history.write_text(
            lines(
                {"index": index, "time": second * SECOND, "process": process, "type": kind, "f": f, "value": value}
                for index, (second, process, kind, f, value) in enumerate(ops)
            )
        )
        LEADERS.path(folder).write_text(
            lines({"time": at * SECOND, "what": "pd", "node": node} for at, node in leaders)
        )
        folder.write_json(folder.results, Results(verdicts=[Verdict("bank", valid=True), *verdicts]))
        folder.write_origin(ORIGIN_S * SECOND)
        (folder.logs / "pd1.log").write_text("".join(f"{stamp(second)} {text}\n" for second, text in log))
        require_outside_reason(folder, "the output")

    return judge


@pytest.mark.parametrize(
    ("verdicts", "evidence", "reason"),
    [
        ([TOO_FEW], {"log": WAITING, "leaders": LOST}, "no leader for 60 s"),
        ([TOO_FEW], {"log": WAITING, "leaders": LOST, "paused": "kv1"}, "no leader for 60 s"),
        ([TOO_FEW], {"log": STALLS}, "stalled PD for 3.1 s"),
        ([TOO_FEW], {"log": [(90, LATE.format("1m2.5s"))]}, "stalled PD for 62.5 s"),
        ([TOO_FEW], {"log": [(50, SLOW_SYNC)]}, "stalled PD for 3.3 s"),
        ([FALSE_FAILURE], {}, "client-go"),
        ([TOO_FEW, FALSE_FAILURE], {"log": STALLS}, "stalled PD.*client-go"),
    ],
)
def test_a_run_is_repeated_for_a_reason_with_evidence(unknown_run, verdicts, evidence, reason):
    with pytest.warns(UserWarning, match=f"^a run is repeated, because .*{reason}"):
        unknown_run(*verdicts, **evidence)


@pytest.mark.parametrize(
    "evidence",
    [
        pytest.param({}, id="only the symptom"),
        pytest.param({"leaders": LOST}, id="only the harness sees no leader"),
        pytest.param({"log": WAITING}, id="PD has a leader"),
        pytest.param({"log": WAITING, "leaders": [*LOST, (50, "pd3")]}, id="an ordinary election"),
        pytest.param({"log": WAITING, "leaders": LOST, "paused": "pd2"}, id="a fault takes the leader"),
        pytest.param({"log": [(at, NO_CAMPAIGN.format(0)) for at, _ in WAITING], "leaders": LOST}, id="still cut off"),
        pytest.param({"log": STALLS[:2]}, id="short delays"),
        pytest.param({"log": [(96, LATE.format("57.1s"))], "paused": "pd1"}, id="late after a pause"),
        pytest.param({"log": [(-5, SLOW_SYNC), (105, SLOW_SYNC)]}, id="before and after the run"),
    ],
)
def test_a_run_without_evidence_fails_with_its_notes(unknown_run, evidence):
    with pytest.raises(pytest.fail.Exception, match=TOO_FEW.note):
        unknown_run(TOO_FEW, **evidence)


@pytest.mark.parametrize(
    "verdict",
    [
        Verdict("set", "unknown", note="the checker crashed: KeyError: 1"),
        Verdict("coverage", "unknown", note="the workload could not carry out an operation: TypeError"),
        Verdict("servers", "unknown", note="the harness could not watch the servers after 1.0 s"),
        Verdict("servers", "unknown", note="kv2 ended, although no fault had stopped it, at 3.0 s"),
        Verdict("client-anomaly", "unknown", counts={"half-commit": 1}),
    ],
)
def test_an_outage_does_not_excuse_what_it_cannot_cause(unknown_run, verdict):
    with pytest.raises(pytest.fail.Exception):
        unknown_run(TOO_FEW, verdict, log=STALLS)


def test_each_verdict_needs_a_reason_and_a_run_needs_a_verdict(unknown_run):
    with pytest.raises(pytest.fail.Exception):
        unknown_run(TOO_FEW, FALSE_FAILURE)
    with pytest.raises(pytest.fail.Exception):
        unknown_run(log=STALLS)


def test_a_refused_run_needs_evidence_in_the_log_of_pd():
    assert trouble_without_faults('[INFO] ["no longer a leader because lease has expired, PD leader will step down"]')
    assert trouble_without_faults(SLOW_SYNC)
    assert not trouble_without_faults(f"{NO_CAMPAIGN.format(77)}\n{LATE.format('170ms')}")


@pytest.mark.parametrize(
    ("cycles", "is_repeated"),
    [
        ([("G2-item", 3)], True),
        ([("G2-item", 3), ("G2-item", 2)], False),
        ([("G2-item", 3), ("G-single", 3)], False),
        ([], False),
    ],
)
def test_only_write_skew_among_three_is_taken_for_the_race_of_postgresql(cycles, is_repeated, recwarn):
    anomalies = [Anomaly(name, [], "", [Edge(0, 0, "rw", "")] * length) for name, length in cycles]
    results = Results(verdicts=[Verdict("list-append", not anomalies, anomalies=anomalies)])
    assert met_commit_race(results) is is_repeated
    assert any("PostgreSQL missed a conflict" in str(each.message) for each in recwarn) is is_repeated
