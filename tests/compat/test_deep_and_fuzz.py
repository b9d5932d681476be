"""A deep scenario of dea329fd keeps its faults and its load, and its files for ``fuzz`` go on working."""

import re
import tomllib

import pytest

from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.scenario import read_scenario, scenario_of, scenario_text
from tests.compat.conftest import HERE, call
from tests.support.needs import need_root

FILES = HERE / "files" / "dea329fd"
SIGNATURES = [
    "false-failure in commit by client-go [abandon async commit delete insert put]",
    "wrong-retry in shared-lock by TiKV [lose put shared-lock values]",
    "wrong-snapshot in open-reverse-scan by client-go [open-reverse-scan]",
]


@pytest.fixture
def known_file(tmp_path):
    """The user's file, with dates that never pass."""
    file = tmp_path / "known.toml"
    file.write_text(re.sub(r"until = .*", "until = 2999-01-01", (FILES / "fuzz-known.toml").read_text()))
    return file


@pytest.mark.usefixtures("docker_engine")
def test_the_deep_scenario_is_planned_as_it_was_written():
    need_root()
    stored = tomllib.loads((FILES / "deep-scenario.toml").read_text())
    stored["workload-opt"]["scans"] = "forward"  # dea329fd lacks this option, and scans only forward
    stored["workload-opt"]["lock_runs"] = 0  # it also lacks this one, and has no hot account
    stored["workload-opt"]["load"] = "uniform"  # and it draws accounts at random
    plan = plan_run(read_scenario(FILES / "deep-scenario.toml", {}).spec)
    assert tomllib.loads(scenario_text(scenario_of(plan.spec, plan.schedule))) == stored


@pytest.mark.parametrize("signature", SIGNATURES)
def test_the_known_file_covers_its_findings(signature, known_file):
    assert any(entry.describes(signature.split()[0], signature) for entry in read_known(known_file))


@pytest.mark.xdist_group("client-go")
def test_the_program_is_repeated(standin, known_file, tmp_path):
    options = ("--cluster", standin.url, "--known", known_file, "--out", tmp_path, "--format", "json")
    done = call("fuzz", FILES / "program.json", *options)
    assert done.json["judged"] > 0, done
