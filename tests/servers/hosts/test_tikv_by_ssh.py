"""The stand-in on three hosts, laid out as by TiUP."""

import httpx
import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.support.docker.shell import Shell
from tests.support.hosts.bed import address
from tests.support.hosts.fixtures import drafted_file, verified_kinds

pytestmark = [pytest.mark.xdist_group("tikv-by-ssh"), pytest.mark.usefixtures("built_client_go", "as_user")]


def ask_pd(path):
    return httpx.get(f"http://{address(1)}:2379/pd/api/v1{path}", trust_env=False, timeout=30).json()


def test_the_bank_is_valid_under_verified_faults_and_other_clusters_are_refused(
    bed, standin_binaries, standin_images, tmp_path
):
    url, shell, file = bed.add_tikv(standin_binaries), Shell(tmp_path, standin_images), tmp_path / "hosts.toml"
    drafted = drafted_file(shell, url)
    run = ("run", "bank", "--cluster", url, "--hosts", file, "--rate", "40", "--concurrency", "6", "--seed", "1")
    run += ("--nemesis", "partition,kill,pause", "--time-limit", "30")

    file.write_text(drafted.replace(f"cluster-id = {ask_pd('/cluster')['id']}", "cluster-id = 7"))
    refused = shell.run(*run)
    assert (refused.returncode, "describes the cluster 7, but" in refused.stderr) == (ExitCode.USAGE, True), (
        refused.stderr
    )

    file.write_text(drafted)
    done = shell.run_with_retries(*run)
    assert done.returncode == ExitCode.VALID, done.stdout + done.stderr
    folder = shell.newest()
    assert verified_kinds(folder) == {"partition", "kill", "pause"}
    assert {log.stem for log in folder.logs.glob("*.log")} >= {"pd1", "pd2", "pd3", "kv1", "kv2", "kv3"}
    assert "[INFO]" in (folder.logs / "pd1.log").read_text()  # from a file that the draft does not list
    assert "ssh://" not in folder.spec.read_text()
    again = shell.run("replay", folder.path)
    assert (again.returncode, "give --hosts again" in again.stderr) == (ExitCode.USAGE, True)

    bed.sh(2, "systemctl stop tikv-20160")
    refused = shell.run(*run)
    assert (refused.returncode, "degraded: kv2 is dead" in refused.stderr) == (ExitCode.ENVIRONMENT, True), (
        refused.stderr
    )
