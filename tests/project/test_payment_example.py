"""The payment system in examples/ keeps its promises under all faults, and each planted mistake breaks one of them."""

import pytest

from tests.support.properties import SEEDS

MAPPING = "examples/payments/payments.toml"
MISTAKES = {
    "without_lock": "wrong-total",
    "without_record": "executed-twice",
    "confirms_first": "wrong-total",
    "trusts_tokens": "forged-credentials",
    "forgets_requests": "limit-exceeded",
}


def run(judged, app, **options):
    return judged(workload="http", target=f"asgi:examples.payments.{app}", mapping=MAPPING, **options)[0]


@pytest.mark.long
def test_the_system_is_valid_under_all_faults(judged):
    results = run(judged, "app:app", seed=2, time_limit=20 * SEEDS)
    assert results.valid is True, results.verdicts


@pytest.mark.long
@pytest.mark.parametrize("mistake", MISTAKES)
def test_every_mistake_is_found_under_all_faults(judged, mistake):
    seed = {"without_record": 8, "forgets_requests": 2}.get(mistake, 1)
    assert MISTAKES[mistake] in run(judged, f"mistakes:{mistake}", seed=seed, time_limit=15).counts()
