"""The reads of all accounts count in no figure, and show a wrong total while a run of ``payments`` goes on."""

import dataclasses
from types import SimpleNamespace

import pytest

from quorumquake.checkers.drill.attempts import attempts_of
from quorumquake.checkers.run.stats import by_kind, outcomes
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.feature import Feature
from quorumquake.harness.feature.rare_hooks import FollowsAnomalies
from quorumquake.harness.features.catalogue import FEATURES
from quorumquake.harness.features.fail_fast import FailFast
from quorumquake.harness.history.columns import INVOKE_CODE, OK_CODE
from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge
from tests.harness.features.alone import unjoined
from tests.support.properties import SEEDS

SMALL = {"accounts": 40, "regions": 4, "whole_read_every": 2}


@pytest.fixture
def watched(monkeypatch):
    """Return a function that gives the results, the history, the shared anomalies and how far a live run was judged."""

    def run(workload_options=SMALL, *, live=True, **options):
        shared, checks = [], []

        class Page(Feature, FollowsAnomalies):
            def on_anomaly(self, anomaly):
                shared.append(anomaly.name)

            def close(self):
                checks.extend(self.features.all(FailFast))

        monkeypatch.setattr("quorumquake.harness.run.stored.FEATURES", [*FEATURES, Page])
        spec = make_spec("payments", workload_options, **{"seed": 1, "time_limit": 7, **options})
        plan = plan_run(dataclasses.replace(spec, live=live))
        history = simulate_run(plan)
        return judge(history, plan.spec), history, shared, checks[0].judged_until_ns if checks else None

    return run


@pytest.mark.long
def test_whole_reads_come_on_time_and_count_in_no_figure(watched):
    many = {"accounts": 600, "regions": 4}  # more than one request holds
    _, without, *_ = watched(many, nemesis="none")
    results, history, shared, judged_until_ns = watched({**many, "whole_read_every": 2}, nemesis="none")
    whole = [op for op in history.ops(OK_CODE) if op.is_uncounted]
    assert [(op.time // SECOND, len(op.value["read"])) for op in whole] == [(2, 600), (4, 600), (6, 600)]
    assert (results.valid, shared, judged_until_ns) == (True, [], 6 * SECOND)
    assert results.details_of("balance")["complete_reads"] >= len(whole)
    assert outcomes(history) == outcomes(without)
    assert by_kind(history)["read"]["ok"] == by_kind(without)["read"]["ok"]
    workload = plan_run(make_spec("payments", many)).workload
    assert list(attempts_of(history, "read", workload).start) == list(attempts_of(without, "read", workload).start)


@pytest.mark.long
def test_a_wrong_total_is_shared_once_and_the_run_goes_on_unchanged(watched):
    results, history, shared, judged_until_ns = watched(bug="drop-secondary")
    assert shared.count("wrong-total") == 1
    assert "wrong-total" in results.anomaly_names()
    assert judged_until_ns < 6 * SECOND
    _, unwatched, shared, judged_until_ns = watched(bug="drop-secondary", live=False)
    assert (shared, judged_until_ns) == ([], None)
    assert list(history.ops()) == list(unwatched.ops())


@pytest.mark.parametrize("every", [0, 2])
def test_fail_fast_stops_the_payments(watched, every):
    options = {**SMALL, "whole_read_every": every}
    results, history, *_ = watched(options, bug="drop-secondary", time_limit=60, fail_fast=True, live=False)
    assert results.valid is False
    assert max(op.time for op in history.ops(INVOKE_CODE)) < 20 * SECOND


@pytest.mark.long
@pytest.mark.parametrize("seed", range(1, 1 + SEEDS))
def test_a_sound_cluster_raises_no_alarm_under_all_faults(watched, seed):
    modes = dict.fromkeys(("locks", "commit", "read_from"), "mixed")
    results, _, shared, judged_until_ns = watched(seed=seed, time_limit=20, **modes)
    assert (results.valid, shared) == (True, [])
    assert judged_until_ns >= 17 * SECOND


@pytest.mark.parametrize(
    ("changes", "accepts_anomalies", "is_checked"),
    [
        ({"cluster": "docker", "client": "client-go"}, False, True),
        ({"cluster": "docker", "client": "client-go"}, True, False),
        ({"cluster": "docker", "client": "tikv-client"}, False, False),
        ({"model": ("snapshot-isolation",)}, False, False),
    ],
)
def test_nothing_is_shown_that_the_final_check_may_excuse(changes, accepts_anomalies, is_checked):
    plan = plan_run(make_spec("payments"))
    accepted = (SimpleNamespace(anomaly="wrong-total"),) if accepts_anomalies else ()
    feature = unjoined(FailFast, dataclasses.replace(plan.spec, live=True, accepted=accepted, **changes))
    feature.run = SimpleNamespace(workload=plan.workload)
    assert feature.join() == is_checked
