"""Runs with probes on the stand-in, whose stores have no status port."""

import json

import pytest

from tests.support.docker.shell import SMALL, SMALLEST

pytestmark = pytest.mark.long


def test_a_run_with_churn_writes_to_each_region_and_says_what_it_could_not_see(shell):
    """One store has no elections. The run may be too short for a verdict, so only this checker counts."""
    run = shell.start(
        "run", "set", "--cluster", "docker", "--client", "client-go", "--kv", "1", "--nemesis", "churn",
        "--time-limit", "3", *SMALLEST, *shell.images,
    )  # fmt: skip
    output = run.communicate()
    verdicts = {each["checker"]: each for each in json.loads(shell.newest().results.read_text())["verdicts"]}
    assert verdicts["settling"]["valid"] is True, output
    measured = verdicts["settling"]["details"]["measured"]
    assert int(measured.split()[0]) > 1
    assert "do not reveal" in measured
    assert verdicts["progress"]["valid"] is True, output


def test_a_replaced_member_of_pd_joins_again_while_the_probes_go_on(shell):
    (shell.folder / "outage.toml").write_text(
        'scenario = 1\nworkload = "tso"\ncluster = "docker"\nclient = "client-go"\nrate = 10\ntime-limit = "8s"\n'
        'faults = [{ at = "1s", for = "3s", kind = "outage-replace-pd", on = "pd-leader" }]\n'
    )
    output = shell.start("run", "--scenario", "outage.toml", "--kv", "1", *SMALL[:2], *shell.images).communicate()
    folder = shell.newest()
    verdicts = {each["checker"]: each["valid"] for each in json.loads(folder.results.read_text())["verdicts"]}
    assert False not in verdicts.values(), output
    assert verdicts["progress"] is True, output
    assert '"member":"new"' in folder.history.read_text(), output
    last = [each for each in map(json.loads, folder.probes.read_text().splitlines()) if each["type"] == "sweep"][-1]
    assert last["conditions"] == {}, output
