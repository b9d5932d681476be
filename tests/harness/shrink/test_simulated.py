"""What is left of a finding after shrinking: only what the anomaly needs."""

import dataclasses

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.scenario import read_scenario, write_scenario
from quorumquake.harness.shrink.simulated import leave_out, shrink, simulate_and_judge
from tests.support import properties


@given(st.integers(1, 60), st.sets(st.integers(0, 59)), st.integers(1, 9))
def test_exactly_what_is_needed_is_left(count, needed, least):
    needed = {item for item in needed if item < count}
    assert leave_out(range(count), lambda kept: needed <= set(kept)) == tuple(sorted(needed))
    assert needed <= set(leave_out(range(count), lambda kept: needed <= set(kept), least))


@given(st.integers(1, 12), st.randoms(use_true_random=False))
def test_no_single_item_can_be_left_out(count, random):
    known = {}

    def works(kept):
        return known.setdefault(kept, random.random() < 0.3)

    kept = leave_out(range(count), works)
    assert not any(works(kept[:at] + kept[at + 1 :]) for at in range(len(kept)))


def names(spec):
    return {anomaly.name for anomaly in simulate_and_judge(spec)[0].anomalies()}


@pytest.mark.long
@pytest.mark.parametrize(
    ("bug", "options", "faults", "operations"),
    [
        ("old-read-index", {"seed": 1, "time_limit": "15s"}, 1, 2),
        ("read-index-skips-locks", {"seed": 2, "time_limit": "5s"}, 0, 3),
        ("tso-fallback", {"seed": 9, "time_limit": "18s"}, 2, 4),
    ][: properties.SEEDS],
)
def test_a_finding_shrinks_to_what_the_bug_needs(tmp_path, bug, options, faults, operations):
    expected = set(BUGS[bug].expects)
    found = shrink(make_spec(BUGS[bug].workload, bug=bug, **BUGS[bug].options, **options), expected)
    spec = found.spec
    assert len(spec.faults) <= faults
    assert 0 < len(spec.operations) <= operations
    assert not expected & names(dataclasses.replace(spec, bug=None))
    for fault in spec.faults:
        rest = tuple(other for other in spec.faults if other is not fault)
        assert not expected & names(dataclasses.replace(spec, faults=rest))
    write_scenario(tmp_path / "a.toml", found)
    again = read_scenario(tmp_path / "a.toml", {})
    assert simulate_and_judge(again.spec)[0].history_sha256 == again.recorded.history


def test_a_run_without_the_anomaly_cannot_shrink():
    spec = make_spec("append", seed=1, time_limit="1s", nemesis="none")
    with pytest.raises(UsageError, match="no anomaly"):
        shrink(spec)
    with pytest.raises(UsageError, match="simulated"):
        shrink(make_spec("append", cluster="docker", nemesis="none"))


@pytest.mark.long
def test_the_report_of_a_short_run_tells_its_story(tmp_path, capsys):
    run = ["run", "append", "--seed", "1", "--time-limit", "2", "--bug", "skip-write-conflict", "--nemesis", "none"]
    assert invoke([*run, "--out", str(tmp_path)]) == ExitCode.ANOMALY
    assert invoke(["shrink", str(tmp_path / "append" / "latest")]) == ExitCode.ANOMALY
    printed = capsys.readouterr()
    assert "quorumquake run --scenario" in printed.err
    folder = tmp_path / "append" / "latest"
    assert len(read_scenario(folder / "scenario.toml", {}).spec.operations) <= 5
    page = (folder / "report.html").read_text()
    assert "The story" in page
    assert invoke(["replay", str(folder)]) == ExitCode.ANOMALY
    assert "the same" in capsys.readouterr().err
