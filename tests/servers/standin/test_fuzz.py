"""``quorumquake fuzz`` at ``pd://``, on the stand-in. No test asks for a verdict on the store: it is not TiKV."""

import json
import shutil
import signal
import subprocess
import sys
import time

import msgspec
import pytest

from quorumquake.cluster.tikv.clients.client_go.build import compile_program, find_go
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.fuzz import triage
from quorumquake.harness.records.fuzz.steps import INITIAL, Trace
from quorumquake.harness.system.go_program import GO_SOURCES
from tests.support.forked import quorumquake
from tests.support.programs import program_of

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("client-go")]


def traces_in(folder):
    (file,) = folder.glob("runs/fuzz/2*/programs.jsonl")
    return msgspec.json.Decoder(Trace).decode_lines(file.read_bytes())


def no_shrinking():
    triage.SHRINK_S = 0


def repeat(standin, folder, text, pessimistic=()):
    (folder / "program.json").write_bytes(msgspec.json.encode(program_of(text, pessimistic)))
    return quorumquake("fuzz", "program.json", "--cluster", standin.url, "--concurrency", "3", cwd=folder)


def test_the_search_runs_the_calls_that_the_stand_in_has_until_ctrl_c_and_can_be_continued(standin, tmp_path):
    words = ["fuzz", "--cluster", standin.url, "--seed", "1", "--format", "json", "--junit", "junit.xml"]
    command = ["env", "--default-signal=INT", sys.executable, "-m", "quorumquake", *words]
    with subprocess.Popen(command, cwd=tmp_path, stdout=subprocess.PIPE, text=True) as run:
        while run.poll() is None and not any(tmp_path.glob("runs/fuzz/2*/tally.json")):
            time.sleep(0.1)
        run.send_signal(signal.SIGINT)
        result = json.loads(run.stdout.read())
    assert run.returncode == result["exit_code"] in (ExitCode.INTERRUPTED, ExitCode.ANOMALY)
    assert {"shared-lock", "async", "split", "open-scan"} <= result["left_out"].keys()
    assert (tmp_path / "junit.xml").exists()
    assert not (tmp_path / ".hypothesis").exists()

    again = ("fuzz", "--resume", result["folder"], "--time-limit", "1s", "--format", "json")
    refused = quorumquake(*again, cwd=tmp_path)
    assert (refused.returncode, "--cluster again" in refused.stderr) == (ExitCode.USAGE, True), refused.stderr
    done = quorumquake(*again, "--cluster", standin.url, cwd=tmp_path, prepare=no_shrinking)
    continued = json.loads(done.stdout)
    assert (continued["seed"], continued["interrupted"]) == (1, False), done.stderr
    assert continued["drawn"] > result["drawn"]
    assert continued["steps"].keys().isdisjoint(result["left_out"])
    assert {"get", "put", "commit"} <= continued["steps"].keys()
    assert traces_in(tmp_path)


def test_faults_reach_the_requests_that_they_name(standin, tmp_path):
    held = "1 put a; 1 hold prewrite; 1 commit; 0 get a; 1 release"
    repeat(standin, tmp_path, f"{held}; 2 lose read; 2 get c; 3 put d; 3 abandon decision; 3 commit")
    traces = traces_in(tmp_path)
    assert traces
    for trace in traces:
        outcome = dict(enumerate(trace.outcomes, start=1))
        assert outcome[3].ended > outcome[5].began
        assert outcome[7].repeated
        assert outcome[10].status != "ok"
        assert ("d", "8") not in outcome[11].values


def test_histories_and_undone_writes_leave_the_values_as_they_were(standin, tmp_path):
    histories = "0 old-versions a; 0 old-versions b; 0 old-locks c; 0 old-rollbacks d"
    repeat(standin, tmp_path, f"{histories}; 1 put d; 1 delete d undone; 1 insert b undone; 1 batch-get abcd")
    reads = [trace.outcomes[-2] for trace in traces_in(tmp_path)]
    assert {read.values for read in reads if read.status == "ok"} == {tuple((INITIAL | {"d": "5"}).items())}


def test_a_file_with_a_call_that_the_stores_lack_is_not_run(standin, tmp_path):
    done = repeat(standin, tmp_path, "1 put a; 1 shared-lock c", [1])
    assert (done.returncode, "needs shared-lock" in done.stderr) == (ExitCode.USAGE, True), done.stderr


def test_a_finding_comes_with_a_known_entry_and_a_go_program(standin, tmp_path, monkeypatch, capsys):
    monkeypatch.setitem(INITIAL, "c", "")  # so the model takes the store's right answer for a wrong one
    monkeypatch.chdir(tmp_path)
    (tmp_path / "program.json").write_bytes(msgspec.json.encode(program_of("1 put b; 1 get c")))
    assert invoke(["fuzz", "program.json", "--cluster", standin.url, "--concurrency", "1"]) == ExitCode.ANOMALY
    assert "uncommitted-read: step 2 returned" in capsys.readouterr().out
    (found,) = tmp_path.glob("runs/fuzz/2*/finding-1")
    entry = (found / "known.toml").read_text().replace('link = ""', 'link = "x"').replace('""', "2999-01-01")
    (tmp_path / "known.toml").write_text(entry)
    again = ["fuzz", str(found / "program.json"), "--cluster", standin.url, "--concurrency", "1"]
    assert invoke([*again, "--known", "known.toml"]) == ExitCode.VALID

    module = tmp_path / "module"
    shutil.copytree(GO_SOURCES, module, ignore=lambda at, names: [] if "gosigar" in at else _code(names))
    shutil.copy(found / "main.go", module)
    compile_program(find_go(), module, module / "finding")
    command = [module / "finding", standin.url.removeprefix("pd://")]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 1, done.stdout + done.stderr
    assert [line.split()[1:8] for line in done.stdout.splitlines() if line[0] == "!"] == [
        ["2", "T1", "get", "c", "ok", '[["c"', '"0"]]']
    ]


def _code(names):
    return [name for name in names if name.endswith(".go") or name == "steps"]
