"""Which keys get their records saved, and what a deep run does at its first anomaly."""

import asyncio
import dataclasses
from types import SimpleNamespace

import msgspec
import pytest

from quorumquake.cluster.tikv.clients.client_go import build, mvcc
from quorumquake.harness.check.stored_run import write_spec
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.op import OK, Op
from quorumquake.harness.core.stored_keys import encode_key
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.evidence.feature import MOST_KEYS, MvccEvidence
from quorumquake.harness.evidence.keys import AnomalyCase, KeyFinder
from quorumquake.harness.feature import Feature
from quorumquake.harness.feature.services import RaisesSafePoint
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.mvcc_records import read_captures
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import check_of
from quorumquake.workloads.parts.registry import make_workload
from tests.harness.features.alone import alone
from tests.support.request_traces import write_trace

pytestmark = pytest.mark.usefixtures("nonsense")

TS = 471474733239763168
READ = Op(1, 0, 0, OK, "read", {"ts": TS + 1})
TRANSFER = Op(3, 0, 1, OK, "transfer", {"from": 1, "to": 2}, ext={"start_ts": TS + 2, "commit_ts": TS + 3})
WRITE = Op(3, 0, 1, OK, "pay", ext={"written": [5], "reads": [[6, None]]})


def workload_of(name):
    return make_workload(name, make_spec(name).workload_options, "id")


def case(name, *entries, incident=(), epoch=msgspec.UNSET, **facts):
    anomaly = Anomaly(name, [op.index - 1 for op in entries], "", epoch=epoch, facts=Facts(**facts) or msgspec.UNSET)
    return AnomalyCase(anomaly, entries, incident)


@pytest.mark.parametrize(
    ("workload", "found", "ends"),
    [
        ("bank", case("stale-read", READ, TRANSFER, keys=(2,)), ["00000002", "00000001"]),
        ("bank", case("G-single", TRANSFER, incident=[2], keys=(1, 2)), ["00000002", "00000001"]),
        ("bank", case("missing-account", READ, epoch=2, keys=(3, 4, 99)), ["00000003/2/", "00000004/2/"]),
        ("bank", case("feed-wrong-copy", stored_keys=("00000006",)), ["00000006"]),
        ("bank", case("surviving-lock", stored_keys=('"qq/bank/id/00000006"',)), ["00000006"]),
        ("bank", case("unresolved-lock", READ, transactions=(TS,), message="on 'qq/bank/id/06'"), ["06", "primary"]),
        ("bank", case("wrong-result", message="returned key 'theirs'"), []),
        ("bank", case("cold-key-changed", keys=(1,)), ["cold1"]),
        ("bank", case("server-crash", message="panicked"), []),
        ("bank", case("server-crash", message=encode_key(b"x001qq/bank/id/00000003").hex().upper()), ["00000003"]),
        ("scans", case("skipped-key", keys=(5,)), ["05"]),
        ("idempotent", case("stale-read", WRITE, keys=("order 2",)), ['0/"order 2"', "1/5"]),
        ("idempotent", case("diverged-records", stored_keys=(r'"qq/idempotent/id/0/\"a\""',)), ['0/"a"']),
        ("idempotent", case("of-a-user", WRITE), ["1/5", "2/6"]),
    ],
)
def test_the_keys_of_an_anomaly(workload, found, ends, tmp_path):
    folder = RunFolder(tmp_path)
    write_trace(folder, [TracedRequest("Prewrite", 1, start_ts=TS, keys=(b"primary",))])
    keys = KeyFinder(workload_of(workload), RequestTrace(folder), {0: b"cold0", 1: b"cold1"}).keys_of([found])
    assert [entry.key.decode().removeprefix(f"qq/{workload}/id/") for entry in keys] == ends


def test_a_wrong_total_has_all_accounts_after_those_that_are_known(tmp_path):
    bank = workload_of("bank")
    cases = [case("wrong-total", READ, incident=[7]), case("lost-update", TRANSFER, keys=(2,))]
    keys = KeyFinder(bank, RequestTrace(RunFolder(tmp_path)), {}).keys_of(cases)
    assert [entry.name for entry in keys[:4]] == ["7", "2", "1", "0"]
    assert {entry.key for entry in keys} == set(bank.keys())
    assert (keys[1].around, keys[1].ops) == ([TS + 2, TS + 3, TS + 1], [2, 0])


class Collector(Feature, RaisesSafePoint):
    collects_garbage = True


@pytest.fixture
def evidence(monkeypatch):
    """Return a function that makes the feature of a run that collects garbage, and whose PD is down."""

    async def fail(*_):
        raise EnvironmentFailure("PD is down")

    def make(folder, workload="bank", accepted=()):
        cluster = SimpleNamespace(pd_addresses=[])
        spec = make_spec(workload, cluster="pd://127.0.0.1:1", client="client-go")
        spec = dataclasses.replace(spec, accepted=accepted)
        parts = {"cluster": cluster, "workload": workload_of(workload), "folder": folder}
        return alone(MvccEvidence, spec, beside=[Collector], **parts)

    monkeypatch.setattr(mvcc, "read_records", fail)
    monkeypatch.setattr(build, "is_built", lambda: True)
    monkeypatch.setattr("quorumquake.harness.evidence.feature.LEAST_PAUSE_S", 0)
    monkeypatch.setattr("quorumquake.harness.evidence.feature.PAUSE_FACTOR", 0)
    return make


def test_the_safe_point_stops_only_for_an_anomaly_that_cannot_be_accepted(evidence, tmp_path):
    feature = evidence(RunFolder(tmp_path), accepted=(SimpleNamespace(anomaly="known"),))
    feature.on_anomaly(Anomaly("known", [], ""))
    assert feature.limit_safe_point(5) == 5
    feature.on_anomaly(Anomaly("new", [], ""))
    assert feature.limit_safe_point(9) == 5


def test_without_an_answer_the_file_has_the_first_keys_and_the_reason(evidence, tmp_path):
    folder = RunFolder(tmp_path)
    feature = evidence(folder, "set")
    history = History.from_ops([READ.replace(type="invoke")], PlainEncoder())
    asyncio.run(feature.after_check(Results(), history))
    assert not folder.records.exists()

    lost = Anomaly("lost", [], "", facts=Facts(keys=tuple(range(MOST_KEYS + 3))))
    asyncio.run(feature.after_check(Results(verdicts=[Verdict("set", False, [lost])]), history))
    [capture] = read_captures(folder)
    assert (len(capture.keys), capture.omitted_keys, capture.missing) == (MOST_KEYS, 3, "PD is down")


@pytest.mark.long
@pytest.mark.parametrize(("epoch", "options"), [(None, {}), (1, {"epoch_size": 100, "rate": 200})])
def test_the_check_during_a_run_finds_the_keys_and_holds_the_safe_point(evidence, epoch, options, tmp_path):
    spec = make_spec("bank", bug="skip-write-conflict", nemesis="none", seed=1, time_limit=3, **options)
    plan = plan_run(spec)
    folder = RunFolder(tmp_path)
    write_spec(folder, plan.spec, plan.cluster, plan.trace_seed)
    record_run(plan, folder)
    assert folder.is_long == bool(epoch)

    feature = evidence(folder)
    assert feature.limit_safe_point(5) == 5
    feature.epoch_observer(epoch or 0)(READ)
    asyncio.run(asyncio.wait_for(feature.background_task(SimpleNamespace(now=lambda: 7), 0), 120))
    assert feature.limit_safe_point(9) == 5

    asyncio.run(feature.after_check(*check_run(check_of(spec), folder, reuse=True)))
    first, last = read_captures(folder)
    key = first.keys[0]
    assert (first.occasion, first.time, key.epoch) == ("first-anomaly", 7, epoch)
    assert key.around
    assert key.key.endswith(b"/1/") == bool(epoch)
    assert key.key in {entry.key for entry in last.keys}
