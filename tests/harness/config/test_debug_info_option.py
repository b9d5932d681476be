"""``--debug-info`` depends on the machine: repeats inherit it, but it does not describe a test."""

import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.compare.conditions import other_options
from quorumquake.harness.config.given_options import docker_options, read_file
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import spec_of
from quorumquake.harness.run.scenario import scenario_of, scenario_text
from quorumquake.harness.shrink.real.variants import options_in_docker
from quorumquake.nemesis.schedule import Schedule


def spec_with(**typed):
    with without_engine(print):
        return spec_of("bank", {"cluster": "docker", "seed": 1, "nemesis": (), "client": "client-go", **typed}, {})


def test_repeats_inherit_it_and_runs_do_not_differ_by_it():
    usual, forced = spec_with(), spec_with(**{"debug-info": "drop"})
    assert options_in_docker(forced, None, {})["debug-info"] == "drop"
    assert forced.command_line() == usual.command_line()
    assert "debug-info" not in scenario_text(scenario_of(forced, Schedule(())))
    assert other_options([usual], [forced]) == []


def test_a_file_can_give_it(tmp_path):
    (tmp_path / "options.toml").write_text('debug-info = "keep"')
    assert docker_options(read_file(tmp_path / "options.toml", tmp_path)).debug_info == "keep"


@pytest.mark.parametrize(("value", "named"), [("drop", "--cluster docker"), ("no", "keep")])
def test_a_wrong_use_is_refused(value, named):
    with pytest.raises(UsageError, match=named):
        invoke(["run", "bank", "--dry-run", "--debug-info", value])
