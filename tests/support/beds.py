"""The special test beds. Their tests run in ``make test-beds``, and not in ``make test-long``."""

from typing import NamedTuple

import pytest


class Members(NamedTuple):
    """A test belongs to a bed if it uses one of its fixtures, lies in one of its paths, or has the bed's marker."""

    fixtures: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()


BEDS = {
    "chromium": Members(
        paths=(
            *(f"tests/reports/{page}/test_in_chromium.py" for page in ("drill", "lab", "live", "run", "timeline")),
            "tests/reports/live/test_lab_in_chromium.py",
        )
    ),
    "compose": Members(paths=("tests/servers/hosts/test_in_compose.py",)),
    "dask": Members(),
    "kubernetes": Members(paths=("tests/servers/kubernetes/",)),
    "qemu": Members(paths=("tests/servers/kernel/",)),
    "remote-docker": Members(fixtures=("docker_host",)),
    "rust": Members(),
    "sql": Members(fixtures=("sql_server", "postgresql", "mariadb")),
    "ssh": Members(fixtures=("bed",)),
    "wheel": Members(fixtures=("installed", "fresh_environment")),
}
DASK, RUST, SQL = (pytest.mark.testbed(name=name) for name in ("dask", "rust", "sql"))

_running: list[pytest.Item] = []


@pytest.hookimpl(wrapper=True)  # before the other hooks, which read the markers
def pytest_collection_modifyitems(items):
    for item in items:
        for name, bed in BEDS.items():
            if item.nodeid.startswith(bed.paths) or set(bed.fixtures).intersection(item.fixturenames):
                item.add_marker(pytest.mark.testbed(name=name))
    return (yield)


def require_bed(name: str) -> None:
    """Fail a test that uses a bed without its marker, because ``make test-long`` would then need that bed."""
    if _running and name not in (marker.kwargs["name"] for marker in _running[0].iter_markers("testbed")):
        pytest.fail(f"this test uses the bed {name!r}: give it that marker from tests/support/beds.py")


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item):
    _running.append(item)
    try:
        return (yield)
    finally:
        _running.clear()
