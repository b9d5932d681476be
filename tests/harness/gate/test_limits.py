"""A gate's limits: their grammar, and that no latency holds because the slow operations gave up or never began."""

import functools
from pathlib import Path

import pytest

from quorumquake.checkers.run.latencies import Latencies, timing_of
from quorumquake.checkers.run.planned_starts import Lane, Pace, load_of
from quorumquake.checkers.run.reads import find_reads
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.figure import Figure, percentile
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.drill.versus import plan_sides
from quorumquake.harness.gate.command import plan_gate, run_gate
from quorumquake.harness.gate.file import GateFile
from quorumquake.harness.gate.limits import GateLimit, judge_limit, limited
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.plan import make_spec
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.statistics.measures import harness_limit, measure
from quorumquake.reports.statistics.overview import overview
from tests.support.inline_executor import Inline
from tests.support.suites import PROCESSES

PACE = Pace(20 * SECOND, LoadRate(10), [Lane([0])])  # one client, which is due every 100 ms
CODES = {"holds": ExitCode.VALID, "broken": ExitCode.ANOMALY, "unknown": ExitCode.UNKNOWN}


def history_with(took_ms=10, type_=OK, error=None, *, idle_ms=0, times=1):
    """Return 20 s of reads that take 10 ms. So many ``times`` from the fifth second on, one is as given instead."""
    ops, now, process = [], 0, 0
    while now < 20_000:
        is_odd = now >= 5000 and (times := times - 1) >= 0
        took, ending, word, idle = (took_ms, type_, error, idle_ms) if is_odd else (10, OK, None, 0)
        ops.append(Op(0, now * MILLISECOND, process, INVOKE, "read"))
        ops.append(Op(0, (now + took) * MILLISECOND, process, ending, "read", error=word, ext={"start_ts": 1}))
        process += ending == INFO
        now += max(took + idle, 100)
    return History.from_ops(ops)


@functools.cache
def outcome_with(*odd, **changes):
    history = history_with(*odd, **changes)
    load = load_of(history, PACE)
    timing = timing_of(history, load, PACE.limit_ns)
    measures, bases = measure(overview(history), timing, find_reads(history, load))
    slow = harness_limit(make_spec("bank", cluster="pd://127.0.0.1:1", nemesis="none"), timing)
    return RunOutcome(ExitCode.VALID, "", "", "", measures=measures, bases=bases, harness_limit=slow)


@pytest.mark.parametrize("prefix", ["", "read-", "leader-read-"])
@pytest.mark.parametrize(
    ("limit", "changes", "verdict"),
    [
        ("p99 <= 10ms", {}, "holds"),
        ("p99 < 10ms", {}, "broken"),
        ("p95 < 1s", {"took_ms": 5000}, "broken"),  # one slow answer, and 49 operations that never began
        ("p95 < 1m", {"took_ms": 5000}, "unknown"),
        ("p50 < 20ms", {"took_ms": 5000}, "holds"),  # whatever became of them
        ("p95 < 50ms", {"took_ms": 90, "type_": FAIL, "error": "unavailable", "times": 20}, "broken"),
        ("p95 < 50ms", {"took_ms": 1, "type_": FAIL, "error": "unavailable", "times": 20}, "unknown"),
        ("p95 < 50ms", {"took_ms": 1, "type_": FAIL, "error": "no-client", "times": 20}, "unknown"),
        ("p95 < 50ms", {"took_ms": 1, "type_": INFO, "error": "timeout", "times": 20}, "unknown"),
        ("p95 < 50ms", {"took_ms": 1, "type_": FAIL, "error": "write-conflict", "times": 20}, "holds"),
        ("p95 < 50ms", {"took_ms": 90, "type_": FAIL, "error": "lock-timeout", "times": 20}, "broken"),
        ("p95 < 160ms", {"took_ms": 150, "times": 20}, "broken"),  # each waits for the one before
        ("p99 <= 10ms", {"idle_ms": 8000}, "holds"),  # the harness stood still
    ],
    ids=str,
)
def test_a_latency_covers_all_planned_operations(prefix, limit, changes, verdict):
    limit = GateLimit.read(prefix + limit)
    run = limited(outcome_with(**changes), [limit])
    assert (judge_limit(limit, {"": [run]}).verdict, run.code) == (verdict, CODES[verdict])


def test_a_figure_says_which_operations_it_covers():
    outcome = outcome_with(5000, FAIL, "unavailable")
    why = judge_limit(GateLimit.read("p99 < 1m"), {"": [outcome]}).why
    assert all(words in why for words in ("at least", "199 operations", "1 gave up", "48 never began"))
    assert outcome.measures["unanswered"] == 49 / 199


@pytest.mark.parametrize(("changes", "verdict"), [({"idle_ms": 8000}, "unknown"), ({"took_ms": 8000}, "broken")])
def test_a_slow_harness_never_blames_the_cluster(changes, verdict):
    limit = GateLimit.read("throughput >= 9")
    run = limited(outcome_with(**changes), [limit])
    assert (judge_limit(limit, {"": [run]}).verdict, run.code) == (verdict, CODES[verdict])


def test_a_percentile_is_a_latency_that_occurred():
    assert [percentile(range(1, 101), share) for share in (0.5, 0.95, 0.99, 1)] == [50, 95, 99, 100]
    assert percentile({1: 98, 3000: 1, 5000: 1}, 0.99) == percentile([1] * 98 + [5000, 3000], 0.99) == 3000
    latencies = Latencies({SECOND: 98, 2 * SECOND: 1}, gave_up={0: 1})
    assert latencies.figure(0.99) == Figure(1, 2)


@pytest.mark.parametrize(
    "text",
    ["throughput > nan", "throughput > inf", "throughput > -1", "throughput < 5", "p99 > 1s", "p99 < 200", "p99 < 0s",
     "unanswered < 5", "kill: p99 < 1s", "answered-p50 < 1s"],
)  # fmt: skip
def test_a_wrong_limit_is_refused(text):
    with pytest.raises(UsageError, match="limit"):
        GateLimit.read(text)


@pytest.mark.long
def test_a_gate_on_a_cluster_that_was_half_down_fails(tmp_path, monkeypatch):
    monkeypatch.setattr(PROCESSES, Inline)
    gate = 'workloads = ["bank"]\nnemesis = ["pause"]\nseeds = "1"\nlimits = ["p99 < 3s"]\n'
    (tmp_path / "gate.toml").write_text(gate + '[options]\ncluster = "sim"\ntime-limit = "30s"')
    assert run_gate(tmp_path / "gate.toml", {"out": str(tmp_path)}, None) == ExitCode.ANOMALY


@pytest.mark.usefixtures("assumed_engine")
@pytest.mark.parametrize(
    ("versions", "given", "choice"), [(2, {}, "drop"), (2, {"debug-info": "keep"}, "keep"), (1, {}, None)]
)
def test_two_sides_get_one_choice_of_debug_information(versions, given, choice):
    gate = GateFile(["bank"], versions=["v8.5.4", "v8.5.8"][:versions], seeds="1", options={"cluster": "docker"})
    assert {plan.spec.docker.debug_info for plan in plan_gate(Path(), gate, {}, given).plans} == {choice}
    options = {"cluster": "docker", "only": ("pd-dies",), "repeat": 1} | given
    sides = plan_sides(options | ({"versus": ("pd.lease=2",)} if versions == 2 else {}), [])
    assert {side.first.docker.debug_info for side in sides} == {choice}


@pytest.mark.usefixtures("assumed_engine")
def test_latest_leads_to_the_last_run_of_a_gate_with_versions(tmp_path, monkeypatch):
    def carry_out(trial):
        folder = RunFolder.create(Path(trial.spec.out), trial.spec.workload, "seed1")
        folder.path.joinpath("history.jsonl").touch()
        return RunOutcome(ExitCode.VALID, str(folder.path), "Valid", "")

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(PROCESSES, Inline)
    monkeypatch.setattr("quorumquake.harness.campaigns.trial.RunTrial.carry_out", carry_out)
    Path("gate.toml").write_text(
        'workloads = ["bank"]\nversions = ["v8.5.4", "v8.5.8"]\noptions = {cluster = "docker"}'
    )
    assert run_gate(Path("gate.toml"), {}, None) == ExitCode.VALID
    assert RunFolder.open(Path("runs/latest")).path.parent == (tmp_path / "runs/v8.5.8/bank").resolve()
