"""The table of planted bugs, and the tally of runs without a bug."""

import dataclasses
import json
from contextlib import nullcontext
from functools import partial

import pytest

from quorumquake.cluster.sim.bugs.bug import planted
from quorumquake.cluster.sim.bugs.transactions import SKIP_WRITE_CONFLICT
from quorumquake.harness.campaigns.workers import ThisThread
from quorumquake.harness.config.command_options import output_of
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.selftest import command as selftesting
from quorumquake.harness.selftest import soak as soaking
from quorumquake.harness.selftest.command import selftest
from quorumquake.harness.selftest.soak import soak
from quorumquake.reports.selftest.result import PlantedBugRow
from tests.support import properties


@pytest.mark.long
def test_selftest_updates_the_rows_of_the_bugs_that_it_tested(tmp_path, capsys, monkeypatch):
    table = tmp_path / "table.md"
    monkeypatch.setattr(selftesting, "workers", lambda **_: nullcontext([ThisThread()]))
    monkeypatch.setattr(selftesting, "make_spec", partial(make_spec, time_limit=4))
    assert selftest(["conflict-with-itself"], None, tmp_path, table) == ExitCode.VALID
    monkeypatch.setattr(selftesting, "find", lambda name: (PlantedBugRow(name, "", "", "", "G1a", runs=1), None))
    table.write_text("# Bugs\n\n" + table.read_text().replace("`G1a`", "not found"))
    assert selftest(["old-primary-asked"], "json", None, table) == ExitCode.VALID
    assert "not found" in table.read_text()
    assert selftest(["conflict-with-itself"], None, None, table) == ExitCode.VALID
    text = table.read_text()
    assert text.startswith("# Bugs\n\n| bug |")
    assert text.count("\n| `") == 2
    assert "not found" not in text
    assert read_scenario(tmp_path / "conflict-with-itself.toml", {}).spec.bug == "conflict-with-itself"
    assert "1 of 1 planted bug found" in capsys.readouterr().out


def test_selftest_refuses_unknown_bugs():
    with pytest.raises(UsageError, match="skip-write-conflict"):
        selftest(["skip-write-conflicts"], None, None, None)


@pytest.fixture
def short_soak(monkeypatch):
    """Let soak carry out short runs of one workload in this process, where a test can plant a bug."""
    monkeypatch.setattr(soaking, "workers", lambda **_: nullcontext([ThisThread()]))
    monkeypatch.setattr(soaking, "_draw", lambda _, seed: make_spec("bank", seed=seed, nemesis="none", time_limit=2))


@pytest.mark.long
@pytest.mark.usefixtures("short_soak")
def test_soak_goes_on_where_it_ended(tmp_path):
    tally = tmp_path / "tally.json"
    assert soak(3, tally, output_of({})) == ExitCode.VALID
    assert soak(2, tally, output_of({})) == ExitCode.VALID
    (commit,) = json.loads(tally.read_text()).values()
    assert commit["runs"] == 5
    assert commit["operations"] > 300
    tally.write_text("[]")
    with pytest.raises(UsageError, match=r"tally\.json has no tally"):
        soak(1, tally, output_of({}))


@pytest.mark.long
@pytest.mark.usefixtures("short_soak")
def test_soak_reports_anomalies(tmp_path):
    tally = tmp_path / "tally.json"
    with planted([SKIP_WRITE_CONFLICT]):
        assert soak(2, tally, output_of({})) == ExitCode.ANOMALY
    (commit,) = json.loads(tally.read_text()).values()
    assert commit["findings"]


@pytest.mark.long
def test_soak_finds_nothing_in_any_workload_of_a_sound_cluster(monkeypatch):
    def shortened(searches, number):
        spec = draw(searches, number)
        return dataclasses.replace(spec, time_limit_s=min(spec.time_limit_s, 4 * properties.SEEDS))

    draw = soaking._draw
    monkeypatch.setattr(soaking, "_draw", shortened)
    assert soak(len(soaking._searches()), None, output_of({})) == ExitCode.VALID
