"""No output holds a credential. Every input that can hold one gets a marked secret; all servers are on loopback."""

import base64
import contextlib
import gzip
import hashlib
import io
import json
import re
import socket
import subprocess
import sys
import zipfile
import zlib
from pathlib import Path

import pytest

from quorumquake.harness.campaigns.tally import continued, write_tally
from quorumquake.harness.config.command_options import FIXED_IN_ROUNDS
from quorumquake.harness.config.options import RUN, SERVERS
from quorumquake.harness.core.credentials import public_command
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import WorkloadOption
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import scenario_of, scenario_text
from quorumquake.workloads.bank import Bank
from tests.support.forked import quorumquake

MARK = "MarkedSecret7"
WALLET = Path(__file__).parents[1] / "workloads/wallet.py"
SHORT = ("--time-limit", "2", "--seed", "1", "--nemesis", "none")
SIMULATED = ("--target", "asgi:tests.workloads.wallet:twice", *SHORT)
OWN_WORKLOAD = f"{__name__}:BankWithLogin"
LOGIN = ("--workload-opt", f"password={MARK}", "--workload-opt", f"ledger=https://me:{MARK}@127.0.0.1/books")
PRIVATE_KEY = f"-----BEGIN PRIVATE KEY-----\n{MARK}\n-----END PRIVATE KEY-----\n"
MAPPING = f"""
accounts = ["account 0", "account 1", "account 2", "account 3"]  # the old token was {MARK}
timeout_s = 0.3
headers = {{Authorization = "Bearer {MARK}", X-Tenant = "{MARK}"}}

[transfer]
request = "POST /move/{{from}}/{{to}}/{{amount}}"
headers = {{key = "{{key}}", X-Signature = "{MARK}-{{key}}"}}
json = {{login = {{pin = "{MARK}"}}}}

[read]
request = "GET /balances?k={MARK}"
balances = "accounts"
snapshot = true
"""
HOSTS = f"""
[faults.sound]
start = "echo {MARK}"
verify = "echo {MARK}"
stop = "echo {MARK}"
[faults.failing]
start = "echo refused: token={MARK}; false"
verify = "true"
stop = "true"
"""
SETTINGS = f"""
# the old password was {MARK}
[metric]
address = "http://me:{MARK}@127.0.0.1:9091"
[backup]
access-key = "{MARK}"
[security.encryption.master-key]
type = "kms"
key-id = "{MARK}"
"""
TOPOLOGY = f"""
global: {{user: me, password: {MARK}}}
server_configs:
  tikv: {{backup.access-key: {MARK}, security.encryption.master-key: {{type: kms, key-id: {MARK}}}}}
pd_servers: [{{host: 127.0.0.1}}]
tikv_servers: [{{host: 127.0.0.2, config: {{backup.secret-key: {MARK}}}}}, {{host: 127.0.0.3}}, {{host: 127.0.0.4}}]
grafana_servers: [{{host: 127.0.0.1, password: {MARK}}}]
"""
# The options of a run that take free text. A new one needs a marked secret below, unless it only names something.
MARKED = {"cluster", "reader", "target", "mapping", "trace-url", "driver", "workload-opt", "hosts", "key", "topology"}
MARKED |= {"kv-config", "pd-config"}
MARKED |= {"prepare", "load", "verify"}  # in tests/servers/standin/test_own_program.py, because they need servers
NAMING = {"bug", "client-zone", "client-source", "cacert", "cert", "keyspace", "context", "image", "known", "out"}
NAMING |= {"name", "note", "placement-rules", "pd-priorities"}


class BankWithLogin(Bank):
    """A user's workload that gets credentials."""

    name = "bank-with-login"
    OPTIONS = (*Bank.OPTIONS, WorkloadOption("password", "none", "a password"), WorkloadOption("ledger", "none", "URL"))


def layers(content, depth=4):
    """Yield the bytes, and all that Base64, zlib, gzip and zip hide in them."""
    yield content
    inner = []
    with contextlib.suppress(zlib.error):
        inner.append(zlib.decompress(content))
    if content.startswith(b"\x1f\x8b"):
        inner.append(gzip.decompress(content))
    if content.startswith(b"PK\x03\x04"):
        with zipfile.ZipFile(io.BytesIO(content)) as archive:
            inner += map(archive.read, archive.namelist())
    for word in set(re.findall(rb"[A-Za-z0-9+/]{16,}", content)):
        inner.append(base64.b64decode(word + b"A" * (-len(word) % 4)))
    for each in inner if depth else ():
        yield from layers(each, depth - 1)


def has_mark(content):
    return any(MARK.encode() in each or MARK.encode().hex().encode() in each for each in layers(content))


class Session:
    """Calls commands with files from ``given``, and keeps all that they print in ``made``."""

    def __init__(self, folder):
        self.given, self.made = folder / "given", folder / "made"
        self.given.mkdir()
        self.made.mkdir()
        self.calls = 0

    def file(self, name, text):
        (self.given / name).write_text(text)
        return self.given / name

    def keep(self, name, text):
        self.calls += 1
        (self.made / f"{self.calls}-{name}.txt").write_text(str(text))

    def call(self, *words, codes=(0, 1, 3)):
        done = quorumquake(*words)
        self.keep(words[0], done.stdout + done.stderr)
        assert done.returncode in codes, f"{words}\n{done.stdout}{done.stderr}"
        return done

    def run(self, name, *words, codes=(0, 1, 3)):
        self.call(*words, "--out", self.made / name, codes=codes)
        return (self.made / name / "latest").resolve()

    def refused(self, *words):
        return self.call(*words, "--out", self.made / "refused", codes=(2, 4)).stderr


@pytest.fixture
def service():
    with subprocess.Popen([sys.executable, WALLET, "correct"], stdout=subprocess.PIPE, text=True) as server:
        yield f"127.0.0.1:{int(server.stdout.readline())}"
        server.kill()


@pytest.fixture
def closed():
    """An address that this test holds, and at which nothing listens."""
    with socket.socket() as held:
        held.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{held.getsockname()[1]}"


def use_services(session, service, closed):
    mapping = session.file("mapping.toml", MAPPING)
    url = f"http://me:{MARK}@{service}"
    traces = f"http://me:{MARK}@{closed}/{{trace_id}}?token={MARK}"
    config = session.file("quorumquake.toml", f'target = "{url}"\nmapping = "{mapping}"\ntrace-url = "{traces}"\n')
    remote = session.run("remote", "run", "http", "--config", config, *SHORT)
    assert "--target" in session.refused("replay", remote)
    session.run("remote", "replay", remote, "--target", url, "--format", "json")
    hosts = ("--hosts", session.file("hosts.toml", HOSTS), "--nemesis", "sound,failing", "--nemesis-interval", "1s")
    faulty = session.run(
        "hosts", "run", "http", "--config", config, *hosts, "--time-limit", "12", "--seed", "1", codes=(0, 3, 4)
    )
    assert "fault failing fails" in (faulty / "history.jsonl").read_text()
    session.refused("run", "http", "--target", f"http://{MARK}@{closed}", "--mapping", mapping)
    session.refused("run", "http", "--target", f"http://{closed}/?k={MARK}", "--mapping", mapping)
    wrong = session.file("wrong.toml", MAPPING.replace('balances = "accounts"', 'balances = "other"'))
    session.refused("run", "http", *SIMULATED, "--mapping", wrong)

    scenario = session.made / "scenario.toml"
    run = session.run("sim", "run", "http", *SIMULATED, "--mapping", mapping, "--save-scenario", scenario)
    assert "is the same" in session.call("replay", run).stderr
    assert "is the same" in session.call("run", "--scenario", scenario, "--out", session.made / "sim").stderr
    moved = mapping.rename(session.given / "moved.toml")
    session.call("check", run, "--format", "json")
    assert "--mapping" in session.refused("replay", run)
    assert "is the same" in session.call("replay", run, "--mapping", moved).stderr
    moved.rename(mapping)
    options = f'cluster = "sim"\ntime-limit = 2\nnemesis = "none"\nmapping = "{mapping}"\ntarget = "{SIMULATED[1]}"'
    gate = session.file("gate.toml", f'workloads = ["http"]\nseeds = "1"\n[options]\n{options}\ntrace-url = "{traces}"')
    session.call("gate", gate, "--dry-run")
    session.run("gate", "gate", gate, "--format", "json", "--junit", session.made / "gate.xml")
    return run


def use_an_older_run(session, new):
    """Put the secrets where 0.6.0 has stored them. The copy in ``given`` counts as an input."""
    old = session.given / "runs/http" / new.name
    old.mkdir(parents=True)
    spec = json.loads((new / "spec.json").read_text())
    spec["workload_options"]["mapping"] = MAPPING
    spec["trace_url"] = f"http://me:{MARK}@127.0.0.1/{{trace_id}}"
    (old / "spec.json").write_text(json.dumps(spec))
    (old / "history.jsonl").write_text((new / "history.jsonl").read_text().replace("?REMOVED", f"?k={MARK}"))
    digest = hashlib.sha256((old / "history.jsonl").read_bytes()).hexdigest()
    results = json.loads((new / "results.json").read_text()) | {"history_sha256": digest}
    (old / "results.json").write_text(json.dumps(results))
    assert has_mark((old / "history.jsonl").read_bytes())
    trusted = ("--target", spec["target"])  # an edited spec has no receipt
    session.run("shrunk", "shrink", old, *trusted, "--save-scenario", session.made / "shrunk.toml", codes=(1,))
    url = f"http://me:{MARK}@127.0.0.1"
    spec |= {"target": url, "command": f"quorumquake run http --target {url}"}
    spec["description"]["service"] = url
    (old / "spec.json").write_text(json.dumps(spec))
    session.call("check", old, "--details")
    session.call("convert", old, session.made / "converted.edn")
    session.call("compare", old, new, "--out", session.made / "comparison.html")
    session.call("bug-report", old, codes=(2,))  # only for runs of a client library
    for target in (old, session.given / "runs"):
        session.keep("page", Path(session.call("report", target).stdout.strip()).read_text())


def use_a_workload(session):
    run = session.run("own", "run", OWN_WORKLOAD, *SHORT, *LOGIN, "--save-scenario", session.made / "own.toml")
    assert "--workload-opt password" in session.refused("replay", run)
    assert "is the same" in session.call("replay", run, *LOGIN).stderr
    session.call("run", OWN_WORKLOAD, *SHORT, *LOGIN, "--dry-run", "--format", "json")
    session.run("search", "explore", OWN_WORKLOAD, *LOGIN, "--runs", "1", "--junit", session.made / "search.xml")


def use_addresses(session, closed):
    for scheme in ("pd", "postgresql", "mysql"):
        session.refused("run", "append", "--cluster", f"{scheme}://me:{MARK}@{closed}/db")
    database = f"postgresql://me@{closed}/db"
    session.refused("run", "append", "--cluster", database, "--reader", f"{database}?password={MARK}")
    session.refused("explore", "--scheduler", f"tcp://me:{MARK}@{closed}")
    session.refused("run", "bank", "--cluster", f"pd://{closed}", f"--key={PRIVATE_KEY}")
    key = session.file("key.pem", PRIVATE_KEY)
    session.refused("run", "bank", "--cluster", f"pd://{closed}", "--cacert", key, "--cert", key, "--key", key)
    node = f'role = "tikv"\naddress = "127.0.0.1"\nports = [1]\nunit = "tikv"\nreach = "ssh://me:{MARK}@{closed}"'
    hosts = session.file("hosts.toml", f"[nodes.kv1]\n{node}")
    assert "reach" in session.refused(
        "run", "bank", "--cluster", f"pd://{closed}", "--hosts", hosts, "--nemesis", "kill"
    )
    session.refused("run", "bank", "--cluster", f"pd://{closed}", "--driver", f"false -p {MARK} --login={MARK} {MARK}")


def use_servers(session):
    """Plan a cluster in Docker. Its logs and its kept data can only have what the files of its servers have."""
    settings = session.file("server.toml", SETTINGS)
    comments = session.file("comments.toml", f"# {MARK}\nlease = 3\n")
    topology = session.file("topology.yaml", TOPOLOGY)
    for files in ({"kv_config": settings, "pd_config": settings}, {"pd_config": comments}, {"topology": topology}):
        with without_engine(lambda _: None):
            plan = plan_run(make_spec("bank", cluster="docker", version="v8.5.8", nemesis="none", **files))
        setup = plan.cluster.setup
        session.keep("servers", [setup.config_of_node(node.name, node.role) for node in plan.cluster.nodes])
        session.keep("plan", [plan.spec, setup.notes(), setup.describe()])
        session.keep("scenario", scenario_text(scenario_of(plan.spec, plan.schedule)))
    write_tally(session.made, RoundsTally(1, None, {"driver": f"./driver --token {MARK}"}))


@pytest.mark.long
def test_no_output_has_a_marked_secret(service, closed, tmp_path, monkeypatch):
    for name in ("PGPASSWORD", "MYSQL_PWD", "AWS_SECRET_ACCESS_KEY", "GITHUB_TOKEN"):
        monkeypatch.setenv(name, MARK)
    session = Session(tmp_path)
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(session.made / "summary.md"))
    use_an_older_run(session, use_services(session, service, closed))
    use_a_workload(session)
    use_addresses(session, closed)
    use_servers(session)
    assert [str(file) for file in session.made.rglob("*") if file.is_file() and has_mark(file.read_bytes())] == []


def test_the_search_finds_a_hidden_mark():
    assert has_mark(b"<p>" + base64.b64encode(zlib.compress(b"Basic " + base64.b64encode(f"me:{MARK}".encode()))))


def test_each_option_with_free_text_is_marked_or_only_a_name():
    free = re.compile(r"FILE|DIR|NAME|COMMAND|TEMPLATE|ZONE|TEXT|URL")
    assert {name for name, option in (RUN | SERVERS).items() if free.search(option.type.metavar)} <= MARKED | NAMING


@pytest.mark.parametrize(
    ("command", "public"),
    [
        ("cargo run --release", "cargo run --release"),
        ("/usr/bin/python driver.py", "/usr/bin/python driver.py"),
        (
            "env KEY=abc ./driver -p abc -pabc --token /abc",
            "env KEY=REMOVED ./driver -p REMOVED REMOVED --token REMOVED",
        ),
    ],
)
def test_a_command_keeps_only_what_is_no_credential(command, public):
    assert public_command(command) == public_command(public) == public


def test_a_workload_keeps_its_defaults_and_its_own_words():
    plan = plan_run(make_spec(OWN_WORKLOAD, {"ledger": "REMOVED"}))
    assert 'password = "none", ledger = "REMOVED"' in scenario_text(scenario_of(plan.spec, plan.schedule))


def test_a_search_continues_with_the_credentials_that_are_given_again(tmp_path):
    given = {"workload-opt": {"password": MARK}}
    write_tally(tmp_path, RoundsTally(1, None, given))
    assert continued(tmp_path, RoundsTally, FIXED_IN_ROUNDS, given).given["workload-opt"] == {"password": MARK}
    with pytest.raises(UsageError, match="--workload-opt"):
        continued(tmp_path, RoundsTally, FIXED_IN_ROUNDS, {})
