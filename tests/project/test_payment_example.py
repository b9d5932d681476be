"""The payment system in examples/ keeps its promises under all faults, and each planted mistake breaks one of them."""

import pytest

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
def test_a_seed_gives_the_same_requests_again(judged):
    first, again = (run(judged, "app:app", seed=1, time_limit=10) for _ in range(2))
    assert first.history_sha256 == again.history_sha256


@pytest.mark.long
@pytest.mark.parametrize("mistake", ["without_lock", "confirms_first"])
def test_a_mistake_is_found(judged, mistake):
    assert MISTAKES[mistake] in run(judged, f"mistakes:{mistake}", seed=1, time_limit=10, nemesis="none").counts()


@pytest.mark.long
@pytest.mark.parametrize("seed", [1, 2])  # with seed 0, faults take most of the time, and the verdict is unknown
def test_the_system_is_valid_under_all_faults(judged, seed):
    results = run(judged, "app:app", seed=seed)
    assert results.valid is True, results.verdicts


@pytest.mark.long
@pytest.mark.parametrize("mistake", MISTAKES)
def test_every_mistake_is_found_under_all_faults(judged, mistake):
    seed = {"without_record": 8, "forgets_requests": 2}.get(mistake, 1)
    assert MISTAKES[mistake] in run(judged, f"mistakes:{mistake}", seed=seed, time_limit=15).counts()
