"""The command line: messages, exit codes, and no traceback."""

import json
import signal
import subprocess
import sys
import time
from pathlib import Path

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.compat.conftest import call
from tests.support.check_here import check_here  # noqa: F401 (it applies to all tests of this file)
from tests.support.forked import quorumquake

TIKV_CLIENT = ["--client", "tikv-client"]  # client-go would be built first
SHORT = ["run", "bank", "--time-limit", "4", "--nemesis", "none", "--seed", "3"]


@pytest.fixture
def qq(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return call


@pytest.fixture(scope="module")
def finished_run(tmp_path_factory):
    folder = tmp_path_factory.mktemp("finished")
    done = call(*SHORT, "--out", folder, "--format", "json")
    assert (done.code, done.json["valid"]) == (0, True), done
    assert Path(done.json["report"]).read_text().startswith("<!doctype html>")
    return folder / "bank" / "latest"


BAD_USAGE = [
    (["run", "bnak"], "bank"),
    (["run", "bank", "--nemesis", "partitions"], "partition"),
    (["run", "bank", "--nemesis", "none,kill"], "none"),
    (["run", "bank", "--nemesis", ""], "names"),
    (["run", "bank", "--bug", "skip-write-conflicts"], "skip-write-conflict"),
    (["run", "bank", "--bug", "unsynced-log", "--cluster", "PD"], "--bug needs --cluster sim"),
    (["run", "bank", "--time-limit", "soon"], "time-limit"),
    (["run", "bank", "--time-limit", "-3"], "time-limit"),
    (["run", "bank", "--concurrency", "0"], "concurrency"),
    (["run", "bank", "--concurrency", "many"], "concurrency"),
    (["run", "bank", "--nodes", "2"], "nodes"),
    (["run", "bank", "--rate", "nan"], "rate"),
    (["run", "bank", "--seed", "-1"], "seed"),
    (["run", "bank", "--format", "yaml"], "format"),
    (["run", "bank", "--workload-opt", "acounts=3"], "accounts"),
    (["run", "bank", "--workload-opt", "accounts"], "NAME=VALUE"),
    (["run", "bank", "--workload-opt", "accounts=1"], "accounts"),
    (["run", "bank", "--workload-opt", "max_transfer=1000000"], "all accounts have only"),
    (["run", "bank", "--locks", "hopeful"], "optimistic"),
    (["run", "tso", "--locks", "optimistic"], "transactions"),
    (["run", "append", "--cluster", "PD", *TIKV_CLIENT, "--commit", "async"], "client-go"),
    (["run", "bank", "--workload-opt", "read_share=101"], "read_share"),
    (["run", "bank", "--cluster", "docker!"], "pd://"),
    (["run", "bank", "--cluster", "pd://127.0.0.1:port", *TIKV_CLIENT], "pd://"),
    (["run", "bank", "--config", "missing.toml"], "missing.toml"),
    (["run", "bank", "--sede", "3"], "--seed"),
    (["run"], "WORKLOAD"),
    (["check", "nowhere"], "nowhere"),
    (["report", "nowhere"], "nowhere"),
    (["replay", "nowhere"], "nowhere"),
    (["explode"], "explode"),
]


@pytest.mark.parametrize(
    ("arguments", "hint"), BAD_USAGE, ids=lambda value: " ".join(value) if isinstance(value, list) else ""
)
def test_bad_usage_gets_one_clear_sentence(qq, tmp_path, closed_pd, arguments, hint):
    done = qq(*(closed_pd if word == "PD" else word for word in arguments))
    assert done.code == ExitCode.USAGE
    assert done.out == ""
    assert hint in done.err
    assert "Traceback" not in done.err
    assert done.err.count("\n") == 1
    assert not (tmp_path / "runs").exists()


@pytest.mark.parametrize(
    ("content", "hint"),
    [
        ("sede = 3", "did you mean 'seed'"),
        ("seed = 'three'", "quorumquake.toml: seed must be a whole number"),
        ("seed = true", "quorumquake.toml: seed must be a whole number"),
        ("= 3", "not valid TOML"),
        ("[workload-opt]\nacounts = 3", "accounts"),
        ("nemesis = ['kil']", "kill"),
        ("time_limit = 'soon'", "time-limit"),
    ],
)
def test_a_bad_configuration_names_the_file_or_the_nearest_key(qq, tmp_path, content, hint):
    (tmp_path / "quorumquake.toml").write_text(content)
    done = qq("run", "bank", "--dry-run")
    assert done.code == ExitCode.USAGE
    assert hint in done.err
    assert "Traceback" not in done.err


def test_options_take_precedence_over_the_file_and_the_file_over_defaults(qq, tmp_path):
    (tmp_path / "quorumquake.toml").write_text(
        "seed = 5\nnodes = 4\nnemesis = ['kill', 'pause']\ntime-limit = '90s'\n[workload-opt]\naccounts = 6\n"
    )
    done = qq("run", "bank", "--seed", "9", "--dry-run")
    assert done.code == 0
    line = done.out.splitlines()[0]
    for words in ("--seed 9", "--nodes 4", "--nemesis kill,pause", "--time-limit 90", "accounts=6", "--concurrency 10"):
        assert words in line


def test_pyproject_is_read_if_there_is_no_quorumquake_toml(qq, tmp_path):
    (tmp_path / "pyproject.toml").write_text("[tool.quorumquake]\nseed = 11\n[tool.other]\nx = 1\n")
    assert "--seed 11" in qq("run", "bank", "--dry-run").out
    (tmp_path / "quorumquake.toml").write_text("seed = 12")
    assert "--seed 12" in qq("run", "bank", "--dry-run").out


def test_a_dry_run_only_prints_the_schedule(qq, tmp_path):
    first, second = qq("run", "bank", "--seed", "4", "--dry-run"), qq("run", "bank", "--seed", "4", "--dry-run")
    assert first.code == 0
    assert first.out == second.out
    assert "partition" in first.out
    assert not (tmp_path / "runs").exists()
    plan = json.loads(qq("run", "bank", "--seed", "4", "--dry-run", "--format", "json").out)
    assert len(plan["faults"]) == len(first.out.splitlines()) - 1


@pytest.mark.long
def test_check_repeats_the_verdict_of_the_run(qq, finished_run):
    checked = json.loads(qq("check", str(finished_run), "--format", "json").out)
    written = json.loads((finished_run / "results.json").read_text())
    assert checked["valid"] is written["valid"] is True
    assert checked["history_sha256"] == written["history_sha256"]
    bare = qq("check", str(finished_run / "history.jsonl"))
    assert bare.code == 0


@pytest.mark.long
def test_a_replay_gives_the_same_history(qq, finished_run, tmp_path):
    done = qq("replay", str(finished_run), "--out", str(tmp_path / "again"))
    assert done.code == 0, done.err
    assert "The history is the same as before" in done.err
    first, second = finished_run / "history.jsonl", tmp_path / "again" / "bank" / "latest" / "history.jsonl"
    assert first.read_bytes() == second.read_bytes()


@pytest.mark.long
def test_writing_a_report_again_gives_the_same_file(qq, finished_run):
    report = finished_run / "report.html"
    assert qq("report", str(finished_run)).code == 0  # another test may have judged the run again since
    before = report.read_bytes()
    report.unlink()
    done = qq("report", str(finished_run))
    assert done.code == 0
    assert Path(done.out.strip()).read_bytes() == before


@pytest.mark.long
def test_list_and_doctor_work(qq, finished_run):
    assert "skip-write-conflict" in qq("list", "bugs").out
    assert "clock-beyond" in qq("list").out
    assert "list-append" in qq("list", "kinds").out
    assert "wrong-total" in qq("list", "anomalies").out
    assert json.loads(qq("list", "workloads", "--format", "json").out)["workloads"].keys() >= {"bank", "set"}
    assert "valid" in qq("list", "runs", "--out", str(finished_run.parent.parent)).out
    done = qq("doctor")
    assert done.code == 0
    assert "tikv-client" in done.out


@pytest.mark.parametrize("damage", ["not json\n", "{}\n", '{"index":0}\n', "\x00\x01\x02", "[]\n", ""])
def test_a_file_that_is_not_a_history_is_an_error(qq, tmp_path, damage):
    file = tmp_path / "history.jsonl"
    file.write_text(damage)
    done = qq("check", str(file))
    assert done.code == ExitCode.USAGE
    assert "Traceback" not in done.err
    assert done.err.count("\n") == 1


@pytest.mark.long
def test_a_truncated_history_is_judged_with_a_warning(qq, finished_run, tmp_path):
    whole = (finished_run / "history.jsonl").read_bytes()
    file = tmp_path / "half.jsonl"
    file.write_bytes(whole[: len(whole) // 2 + 7])
    done = qq("check", str(file), "--format", "json")
    result = json.loads(done.out)
    assert result["valid"] is True  # of a file nothing is asked but what it shows
    assert result["kind"] == "bank"
    assert any("last line" in warning for warning in result["warnings"])


@pytest.mark.long
def test_a_changed_balance_is_an_anomaly(qq, finished_run, tmp_path):
    lines = (finished_run / "history.jsonl").read_text().splitlines()
    index = next(i for i, line in enumerate(lines) if '"type":"ok"' in line and '"f":"read"' in line)
    op = json.loads(lines[index])
    op["value"]["read"][0][1] += 1
    lines[index] = json.dumps(op)
    file = tmp_path / "changed.jsonl"
    file.write_text("\n".join(lines) + "\n")
    done = qq("check", str(file), "--total", "800", "--format", "json")
    assert done.code == ExitCode.ANOMALY
    assert "wrong-total" in {anomaly["name"] for anomaly in json.loads(done.out)["anomalies"]}


def test_a_read_only_folder_is_an_environment_error(qq, tmp_path):
    (tmp_path / "file").touch()
    done = qq(*SHORT, "--out", str(tmp_path / "file"))
    assert done.code == ExitCode.ENVIRONMENT
    assert "Traceback" not in done.err


@pytest.mark.long
def test_an_unreachable_pd_is_an_environment_error(qq, closed_pd):
    done = qq("run", "bank", "--cluster", closed_pd, *TIKV_CLIENT, "--time-limit", "2")
    assert done.code == ExitCode.ENVIRONMENT
    assert "Traceback" not in done.err
    assert closed_pd.removeprefix("pd://") in done.err


def test_faults_on_an_external_cluster_are_errors(qq, closed_pd):
    done = qq("run", "bank", "--cluster", closed_pd, "--nemesis", "kill", *TIKV_CLIENT)
    assert done.code == ExitCode.ENVIRONMENT
    assert "kill" in done.err


def interrupt(folder, options, after_bytes):
    """Start a run of two virtual hours, press Ctrl-C once this much is recorded; return code, output and history."""
    process = subprocess.Popen(
        [sys.executable, "-m", "quorumquake", "run", "bank", "--time-limit", "2h", "--seed", "1", *options],
        cwd=folder,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    history = folder / "runs" / "bank" / "latest" / "history.jsonl"
    while not (history.exists() and history.stat().st_size > after_bytes):
        assert process.poll() is None
        time.sleep(0.05)
    process.send_signal(signal.SIGINT)
    stdout, stderr = process.communicate(timeout=600)
    assert "Traceback" not in stderr
    return process.returncode, stdout, history


@pytest.mark.long
def test_an_interrupted_run_is_judged(tmp_path):
    code, stdout, history = interrupt(tmp_path, ["--format", "json"], 200_000)
    assert code == ExitCode.INTERRUPTED
    assert json.loads(stdout)["interrupted"] is True
    assert (history.parent / "report.html").exists()


@pytest.mark.long
def test_an_interrupted_import_has_the_exit_code_of_an_interruption(tmp_path):
    (tmp_path / "interrupted.py").write_text("exec('raise KeyboardInterrupt')")
    done = quorumquake("run", "interrupted:Workload", cwd=tmp_path)
    assert (done.returncode, done.stderr.strip()) == (ExitCode.INTERRUPTED, "quorumquake: interrupted")


@pytest.mark.long
def test_an_anomaly_takes_precedence_over_an_interruption(tmp_path):
    bug = ["--nemesis", "none", "--bug", "skip-write-conflict", "--locks", "optimistic"]
    code, _, _ = interrupt(tmp_path, bug, 300_000)
    assert code == ExitCode.ANOMALY


@pytest.mark.long
def test_a_full_disk_is_an_environment_error_and_the_history_is_judged(tmp_path):
    # A limit on the size of a file stands for a disk that is full: the write fails in the same place.
    limited = ["bash", "-c", 'ulimit -f 200; trap "" XFSZ; exec "$0" "$@"']
    command = [*limited, sys.executable, "-m", "quorumquake", *SHORT, "--time-limit", "60", "--format", "json"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.returncode == ExitCode.ENVIRONMENT, done.stderr
    assert "Traceback" not in done.stderr
    assert "history.jsonl" in done.stderr
    assert json.loads(done.stdout)["valid"] == "unknown"
