"""How many examples a property gets: a twentieth of its number, and a quarter in ``make test-long``."""

import contextlib
import os

from hypothesis import HealthCheck, settings

SEEDS = int(os.environ.get("QUORUMQUAKE_SEEDS", "1"))  # multiplies the seeds and examples of long tests

# A slow example is no failure, and each run draws the same ones.
_STEADY = settings(deadline=None, derandomize=True, database=None, suppress_health_check=[HealthCheck.too_slow])
settings.register_profile("quick", _STEADY, max_examples=5)
settings.register_profile("long", _STEADY, max_examples=25 * SEEDS)

# Hypothesis also draws the literals of our imported modules, so the examples would depend on the tests that a worker
# has run before. It has no setting against that. Its lowest version draws no literals.
with contextlib.suppress(ImportError):
    from hypothesis.internal.conjecture import providers

    providers.is_local_module_file = lambda _path: False


def examples(number):
    """Return ``max_examples`` for the profile in use."""
    return max(number * settings.default.max_examples // 100, 3)


def pytest_configure(config):
    settings.load_profile(config.getoption("--hypothesis-profile") or "quick")
