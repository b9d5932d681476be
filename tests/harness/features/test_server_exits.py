"""A server that ends by itself decides the verdict of a run, also when its folder is checked again later."""

import json
import time

import pytest

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.run.server_exits import ServerExits
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.check import whole_run
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.terms import Terms
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.run.stored import check_of, judge_run
from quorumquake.harness.stored.exits import read_exits
from quorumquake.reports.run.html import write_report
from quorumquake.reports.statistics.overview import overview
from tests.reports import made

PANIC = '[FATAL] [lib.rs:563] ["index out of <bounds>"] [backtrace="0: x"]'
BEYOND_S = 25  # when a monotonic clock steps back in ``made.real_run``


def crash(at_s, **changes):
    fields = {"time": at_s * SECOND, "node": "kv2", "exit_code": 1, "cause": "crash", "lines": [PANIC]}
    return ServerExit(**{**fields, **changes})


def killed(at_s):
    return crash(at_s, cause="other", exit_code=137)


def gave_up(at_s, **changes):
    return crash(at_s, **{"failed_starts": 3, **changes})


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    spec = make_spec("set", seed=1, nemesis="none", time_limit="1s", out=str(tmp_path_factory.mktemp("runs")))
    done = run(plan_run(spec))
    assert done.results.valid is True
    return done.folder


@pytest.mark.long
@pytest.mark.parametrize(
    ("exits", "valid"),
    [
        ([], True),
        ([crash(-1)], False),
        ([killed(2)], "unknown"),
        ([killed(2), crash(3)], False),
        ([gave_up(2, restarted=3 * SECOND)], True),
        ([gave_up(2)], "unknown"),
        ([ServerExit.unwatched(2 * SECOND, [PANIC])], "unknown"),
    ],
)
def test_a_crash_is_a_failure_and_any_other_exit_leaves_the_verdict_open(folder, exits, valid):
    folder.write_json(folder.exits, exits)
    results, history = judge_run(folder)
    assert results.valid == valid
    assert results.exit_code == {True: 0, False: 1, "unknown": 3}[valid]
    folder.write_json(folder.results, results)
    text = " ".join(made.details(results, overview(history)).split())
    page = write_report(folder, history).read_text()
    for each in exits:
        assert each.describe() in text
        assert each.describe() in page
        assert PANIC.partition(" [backtrace")[0] in text or each.recovered
        assert "index out of &lt;bounds&gt;" in page
    assert ("down until the end" in text) == any(each.restarted is None and each.node for each in exits)


@pytest.mark.long
def test_equal_crashes_are_shown_once_and_the_results_keep_each(folder):
    folder.write_json(
        folder.exits, [crash(at, restarted=at * SECOND + 1) for at in range(30)] + [crash(30, node="kv1")]
    )
    results, history = judge_run(folder)
    folder.write_json(folder.results, results)
    text = " ".join(made.details(results, overview(history)).split())
    assert "31 times" in text
    assert "31 times" in write_report(folder, history).read_text()
    assert "at 7.0 s" not in text
    assert len(results.anomalies()) == 31
    assert PANIC in results.anomalies()[7].explanation


@pytest.mark.long
@pytest.mark.parametrize(
    ("exits", "text", "certain"),
    [([crash(1)], "another panic", True), ([crash(1)], "index out of", False), ([killed(1)], "another panic", False)],
)
def test_a_run_gives_up_only_for_an_anomaly_that_it_does_not_accept(folder, exits, text, certain):
    folder.write_json(folder.exits, exits)
    known = [KnownAnomaly("server-crash", text, "https://example.com/1", "2099-12-31")]
    assert whole_run.has_certain_anomaly(check_of(read_spec(folder), Terms(known=tuple(known))), folder) == certain


@pytest.mark.parametrize(("client", "certain"), [("client-go", True), ("tikv-client", False)])
@pytest.mark.usefixtures("assumed_engine")
def test_a_run_waits_for_readbacks_that_can_blame_tikv_client(client, certain, monkeypatch):
    spec = make_spec("bank", cluster="docker", client=client)
    results = Results(verdicts=[Verdict("balance", valid=False)])
    monkeypatch.setattr(whole_run, "check_run", lambda *_, **__: (results, None))
    assert whole_run.has_certain_anomaly(check_of(spec), None) == certain


def test_lists_of_older_versions_are_read(folder):
    old = {"time": 1, "node": "kv2", "exit_code": 1, "cause": "crash", "lines": [], "restarted": None}
    folder.exits.write_text(json.dumps([old]))
    assert read_exits(folder.exits) == [ServerExit(1, "kv2", 1, "crash")]


@pytest.mark.long
@pytest.mark.parametrize(
    ("exits", "valid"),
    [
        ([crash(BEYOND_S - 1)], False),
        ([crash(BEYOND_S + 1)], True),
        ([killed(BEYOND_S + 1)], "unknown"),
    ],
)
def test_after_a_fault_that_tikv_need_not_survive_a_crash_is_reported_but_no_failure(exits, valid):
    history = History.from_ops(made.real_run().ops(), BANK_ENCODER)
    verdict = ServerExits(exits).check(history, CheckContext())
    assert verdict.valid == valid
    assert all(each.describe() in verdict.note for each in exits)


def test_a_damaged_list_of_exits_is_an_error(folder):
    folder.exits.write_text('[{"time": 1')
    with pytest.raises(UsageError, match=r"exits\.json"):
        judge_run(folder)


class Unwatchable(SimCluster):
    """A simulated cluster that passes for a real one, and whose exits cannot be found any more."""

    deterministic = False
    looked_at = None  # by the wall clock, since the start of the run

    async def find_exits(self, origin_ns):
        if self.looked_at is not None:
            raise KeyError("id")
        self.looked_at = time.time_ns() - origin_ns
        return []


@pytest.mark.long
def test_a_run_whose_servers_could_not_be_watched_is_unknown(tmp_path):
    plan = plan_run(make_spec("set", seed=1, nemesis="none", time_limit="1s", out=str(tmp_path)))
    plan.cluster = Unwatchable(Streams(1))
    done = run(plan)
    assert (done.code, done.results.valid, done.failure) == (ExitCode.UNKNOWN, "unknown", "")
    assert [verdict.checker for verdict in done.results.verdicts if verdict.valid != True] == ["servers"]  # noqa: E712
    text = " ".join(made.details(done.results, overview(done.history)).split())
    [gap] = read_exits(done.folder.exits)
    assert 0 < gap.time <= plan.cluster.looked_at
    assert "internal error: KeyError: 'id'" in text
    assert judge_run(done.folder)[0].valid == "unknown"  # also later
