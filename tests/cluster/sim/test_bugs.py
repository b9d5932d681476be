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
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.shrink.simulated import simulate_and_judge
from tests.support import properties

SCENARIOS = Path(__file__).parents[2] / "scenarios"
FOUND_BUGS = (SCENARIOS / "README.md").read_text()
TOO_SHORT_FOR_FEED = "the change feed did not advance before the main phase ended"
STALLS = {name for name, bug in BUGS.items() if bug.expects[0].startswith("stalled-")}
SLOW = {"async-locks-stay", "snapshot-only-values", *STALLS}
LEASE_S = 24 if properties.SEEDS == 1 else 60  # of a run with stale-lease


def names_of(results):
    return {anomaly.name for anomaly in results.anomalies()}


def undecided(results):
    """The checkers that have no verdict. Coverage has none on a run that is this short, and the feed may have none."""
    unknown = [verdict for verdict in results.verdicts if verdict.valid == "unknown"]
    return {verdict.checker for verdict in unknown if TOO_SHORT_FOR_FEED not in verdict.note} - {"coverage"}


def test_the_table_of_selftest_has_every_bug():
    assert re.findall(r"^\| `([\w-]+)` \|", FOUND_BUGS, flags=re.MULTILINE) == list(BUGS)


@pytest.mark.parametrize("bug", [pytest.param(bug, marks=[pytest.mark.long] * (bug in SLOW)) for bug in BUGS])
def test_the_shortest_run_shows_the_bug(bug):
    """A bug of the catalogue that has no scenario fails here."""
    scenario = read_scenario(SCENARIOS / f"{bug}.toml", {})
    assert scenario.spec.bug == bug
    results, _ = simulate_and_judge(scenario.spec)
    assert names_of(results) & set(BUGS[bug].expects)
    assert results.history_sha256 == scenario.recorded.history


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS)
def test_the_same_run_without_the_bug_has_no_anomaly(bug):
    scenario = read_scenario(SCENARIOS / f"{bug}.toml", {})
    lighter = {"rate": 10} if bug == "async-locks-stay" else {}  # its scenario has a minute of load
    results, _ = simulate_and_judge(dataclasses.replace(scenario.spec, bug=None, **lighter))
    assert (names_of(results), undecided(results)) == (set(), set())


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
