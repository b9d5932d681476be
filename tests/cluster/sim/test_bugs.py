"""Every planted bug is found, and the same runs without it are valid: the checkers can fail, and only then do.

The shortest run with each bug is in ``scenarios/``; `quorumquake selftest` has written it.
"""

import dataclasses
import re
from pathlib import Path

import pytest

from quorumquake.cluster.sim.bugs import circumstances
from quorumquake.cluster.sim.bugs.bug import Bug, planted
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.shrink.simulated import simulate_and_judge
from tests.support import properties

SCENARIOS = Path(__file__).parents[2] / "scenarios"
FOUND_BUGS = (SCENARIOS / "README.md").read_text()
AT_ONCE = """skip-write-conflict drop-secondary conflict-with-itself committed-twice locked-after-commit read-skips-lock
    commit-reported-failed async-lock-skipped old-read-index lease-after-merge read-after-split read-from-destroyed"""
TOO_SHORT_FOR_FEED = "the change feed did not advance before the main phase ended"
SLOW = {"async-locks-stay", *(name for name, bug in BUGS.items() if bug.expects[0].startswith("stalled-"))}
LEASE_S = 24 if properties.SEEDS == 1 else 60  # of a run with stale-lease
SHORTER = {
    **{bug: {"time_limit": 4} for bug in AT_ONCE.split()},
    "read-index-skips-locks": {"time_limit": 8},
    "delete-mark-dropped": {"time_limit": 4},
    "reverse-scan-skips": {"time_limit": 15},
    "future-timestamp": {"time_limit": 8},
    "cleaned-after-snapshot": {"time_limit": 14},
    "locked-despite-conflict": {"time_limit": 10, "seed": 3},
    "commit-repeated": {"time_limit": 10, "seed": 10},
    "read-index-keeps-max-ts": {"time_limit": 10, "seed": 3},
    "shared-read-index": {"time_limit": 10, "seed": 2},
    "safe-ts-before-data": {"time_limit": 10, "seed": 9},
}


def names_of(results):
    return {anomaly.name for anomaly in results.anomalies()}


def undecided(results):
    """The checkers that have no verdict. Coverage has none on a run that is this short, and the feed may have none."""
    unknown = [verdict for verdict in results.verdicts if verdict.valid == "unknown"]
    return {verdict.checker for verdict in unknown if TOO_SHORT_FOR_FEED not in verdict.note} - {"coverage"}


def documented_run(bug):
    """The run with the seed at which `quorumquake selftest` has found the bug, or a shorter one that shows it too."""
    options = {"seed": int(re.search(rf"--bug {bug} [^`]*--seed (\d+)", FOUND_BUGS)[1])}
    shorter = SHORTER.get(bug, {}) if properties.SEEDS == 1 else {}
    return make_spec(BUGS[bug].workload, bug=bug, **BUGS[bug].options, **options | shorter)


def test_the_table_of_selftest_has_every_bug():
    assert re.findall(r"^\| `([\w-]+)` \|", FOUND_BUGS, flags=re.MULTILINE) == list(BUGS)


@pytest.mark.parametrize("bug", [pytest.param(bug, marks=[pytest.mark.long] * (bug in SLOW)) for bug in BUGS])
def test_the_shortest_run_shows_the_bug(bug):
    scenario = read_scenario(SCENARIOS / f"{bug}.toml", {})
    results, _ = simulate_and_judge(scenario.spec)
    assert names_of(results) & set(BUGS[bug].expects)
    assert results.history_sha256 == scenario.recorded.history
    results, _ = simulate_and_judge(dataclasses.replace(scenario.spec, bug=None))
    assert (names_of(results), undecided(results)) == (set(), set())
    faults = scenario.spec.faults
    for left_out in faults:
        results, _ = simulate_and_judge(
            dataclasses.replace(scenario.spec, faults=tuple(each for each in faults if each is not left_out))
        )
        assert not names_of(results) & set(scenario.recorded.anomalies), left_out
        assert undecided(results) <= {"recovery"}, left_out  # which needs a fault


@pytest.mark.long
@pytest.mark.parametrize("bug", [bug for bug in BUGS if bug != "tso-fallback"])  # the next test has that one
def test_every_bug_is_found_among_many_operations(bug):
    results, _ = simulate_and_judge(documented_run(bug))
    assert names_of(results) & set(BUGS[bug].expects)


@pytest.mark.long
def test_the_explanation_has_as_few_transactions_as_possible(judged):
    """A cycle of 13 transactions, all in the order of their processes, is there too."""
    results, _ = judged(bug="tso-fallback", seed=9)
    assert names_of(results) & set(BUGS["tso-fallback"].expects)
    assert len(results.anomalies()[0].ops) == 2


@pytest.mark.long
@pytest.mark.parametrize("workload", ["bank", "append"])
def test_a_sound_cluster_survives_the_bad_luck_that_some_bugs_need(judged, workload):
    used = [
        each for bug in BUGS.values() for each in bug.replacements if each.wrong.__module__ == circumstances.__name__
    ]
    bad_luck = Bug("bad-luck", "", "", expects=())
    bad_luck.replacements.extend({each.wrong: each for each in used}.values())
    with planted([bad_luck]):
        results, _ = judged(workload=workload, locks="mixed", commit="mixed", nemesis="none", seed=1)
    assert results.valid is True, [anomaly.explanation for anomaly in results.anomalies()]


@pytest.mark.long
def test_stale_lease_causes_stale_reads_beyond_the_assumptions(judged):
    for seed in range(properties.SEEDS):
        results, _ = judged(workload="register", nemesis="stale-lease", seed=seed, time_limit=LEASE_S)
        assert "stale-read" in names_of(results)
        assert (results.exceeds_assumptions, results.exit_code) == (True, 1)


@pytest.mark.long
def test_without_the_clock_step_the_scenario_is_valid(judged):
    for seed in range(properties.SEEDS):
        results, history = judged(
            workload="register", nemesis="stale-lease", lease_step="1ms", seed=seed, time_limit=LEASE_S
        )
        assert results.valid is True
        starts = [op for op in history.nemesis_ops() if op.f == "start-stale-lease"]
        assert {op.value["back_ms"] for op in starts} == {1}


@pytest.mark.long
def test_clock_beyond_causes_stale_reads(judged):
    results, _ = judged(nemesis="clock-beyond", seed=1)
    assert (results.exceeds_assumptions, results.exit_code) == (True, 1)
    assert names_of(results) & set(BUGS["wall-clock-lease"].expects)
