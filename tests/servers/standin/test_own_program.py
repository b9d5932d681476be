"""Whole runs with the user's commands, on the stand-in."""

import asyncio
import json
import zipfile
from pathlib import Path

import pytest

import quorumquake as qq
from quorumquake.harness.cli import invoke
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.program import feature
from quorumquake.harness.records.program import PROGRAM, last_output
from quorumquake.reports.timeline.orders import load_exits
from tests.support.forked import quorumquake
from tests.support.labs import until
from tests.support.paces import until_enough
from tests.support.processes import ends_within

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("own program")]

DAMAGE = "touch damaged; exec sleep 600"
CHECK = "sh ./check.sh --password hunter22"
SCRIPT = 'echo >> checks; if [ -e damaged ]; then echo "<b>row 7</b> is wrong; I used $2"; exit 1; fi'


def quickly():
    until_enough()
    feature.RETRY_S = feature.RESTART_S = 0.1
    feature.RECOVERY_S = 0


@pytest.fixture
def run(standin, tmp_path):
    (tmp_path / "check.sh").write_text(SCRIPT)

    def carry_out(*words, prepare=quickly):
        usual = ["run", "bank", "--cluster", standin.url, "--time-limit", "1", "--rate", "50"]
        return quorumquake(*usual, *words, cwd=tmp_path, prepare=prepare)

    return carry_out


def latest(tmp_path):
    return RunFolder((tmp_path / "runs" / "bank" / "latest").resolve())


def test_the_commands_run_in_order_and_share_a_folder(run, standin, tmp_path):
    steps = '"$QUORUMQUAKE_SCRATCH/steps"'
    ran = run(
        *("--prepare", f'echo "$QUORUMQUAKE_PD $QUORUMQUAKE_SCRATCH"; echo prepare > {steps}'),
        *("--load", f"trap 'echo stopped >> {steps}' TERM; echo load >> {steps}; sleep 600 & wait"),
        *("--verify", f"echo verify >> {steps}; echo $(cat {steps})"),
    )
    assert ran.returncode == 0, ran.stdout + ran.stderr
    folder = latest(tmp_path)
    assert last_output(folder, "verify", 1) == ["prepare verify load stopped verify"]
    address, scratch = last_output(folder, "prepare", 1)[0].split()
    assert f"pd://{address}" == standin.url
    assert not Path(scratch).exists()


def test_a_failed_check_is_an_anomaly_and_no_later_command_runs_it(run, tmp_path):
    ran = run("--load", DAMAGE, "--verify", CHECK)
    assert ran.returncode == 1, ran.stdout + ran.stderr
    assert "--verify" in ran.stdout
    assert "row 7</b> is wrong" in ran.stdout
    folder = latest(tmp_path)
    assert "&lt;b&gt;row 7" in folder.report.read_text()
    assert [path for path in folder.path.rglob("*") if path.is_file() and b"hunter22" in path.read_bytes()] == []
    assert "hunter22" not in ran.stdout + ran.stderr

    (tmp_path / "damaged").unlink()
    spec = json.loads(folder.spec.read_text())
    folder.spec.write_text(json.dumps(spec | {"verify": "echo >> checks", "load": "echo >> checks"}))
    assert quorumquake("check", folder.path, cwd=tmp_path).returncode == 1
    for command in (["replay"], ["shrink", "--version", "v8.5.8"]):
        refused = quorumquake(*command, folder.path, cwd=tmp_path)
        assert (refused.returncode, "give --load and --verify yourself" in refused.stderr) == (2, True), refused.stderr
    assert (tmp_path / "checks").read_text() == "\n" * 3

    assert quorumquake("bug-report", folder.path, "--with-cluster-details", cwd=tmp_path).returncode == 0
    with zipfile.ZipFile(folder.path / "bug-report.zip") as files:
        assert [name for name in files.namelist() if b"row 7" in files.read(name)] == []
    assert "row 7" not in (folder.path / "bug-report.md").read_text()

    again = ["--load", "sleep 600", "--verify", CHECK]
    assert quorumquake("replay", folder.path, *again, cwd=tmp_path, prepare=quickly).returncode == 0


def with_a_lost_server():
    async def closed(addresses):
        return list(addresses) if await asyncio.to_thread(Path("damaged").exists) else []

    quickly()
    feature._closed = closed


def test_a_check_that_fails_while_a_server_is_gone_is_unknown(run):
    ran = run("--load", DAMAGE, "--verify", CHECK, prepare=with_a_lost_server)
    assert ran.returncode == 3, ran.stdout + ran.stderr
    assert "accepted no connection" in " ".join(ran.stdout.split())


@pytest.mark.parametrize(
    ("words", "said"),
    [
        (["--prepare", "echo no table >&2; exit 1"], "no table"),
        (["--verify", "./missing"], "did not find"),
        (["--verify", "sleep 600", "--command-timeout", "0.2s"], "--command-timeout"),
    ],
)
def test_a_failure_before_the_faults_blames_the_environment(words, said, run, tmp_path):
    ran = run(*words, "--load", "touch loaded")
    assert (ran.returncode, said in ran.stderr) == (4, True), ran.stderr
    assert not (tmp_path / "loaded").exists()


@pytest.mark.parametrize(("words", "code"), [([], 3), (["--restart-load"], 0)])
def test_a_load_that_ends_early(words, code, run, tmp_path):
    ran = run("--load", "true", *words)
    assert ran.returncode == code, ran.stdout + ran.stderr
    assert load_exits(latest(tmp_path), 0)


def test_ctrl_c_ends_the_load_and_skips_the_last_check(run, tmp_path):
    harness = "$(cut -d ' ' -f 4 /proc/$PPID/stat)"
    ran = run(
        "--time-limit", "10m", "--load", f"echo $$; sleep 1; kill -INT {harness}; exec sleep 600", "--verify", CHECK
    )
    assert ran.returncode == 130, ran.stdout + ran.stderr
    assert ends_within(30, int(last_output(latest(tmp_path), "load", 1)[0]))
    assert "verify" not in [outcome.step for outcome in PROGRAM.read(latest(tmp_path))]


def test_the_summary_of_a_gate_names_the_failed_command(standin, tmp_path):
    (tmp_path / "check.sh").write_text(SCRIPT)
    options = {"cluster": standin.url, "time-limit": "1s", "load": DAMAGE, "verify": CHECK}
    lines = ['workloads = ["bank"]', 'nemesis = ["none"]', 'seeds = "1"', "[options]"]
    (tmp_path / "gate.toml").write_text("\n".join([*lines, *(f'{key} = "{value}"' for key, value in options.items())]))
    ran = quorumquake("gate", "gate.toml", "--markdown", "pr.md", cwd=tmp_path, prepare=quickly)
    assert ran.returncode == 1, ran.stdout + ran.stderr
    for text in (ran.stdout, (tmp_path / "pr.md").read_text()):
        assert "./check.sh" in text
    assert [path for path in tmp_path.glob("runs/**/*") if path.is_file() and b"hunter22" in path.read_bytes()] == []


def test_the_commands_take_part_in_a_lab(standin, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(tmp_path))
    with qq.lab("bank", cluster=standin.url, rate=20, out=tmp_path, load="sleep 600", verify="true") as lab:
        until(lambda: lab.view().totals.get("ok", 0) > 0)
    ends = [(outcome.step, outcome.ending) for outcome in PROGRAM.read(lab.finished.folder)]
    assert ends == [("first-verify", "exit"), ("load", "stopped"), ("verify", "exit")]
    with pytest.raises(qq.UsageError, match="give --load and --verify yourself"):
        invoke(["replay", str(lab.finished.folder.path)])
