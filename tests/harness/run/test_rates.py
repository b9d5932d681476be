"""The load follows the changes of its rate, whether a scenario plans them or a feature makes them during the run."""

import itertools

import pytest

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.feature import Feature
from quorumquake.harness.features.catalogue import FEATURES
from quorumquake.harness.history.columns import INVOKE_CODE
from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.scenario import Scenario, read_scenario, scenario_text
from quorumquake.harness.run.stored import judge

PAYMENTS = 'workload = "payments"\npayments = 10\nworkload-opt = { accounts = 200, regions = 4 }'
REGISTER = 'workload = "register"\nrate = 10'


def spec_from(tmp_path, head, rates="[]"):
    path = tmp_path / "scenario.toml"
    path.write_text(f'scenario = 1\nseed = 1\ntime-limit = "6s"\n{head}\nfaults = []\nrates = {rates}\n')
    return read_scenario(path, {}).spec


@pytest.mark.long
def test_payments_go_on_at_the_multiples_of_each_new_interval(tmp_path):
    spec = spec_from(tmp_path, PAYMENTS, '[{ at = "1.95s", rate = 40 }, { at = "4s", rate = 2 }]')
    history = simulate_run(plan_run(spec))
    begun = [op for op in history.ops(INVOKE_CODE) if "due" in op.value]
    assert all(op.time == op.value["due"] for op in begun)
    expected = [*range(0, 2000, 100), *range(2000, 4001, 25), *range(4500, 6000, 500)]
    assert [op.time // MILLISECOND for op in begun if op.f == "transfer"] == expected
    assert [op.time // SECOND for op in begun if op.f == "read"].count(3) == 20
    assert judge(history, spec).valid is True


@pytest.mark.long
@pytest.mark.parametrize("first", [10, 0])
def test_other_workloads_follow_on_average(tmp_path, first):
    at_s = 3 if first else 0.05
    spec = spec_from(tmp_path, f'workload = "tso"\nrate = {first}', f'[{{ at = "{at_s}s", rate = 60 }}]')
    seconds = [op.time // SECOND for op in simulate_run(plan_run(spec)).ops(INVOKE_CODE)]
    assert 90 < seconds.count(4) + seconds.count(5) < 150
    assert (seconds.count(1) < 20) == bool(first)


@pytest.mark.long
@pytest.mark.parametrize("head", [f"{PAYMENTS}\nconcurrency = 30", REGISTER], ids=["payments", "register"])
def test_a_change_during_the_run_gives_the_history_of_a_planned_one(tmp_path, monkeypatch, head):
    changes = {1000: 1, 1200: 50, 1300: 3, 3000: 33.3, 4500: 7}  # by ms; some fall on the time of a payment
    tables = ", ".join(f'{{ at = "{at}ms", rate = {rate} }}' for at, rate in changes.items())
    planned = list(simulate_run(plan_run(spec_from(tmp_path, head, f"[{tables}]"))).ops())
    seen = []

    class ByHand(Feature):
        async def background_task(self, clock, origin_ns):
            for at, rate in changes.items():
                await clock.sleep_until(at * MILLISECOND)
                seen.append(self.run.rate.current)
                self.run.rate.change(clock.now(), rate)

    unchanged = spec_from(tmp_path, head)
    assert list(simulate_run(plan_run(unchanged)).ops()) != planned
    monkeypatch.setattr("quorumquake.harness.run.stored.FEATURES", [*FEATURES, ByHand])
    assert list(simulate_run(plan_run(unchanged)).ops()) == planned
    assert seen == list(itertools.islice([10, *changes.values()], len(changes)))


def test_the_highest_rate_decides_the_clients_and_a_saved_scenario_keeps_both(tmp_path):
    rates = '[{ at = "1s", rate = 100 }, { at = "2.000000001s", rate = 2.5 }]'
    spec = spec_from(tmp_path, PAYMENTS, rates)
    assert spec.concurrency == 10 * spec_from(tmp_path, PAYMENTS).concurrency
    assert spec_from(tmp_path, f"{PAYMENTS}\nconcurrency = 9", rates).concurrency == 9
    (saved := tmp_path / "saved.toml").write_text(scenario_text(Scenario(spec)))
    again = read_scenario(saved, {}).spec
    assert (again.rates, again.concurrency) == (spec.rates, spec.concurrency)


@pytest.mark.parametrize(
    ("rates", "hint"),
    [
        ("40", "rates must be a list"),
        ('[{ at = "1s" }]', "rate 1: rate is missing"),
        ('[{ at = "1s", rate = 5, rat = 5 }]', "rat"),
        ('[{ at = "soon", rate = 5 }]', "rate 1: at"),
        ('[{ at = "1s", rate = 0 }]', "1 to 1000"),
        ('[{ at = "1s", rate = nan }]', "1 to 1000"),
        ('[{ at = "2s", rate = 5 }, { at = "1s", rate = 5 }]', "rate 2: .*sort"),
        ('[{ at = "7s", rate = 5 }]', "rate 1: .*time-limit"),
        ('[{ at = "1s", rate = 5 }]\noperations = []', "remove the rates"),
    ],
)
def test_wrong_rates_are_refused(tmp_path, rates, hint):
    with pytest.raises(UsageError, match=hint):
        spec_from(tmp_path, PAYMENTS, rates)
