"""A pytest plugin: tests that pass only if the system under test keeps its promises.

    @pytest.mark.quorumquake("bank", nemesis="partition,kill", seeds="1-5")
    def test_no_money_is_lost(quorumquake):
        quorumquake()

The marker takes the options of ``quorumquake run``, with underscores. Each seed is a test of its own, which
pytest-xdist can give to another worker. The harness is imported at the first call. These imports cannot be lazy:
pytest reads each name of a plugin when it starts.
"""

from collections import Counter
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

if TYPE_CHECKING:
    from quorumquake.harness.run.run import Finished

NAME: Final = "quorumquake"  # of the marker and the fixture
KNOWN: Final = "known"  # the property of a test that had a known anomaly; reports in JUnit's format have it, too
OUTDATED: Final = "known-outdated"  # the same for an entry that has expired, or that this test did not need


def pytest_configure(config: pytest.Config) -> None:
    """Register the marker ``quorumquake`` with pytest."""
    text = "quorumquake(workload, seeds='1-5', **options): what the fixture quorumquake runs, with options of `run`"
    config.addinivalue_line("markers", text)


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    """Make a test of each seed. If the seeds are wrong, there is one test, which fails and says so."""
    marker = metafunc.definition.get_closest_marker(NAME)
    if marker is None or NAME not in metafunc.fixturenames or "seeds" not in marker.kwargs:
        return
    from quorumquake.harness.core.errors import UsageError  # noqa: PLC0415 (only tests with the marker need it)

    try:
        seeds = _read_seeds(marker)
    except UsageError:
        return
    metafunc.parametrize(NAME, seeds, indirect=True, ids=[f"seed{seed}" for seed in seeds])


def _read_seeds(marker: pytest.Mark) -> tuple[int, ...]:
    from quorumquake.harness.config.option_types import SEEDS  # noqa: PLC0415
    from quorumquake.harness.core.errors import UsageError  # noqa: PLC0415 (as above)

    if not (seeds := SEEDS.read(marker.kwargs["seeds"], "seeds")):
        raise UsageError("seeds is empty, so the test would run nothing")
    return seeds


@pytest.fixture(name=NAME)
def run_fixture(request: pytest.FixtureRequest, tmp_path: Path) -> Callable[..., Finished]:
    """Return a function that carries out a run, and fails the test unless the verdict is valid.

    Its arguments replace those of the marker. It returns the ``quorumquake.Finished`` for further assertions.
    """
    marker = request.node.get_closest_marker(NAME)
    workload = marker.args[0] if marker and marker.args else None
    options = {name: value for name, value in (marker.kwargs if marker else {}).items() if name != "seeds"}
    if hasattr(request, "param"):
        options["seed"] = request.param

    def run(name: str | None = workload, **more: Any) -> Finished:
        __tracebackhide__ = True
        from quorumquake.harness.core.errors import UsageError  # noqa: PLC0415 (as above)
        from quorumquake.harness.pytest_plugin.runs import failure_text, known_entries, run_test  # noqa: PLC0415 (a second)

        if name is None:
            pytest.fail("name a workload: quorumquake('bank'), or in the marker", pytrace=False)
        if marker and len(marker.args) > 1:
            pytest.fail(f"the marker takes one workload; name the option that is {marker.args[1]!r}", pytrace=False)
        try:
            if marker and "seeds" in marker.kwargs:
                _read_seeds(marker)
            finished = run_test(name, {"out": str(tmp_path), **options, **more})
        except UsageError as error:
            if more or name != workload:
                raise  # the call in the test may be wrong, not the marker
            pytest.fail(str(error), pytrace=False)
        for entry in known_entries(finished):
            request.node.user_properties.append((OUTDATED if (text := entry.warning()) else KNOWN, text or entry.name))
        if text := failure_text(finished):
            pytest.fail(text, pytrace=False)
        return finished

    return run


def pytest_terminal_summary(terminalreporter: Any) -> None:
    """Say which known anomalies the tests had, and which entries are out of date or were needed by no test."""
    reports = [report for group in terminalreporter.stats.values() for report in group]
    noted = [each for report in reports if getattr(report, "when", "") == "call" for each in report.user_properties]
    known = Counter(value for name, value in noted if name == KNOWN)
    outdated = dict.fromkeys(value for name, value in noted if name == OUTDATED and not value.startswith(tuple(known)))
    if known or outdated:
        terminalreporter.section("known anomalies")
    for name, tests in known.items():
        terminalreporter.line(f"known: {name}, in {tests} test{'s' if tests > 1 else ''}")
    for warning in outdated:
        terminalreporter.line(f"warning: {warning}", yellow=True)
