"""The drill, the lab and the scenarios of 9445bb34 open whole, and keep their meaning."""

import json
import re
import tomllib

import pytest

from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from tests.compat.conftest import call
from tests.compat.test_checks_with_records import changes


@pytest.fixture
def released(files):
    return files / "files/9445bb34"


@pytest.mark.long
@pytest.mark.parametrize("name", ["lab", "drawn", "links"])
def test_a_scenario_has_the_faults_that_it_names(released, name, tmp_path):
    file = released / f"{name}.scenario.toml"
    done = call("run", "--scenario", file, "--out", tmp_path)
    assert done.code == 0, done
    injected = faults_of(History.load(tmp_path / "latest"))
    written = tomllib.loads(file.read_text())["faults"]
    assert [(fault.kind, fault.verified) for fault in injected] == [(step["kind"], True) for step in written]


@pytest.mark.long
def test_a_lab_keeps_its_costs(files):
    [lab] = files.glob("runs/9445bb34/payments/*")
    stored = json.loads((lab / "results.json").read_text())["costs"]
    assert stored
    assert changes(stored, call("check", lab, "--format", "json").json["costs"]) == []


@pytest.mark.long
def test_a_drill_gets_its_page_and_its_run_its_verdict(released):
    assert call("report", released / "drill").code == 0
    links = re.findall(r'href="(\./[^"#]+)', (released / "drill/report.html").read_text())
    assert links
    assert all((released / "drill" / link).is_file() for link in links)
    [run] = released.glob("drill/payments/*")
    stored = json.loads((run / "results.json").read_text())["exit_code"]
    assert call("check", run).code == stored


def test_a_search_gets_its_page(released):
    assert call("report", released / "search").code == 0
