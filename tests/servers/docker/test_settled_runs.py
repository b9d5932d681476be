"""Runs with probes on the stand-in, whose stores have no status port."""

import json

import pytest

from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, RegionsNotReady
from quorumquake.harness.records.stalls.probes import PROBES
from tests.support.docker.shell import QUICK, SMALLEST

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
    output = shell.start("run", "--scenario", "outage.toml", "--kv", "1", *QUICK, *shell.images).communicate()
    folder = shell.newest()
    verdicts = {each["checker"]: each["valid"] for each in json.loads(folder.results.read_text())["verdicts"]}
    assert False not in verdicts.values(), output
    assert verdicts["progress"] is True, output
    assert '"member":"new"' in folder.history.read_text(), output
    lines = PROBES.path(folder).read_text().splitlines()
    last = [each for each in map(json.loads, lines) if each["type"] == "sweep"][-1]
    assert last["conditions"] == {}, output


def test_regions_that_do_not_get_ready_are_probed_and_without_a_stall_the_failure_stays(shell, monkeypatch, capsys):
    options = ("--epoch-size", "1000", "--deep")  # these features must cope with a run that never began
    get_ready = DockerCluster.get_ready

    async def time_out(*arguments, **named):
        await get_ready(*arguments, **named)
        raise RegionsNotReady("1 of 9 regions lack replicas")

    monkeypatch.setattr(DockerCluster, "get_ready", time_out)
    monkeypatch.chdir(shell.folder)
    words = ["run", "bank", "--cluster", "docker", "--client", "client-go", "--kv", "1", "--nemesis", "none"]
    assert invoke([*words, *options, *SMALLEST, *shell.images]) == ExitCode.ENVIRONMENT
    results = json.loads(shell.newest().results.read_text())
    assert "unverified" not in capsys.readouterr().out  # the probes are no fault
    assert '<table class="models' not in shell.newest().report.read_text()  # without operations, all would hold
    assert "lack replicas" in results["failure"]
    assert {each["checker"]: each["valid"] for each in results["verdicts"]}["progress"] is True
    assert not shell.clusters()
