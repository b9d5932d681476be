"""Draws figures only for the tests that have the marker ``figures``."""

import os

from quorumquake.reports.figures.plots import NO_FIGURES
from tests.support.check_here import check_here  # noqa: F401 (it applies to all tests of this folder)


def pytest_runtest_setup(item):
    if item.path.parent.name not in ("lab", "live"):
        os.environ[NO_FIGURES] = "" if item.get_closest_marker("figures") else "1"
