"""Gates for releases: one test with many seeds, and the pytest plugin."""

import json
import subprocess
import sys
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest

from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.config.option_types import SEEDS
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.text import count
from quorumquake.harness.gate.command import _runs, read_gate, run_gate
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.run import clusters
from quorumquake.reports.campaigns.trial import RunOutcome
from tests.support.forked import quorumquake
from tests.support.inline_executor import Inline
from tests.support.suites import PROCESSES


@pytest.fixture
def call(tmp_path, monkeypatch, capsys):
    """Carry out a command and its runs in this process."""

    def command(*words):
        return subprocess.CompletedProcess(words, guarded(lambda: invoke(list(words))), *capsys.readouterr())

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(PROCESSES, Inline)
    return command


@pytest.fixture
def gate(call, monkeypatch):
    def with_file(text, *words):
        Path("gate.toml").write_text(text)
        Path("quorumquake.toml").write_text('cluster = "sim"')
        return call("gate", "gate.toml", *words)

    return with_file


def test_a_gate_upgrades_each_of_its_versions(tmp_path):
    (tmp_path / "gate.toml").write_text("""
        workloads = ["bank"]
        nemesis = ["partition"]
        versions = ["v8.5.2", "v8.5.3"]
        options = { cluster = "docker", upgrade-to = "v8.5.4", time-limit = "5m" }
    """)
    specs = [spec for _, spec in _runs(read_gate(tmp_path / "gate.toml"), 1, {})]
    assert [(spec.docker.version, spec.upgrade_to) for spec in specs] == [("v8.5.2", "v8.5.4"), ("v8.5.3", "v8.5.4")]


@pytest.mark.usefixtures("assumed_engine")
def test_the_first_gate_in_ci_tests_a_release_in_docker(tmp_path):
    section = (Path(__file__).parents[3] / "docs/gate.md").read_text().partition("## Gate a real release")[2]
    (tmp_path / "gate.toml").write_text(section.partition("```toml\n")[2].partition("```")[0])
    specs = [spec for _, spec in _runs(read_gate(tmp_path / "gate.toml"), 1, {})]
    assert [(spec.workload, spec.cluster, spec.deep) for spec in specs] == [
        ("bank", "docker", True),
        ("scans", "docker", True),
    ]


@pytest.mark.usefixtures("assumed_engine")
def test_the_gate_of_the_guide_runs_both_releases_alike(tmp_path):
    page = Path(__file__).parents[3] / "docs/compare.md"
    (tmp_path / "release.toml").write_text(page.read_text().partition("```toml\n")[2].partition("```")[0])
    specs = [spec for _, spec in _runs(read_gate(tmp_path / "release.toml"), 1, {"out": "results"})]
    releases = {}
    for spec in specs:
        key = (spec.out, spec.docker.version, spec.upgrade_to)
        releases.setdefault(key, []).append((spec.workload, spec.nemesis))
    assert list(releases) == [
        ("results/v8.5.4", "v8.5.4", ""),
        ("results/v8.5.8", "v8.5.8", ""),
        ("results/v8.5.4-to-v8.5.8", "v8.5.4", "v8.5.8"),
    ]
    old, new, upgraded = releases.values()
    assert old == new == upgraded


@pytest.mark.parametrize(
    ("text", "hint"),
    [
        ("workloads = [", "not valid TOML"),
        ("", "workloads"),
        ("workloads = []", "at least one"),
        ('workload = ["bank"]', "'workloads'"),
        ('workloads = ["bank"]\ntime-limit = "9s"', "[options]"),
        ('workloads = ["bank"]\nknown = "missing.toml"', "known must"),
        ('workloads = ["bnak"]', "bank"),
        ('workloads = ["bank"]\nnemesis = ["kil"]', "kill"),
        ('workloads = ["bank"]\nlimits = ["p98 < 3s"]', "p99"),
        ('workloads = ["bank"]\nlimits = ["p99 < soon"]', "p99"),
        ('workloads = ["bank"]\noptions = {sede = 3}', "seed"),
        ('workloads = ["bank"]\nversions = ["v8.5.4"]', "docker"),
        ('workloads = ["bank"]\nversions = ["v8.5.4"]\nupgrade = true', "the old release and the new one"),
    ],
)
def test_a_wrong_gate_file_is_one_sentence(gate, text, hint):
    done = gate(text)
    assert done.returncode == ExitCode.USAGE
    assert hint in done.stderr
    assert "gate.toml" in done.stderr
    assert len(done.stderr.splitlines()) == 1


PANICS = {
    "known": '[2026/12/24 10:00:00.000 +00:00] [FATAL] [lib.rs:563] ["region 7 is out of bounds"] [backtrace="0: x"]',
    "new": '[2026/12/24 10:00:00.000 +00:00] [FATAL] [lib.rs:563] ["no such peer"] [backtrace="0: x"]',
}
KNOWN = """
[[known]]
anomaly = "server-crash"
text = "region * is out of bounds"
link = "https://github.com/tikv/tikv/issues/12345"
until = 2099-12-31

[[known]]
anomaly = "slow-recovery"
text = "no operation had succeeded"
link = "PAY-17"
until = 2099-12-31
"""


class Crashing(SimCluster):
    """A simulated cluster that passes for a real one. One of its servers panics, and is started again."""

    deterministic = False
    panics = ()

    async def find_exits(self, _origin_ns):
        return [ServerExit(at, "kv2", 1, "crash", [PANICS[panic]], at + 1) for at, panic in enumerate(self.panics)]


@pytest.mark.long
@pytest.mark.parametrize(
    "case",
    [
        (("known", "known"), [], ExitCode.VALID),
        (("known", "new"), [], ExitCode.ANOMALY),
        (("known",), ["throughput > 100000"], ExitCode.ANOMALY),
    ],
)
def test_a_gate_with_a_known_panic_is_green_and_names_it(tmp_path, monkeypatch, capsys, case):
    panics, limits, code = case
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(clusters, "SimCluster", Crashing)
    monkeypatch.setattr(Crashing, "panics", panics)
    monkeypatch.setattr(PROCESSES, Inline)
    monkeypatch.setenv("GITHUB_ACTIONS", "true")
    monkeypatch.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "summary.md"))
    Path("known.toml").write_text(KNOWN)
    options = '[options]\ncluster = "sim"\ntime-limit = "2s"'
    text = f'workloads = ["set"]\nnemesis = ["none"]\nseeds = "1"\nknown = "known.toml"\nlimits = {limits}\n{options}'
    Path("gate.toml").write_text(text)
    assert run_gate(Path("gate.toml"), {"details": True}, Path("junit.xml")) == code
    out, err = capsys.readouterr()
    out = " ".join(out.split())
    words = count(panics.count("known"), "anomaly", "anomalies")
    assert f"tikv#12345 (server-crash) {words}" in out
    assert "warning: PAY-17" in out
    assert "::warning title=known anomalies::PAY-17" in err
    assert ("no such peer" in out) == ("new" in panics)
    suite = ET.parse("junit.xml").getroot()
    cases = {case.get("name"): case for case in suite.iter("testcase")}
    assert (suite.get("tests"), suite.get("skipped"), suite.get("failures")) == ("3", "2", str(int(code)))
    assert "2099-12-31" in cases["known: tikv#12345 (server-crash)"].find("skipped").get("message")
    summary = Path("summary.md").read_text()
    assert f"| tikv#12345 (server-crash) | {words}" in summary
    if code == ExitCode.VALID:
        assert "set, none, seed 1: known: tikv#12345" in summary


@pytest.mark.long
def test_each_seed_is_a_run(tmp_path):
    done = quorumquake(
        "run",
        "bank",
        "--seeds",
        "3,5-6",
        "--format",
        "json",
        "--time-limit",
        "1",
        "--nemesis",
        "none",
        "--out",
        tmp_path,
    )
    assert done.returncode == ExitCode.VALID, done.stderr
    runs = json.loads(done.stdout)
    assert [run["name"] for run in runs] == ["bank, seed 3", "bank, seed 5", "bank, seed 6"]
    assert {run["code"] for run in runs} == {ExitCode.VALID}
    assert len(list(tmp_path.glob("bank/*-seed*/report.html"))) == 3


@pytest.mark.parametrize("value", ["", "5-2", "1-", "a", "1-999999999"])
def test_wrong_seeds(value):
    with pytest.raises(UsageError, match="such as 1-20"):
        SEEDS.read(value, "--seeds")


TESTS = """
import pytest

def test_without_it():
    import sys
    assert "quorumquake.harness.run.run" not in sys.modules

@pytest.mark.quorumquake("bank", time_limit=1, nemesis="none", seeds="1-2")
def test_green(quorumquake):
    assert quorumquake().results.valid is True

@pytest.mark.quorumquake("bank", time_limit=5, bug="skip-write-conflict", seed=1)
def test_red(quorumquake):
    quorumquake()

def test_nameless(quorumquake):
    quorumquake()

@pytest.mark.quorumquake("bank", time_limit=5, seeds="1-")
def test_wrong_seeds(quorumquake):
    quorumquake()

@pytest.mark.quorumquake("bank", time_limit=5, seeds=[])
def test_no_seeds(quorumquake):
    quorumquake()

@pytest.mark.quorumquake("bank", nemeses="kill")
def test_wrong_option(quorumquake):
    quorumquake()

@pytest.mark.quorumquake("bank", "1-5")
def test_two_workloads(quorumquake):
    quorumquake()

OVERDRAWN = dict(nemesis="none", time_limit=20, bug="application:check-then-deduct", seed=1)

@pytest.mark.quorumquake("withdraw", known="known.toml", **OVERDRAWN)
def test_known(quorumquake):
    assert quorumquake().results.known[0].count == 1
"""


@pytest.mark.long
def test_the_plugin(tmp_path):
    (tmp_path / "test_gate.py").write_text(TESTS)
    known = KNOWN.replace("server-crash", "overdrawn").replace("region * is out of bounds", "left -* in account")
    (tmp_path / "known.toml").write_text(known)
    command = [sys.executable, "-m", "pytest", "-v", "-p", "no:cacheprovider", "--junit-xml", "junit.xml", "."]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False, timeout=300)
    for name, outcome in {
        "test_green[seed1]": "PASSED",
        "test_green[seed2]": "PASSED",
        "test_red": "FAILED",
        "test_nameless": "FAILED",
        "test_without_it": "PASSED",
        "test_wrong_seeds": "FAILED",
        "test_no_seeds": "FAILED",
        "test_wrong_option": "FAILED",
        "test_two_workloads": "FAILED",
        "test_known": "PASSED",
    }.items():
        assert f"test_gate.py::{name} {outcome}" in done.stdout, done.stdout
    assert "lost update" in done.stdout
    assert 'transfer {"id":' in done.stdout
    assert "name a workload" in done.stdout
    assert "not '1-'" in done.stdout
    assert "seeds is empty" in done.stdout
    assert "'nemesis'?" in done.stdout
    assert "one workload" in done.stdout
    assert "known: tikv#12345 (overdrawn), in 1 test\n" in done.stdout
    assert "warning: PAY-17" in done.stdout
    assert '<property name="known" value="tikv#12345 (overdrawn)"' in (tmp_path / "junit.xml").read_text()
    assert "Traceback" not in done.stdout


@pytest.mark.usefixtures("assumed_engine")
def test_a_gate_keeps_only_the_data_of_its_first_failure(tmp_path, monkeypatch, gate):
    def carry_out(trial):
        spec = trial.spec
        folder = tmp_path / "kept" / str(spec.seed)
        if spec.seed > 1 and not spec.no_keep_data:
            (folder / "data").mkdir(parents=True)
        return RunOutcome(ExitCode.ANOMALY if spec.seed > 1 else ExitCode.VALID, str(folder), "", "")

    monkeypatch.setattr("quorumquake.harness.campaigns.trial.RunTrial.carry_out", carry_out)
    gate('workloads = ["bank", "set"]\nnemesis = ["none"]\nseeds = "1-3"\noptions = {cluster = "docker"}')
    assert [path.name for path in (tmp_path / "kept").iterdir()] == ["2"]
