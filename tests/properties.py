"""How many examples a property gets: all in ``make test-long``, and a tenth otherwise."""

from hypothesis import HealthCheck, settings

# A slow example is no failure, and each run draws the same ones.
_STEADY = settings(deadline=None, derandomize=True, database=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("quick", _STEADY, max_examples=10)
settings.register_profile("long", _STEADY, max_examples=100)


def examples(in_long_tests):
    """Return ``max_examples`` for the profile in use."""
    return max(in_long_tests * settings.default.max_examples // 100, 3)


def pytest_configure(config):
    settings.load_profile(config.getoption("--hypothesis-profile") or "quick")
