"""The workload ``http`` against real and simulated services, and mistakes in the mapping."""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.http_mapping import read_mapping
from tests.support.forked import quorumquake
from tests.support.paces import until_enough
from tests.support.ports import free_port

MAPPING = """
accounts = ["account 0", "account 1", "account 2", "account 3"]
timeout_s = 0.3

[transfer]
request = "POST /move/{from}/{to}/{amount}"
headers = {key = "{key}"}

[read]
request = "GET /balances"
balances = "accounts"
snapshot = true
"""


STATUS = """
[status]
request = "GET /moves/{id}"
id = "id"
state = "state"
done = ["settled"]
declined = ["declined"]
"""


@pytest.fixture
def wallet():
    """Start the service; return its URL."""
    command = [sys.executable, Path(__file__).with_name("wallet.py"), "correct"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as server:
        yield f"http://127.0.0.1:{int(server.stdout.readline())}"
        server.kill()


def run(url, folder, mapping=MAPPING, *more):
    file = folder / "mapping.toml"
    file.write_text(mapping)
    words = ["run", "http", "--target", url, "--mapping", file, "--time-limit", "3", "--out", folder, *more]
    return quorumquake(*words, "--format", "json", prepare=until_enough)


def run_here(url, folder, mapping=MAPPING):
    (file := folder / "mapping.toml").write_text(mapping)
    invoke(["run", "http", "--target", url, "--mapping", str(file), "--out", str(folder)])


@pytest.mark.long
def test_connections_to_a_service_are_cut(wallet, tmp_path):
    done = run(wallet, tmp_path, MAPPING, "--nemesis", "connection-cut", "--time-limit", "12", "--seed", "1")
    assert done.returncode == 0, done.stdout + done.stderr
    folder = Path(json.loads(done.stdout)["run"])
    faults = faults_of(History.load(folder))
    assert any(fault.verified and fault.measured.get("connections_cut") for fault in faults)
    (tmp_path / "mapping.toml").unlink()
    assert quorumquake("check", folder).returncode == 0


@pytest.fixture
def simulated(judged, tmp_path):
    """Run a service in the simulation, without faults. Return the verdict on its balances."""

    def judge(name, mapping=MAPPING):
        file = tmp_path / "mapping.toml"
        file.write_text(mapping)
        target = f"asgi:tests.workloads.wallet:{name}"
        results, _ = judged(workload="http", target=target, mapping=str(file), seed=1, time_limit=4, nemesis="none")
        return next(verdict for verdict in results.verdicts if verdict.checker == "money")

    return judge


@pytest.mark.long
def test_a_key_whose_first_request_is_still_running(simulated):
    assert simulated("busy").valid is True
    found = simulated("busy", MAPPING.replace("headers", "final = [409]\nheaders"))
    assert found.counts.keys() == {"refused-but-executed"}


@pytest.mark.long
def test_a_service_that_declines_transfers_later(simulated):
    verdict = simulated("later")
    assert verdict.valid == "unknown"
    assert "add [status] to the mapping" in verdict.note
    assert simulated("later", MAPPING + STATUS).valid is True
    assert simulated("later", MAPPING.replace("headers", "done = [202]\nheaders")).counts.keys() == {"lost-transfer"}


@pytest.mark.long
def test_a_service_that_loses_accepted_transfers(simulated):
    found = simulated("loses", MAPPING + STATUS)
    assert found.valid is False
    assert found.counts.keys() <= {"lost-transfer", "refused-but-executed"}  # the balances do not tell which


@pytest.mark.long
def test_a_service_that_never_settles_a_transfer(simulated):
    verdict = simulated("forgets", MAPPING + STATUS)
    assert verdict.valid == "unknown"
    assert "still pending (GET /moves/quorumquake-sim-" in verdict.note


@pytest.mark.long
def test_a_service_that_only_reports_errors_leaves_its_log(tmp_path):
    done = run("asgi:tests.workloads.wallet:broken", tmp_path)
    assert done.returncode == 4
    assert "was answered with 500 Internal Server Error, 20 times; see " in done.stderr
    log = Path(done.stderr.rpartition("; see ")[2].strip())
    assert "RuntimeError: the service has no database" in log.read_text()


@pytest.mark.long
@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("GET /balances", "GET /balance", "[read] of the mapping: GET /balance was answered with 404"),
        ("GET /balances", "GET /docs", "is not JSON: "),
        ('"account 3"', '"nobody"', "GET /balances returns no account 'nobody'"),
    ],
)
def test_a_mapping_that_does_not_fit_the_service(old, new, message, tmp_path):
    with pytest.raises(UsageError, match=re.escape(message)):
        run_here("asgi:tests.workloads.wallet:correct", tmp_path, MAPPING.replace(old, new))


def test_no_service_at_the_url(tmp_path):
    url = f"http://127.0.0.1:{free_port()}"
    with pytest.raises(EnvironmentFailure, match=f"the service at {url} does not answer: connection-refused"):
        run_here(url, tmp_path)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("snapshot = true", "snap = true", "unknown field `snap`"),
        ("GET /balances", "/balances", "'/balances' is not a request such as 'POST /payments'"),
        ('balances = "accounts"', 'balances = "accounts["', "is not a JMESPath expression"),
        ("timeout_s = 0.3", "timeout_s = 0", "must be positive"),
        ("[read]", "[read", "not valid TOML"),
        ("headers", "final = [409]\nretry = [409]\nheaders", "the status 409 is twice in done, final and retry"),
        ("[read]", STATUS.replace('"id"', '"id["') + "[read]", "'id[' is not a JMESPath expression"),
    ],
)
def test_mistakes_in_the_mapping_file(old, new, message):
    with pytest.raises(UsageError) as error:
        read_mapping(MAPPING.replace(old, new))
    assert message in str(error.value)
