"""Histories that are fine for a person: `check` reads them, and says how."""

import json
import subprocess
import sys

import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode

INVOKE, OK = ({"type": kind, "f": "write", "value": 1, "process": 0} for kind in ("invoke", "ok"))
LINES = f"{json.dumps(INVOKE)}\n{json.dumps(OK)}\n"
UNTIMED = "order of the file instead of times"

# The file, its verdict, and what was assumed to read it.
FILES = {
    "lines without index and time": (LINES, True, [UNTIMED]),
    "a byte order mark": ("\ufeff" + LINES, True, [UNTIMED]),
    "history.txt": (
        "0\t:invoke\t:write\t1\n0\t:ok\t:write\t1\n:nemesis\t:info\t:start\tnil\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\t1\n",
        True,
        [UNTIMED],
    ),
    "history.txt with a lost write": (
        "0\t:invoke\t:write\t1\n0\t:ok\t:write\t1\n1\t:invoke\t:read\tnil\n1\t:ok\t:read\tnil\n",
        False,
        [UNTIMED],
    ),
    "a log whose errors are texts": (
        (
            "INFO  jepsen.util - 0\t:invoke\t:write\t1\n"
            "INFO  jepsen.util - 0\t:info\t:write\t1\tindeterminate: Read timed out\n"
        ),
        "unknown",
        [UNTIMED],
    ),
    "jepsen.log": (
        (
            "2023-03-01 10:11:12,123{GMT}\tINFO\t[main] jepsen.cli: Test options:\n {:nodes [n1]}\n"
            "2023-03-01 10:11:13,123{GMT}\tINFO\t[jepsen worker 0] jepsen.util: 0\t:invoke\t:write\t1\n"
            "2023-03-01 10:11:14,123{GMT}\tINFO\t[jepsen worker 0] jepsen.util: 0\t:ok\t:write\t1\n"
        ),
        True,
        [UNTIMED, "other messages of the log skipped"],
    ),
    "an absent key": (
        (
            '{"type":"invoke","f":"get","value":["a",null],"process":0}\n{"type":"ok","f":"get","value":["a",null],"process":0}\n'
            '{"type":"invoke","f":"put","value":["a","1"],"process":0}\n{"type":"ok","f":"put","value":["a","1"],"process":0}\n'
        ),
        True,
        [UNTIMED],
    ),
    "a key that is absent after a put": (
        (
            '{"type":"invoke","f":"put","value":["a","1"],"process":0}\n{"type":"ok","f":"put","value":["a","1"],"process":0}\n'
            '{"type":"invoke","f":"get","value":["a",null],"process":0}\n{"type":"ok","f":"get","value":["a",null],"process":0}\n'
        ),
        False,
        [UNTIMED],
    ),
    # A write with an unknown outcome may take effect after the next write of the same process.
    "a process that goes on after an info": (
        (
            "{:type :invoke, :f :write, :value 1, :process 0}\n{:type :info, :f :write, :value 1, :process 0}\n"
            "{:type :invoke, :f :write, :value 2, :process 0}\n{:type :ok, :f :write, :value 2, :process 0}\n"
            "{:type :invoke, :f :read, :value nil, :process 0}\n{:type :ok, :f :read, :value 1, :process 0}\n"
        ),
        True,
        [UNTIMED],
    ),
    "times in seconds and clients with names": (
        (
            '{"time":0.5,"type":"invoke","f":"write","value":1,"process":"ann"}\n'
            '{"time":0.7,"type":"info","f":"kill","process":"killer"}\n'
            '{"time":0.9,"type":"ok","f":"write","value":1,"process":"ann"}\n'
            '{"time":1.5,"type":"invoke","f":"read","process":"ben"}\n{"time":2.5,"type":"ok","f":"read","process":"ben"}\n'
        ),
        False,
        ["times in seconds"],
    ),
}


@pytest.fixture
def check(capsys, tmp_path):
    def call(text, *arguments):
        (tmp_path / "file").write_text(text)
        code = invoke(["check", "--format", "json", *arguments, str(tmp_path / "file")])
        said = capsys.readouterr()
        assert said.err == ""
        return code, json.loads(said.out)

    return call


@pytest.mark.parametrize("name", FILES)
def test_it_is_read(check, name):
    text, valid, assumed = FILES[name]
    code, result = check(text)
    assert result["valid"] == valid, result
    assert code == {True: ExitCode.VALID, False: ExitCode.ANOMALY, "unknown": ExitCode.UNKNOWN}[valid]
    assert result["reading"]["assumed"] == assumed


def test_the_result_says_what_was_read(tmp_path, capsys):
    file = tmp_path / "file"
    file.write_text(LINES)
    assert invoke(["check", str(file)]) == ExitCode.VALID
    assert f"register history, 1 operation, JSON, {UNTIMED}" in " ".join(capsys.readouterr().out.split())
    assert invoke(["report", str(file)]) == ExitCode.VALID
    assert "register history, 1 operation, JSON, order of the file" in (tmp_path / "file.html").read_text()


@pytest.mark.long
def test_each_of_several_results_goes_into_a_pipe_once(tmp_path):
    (tmp_path / "file").write_text(LINES)
    command = [sys.executable, "-m", "quorumquake", "check", "file", "file"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=True)
    assert done.stdout.count("file: register history") == 2


# Without invocations.

READ_FIRST = "{:type :ok, :value [[:r :x [1]]]}\n{:type :ok, :value [[:append :x 1]]}\n"
CYCLE = "{:type :ok, :value [[:append :x 1] [:r :y [1]]]}\n{:type :ok, :value [[:append :y 1] [:r :x [1]]]}\n"


def test_models_of_real_time_are_open_without_invocations(check):
    code, result = check(READ_FIRST)
    assert (code, result["asked"]) == (ExitCode.VALID, ["strong-session-serializable"])
    assert result["models"]["strict-serializable"] == "unknown"
    assert any("strict-serializable cannot be judged" in each for each in result["reading"]["assumed"])
    code, result = check(READ_FIRST, "--model", "strict-serializable")
    assert (code, result["valid"], result["anomalies"]) == (ExitCode.UNKNOWN, "unknown", [])


@pytest.mark.parametrize("model", ["linearizable", "eventual"])
@pytest.mark.parametrize("value", ["nil", "0"])
def test_a_read_without_an_invocation_may_have_begun_before_the_write(check, model, value):
    text = f"{{:process 0 :type :ok :f :write :value 1}} {{:process 1 :type :ok :f :read :value {value}}}"
    assert check(text, "--model", model)[0] == ExitCode.UNKNOWN
    assert check(text, "--model", model, "--initial", value)[1]["anomalies"] == []


def test_a_bank_without_invocations_is_not_strictly_serializable(check):
    lines = [
        ("read", {"a": 5, "b": 5}),
        ("transfer", {"from": "a", "to": "b", "amount": 1}),
        ("read", {"a": 4, "b": 6}),
    ]
    text = "\n".join(json.dumps({"type": "ok", "f": f, "value": value, "process": 0}) for f, value in lines)
    code, result = check(text, "--model", "strict-serializable")
    assert code == ExitCode.UNKNOWN
    assert "without invocations" in result["verdicts"][0]["note"]


def test_anomalies_in_any_order_are_found_without_invocations(check):
    code, result = check(CYCLE)
    assert (code, result["models"]["strict-serializable"]) == (ExitCode.ANOMALY, False)
    assert result["anomalies"][0]["name"] == "G1c"
    assert sorted(result["anomalies"][0]["ops"]) == [0, 1]


@pytest.mark.parametrize(
    ("lines", "valid"),
    [
        ([("read", 1), ("write", 1)], True),
        ([("write", 1), ("read", 2)], "unknown"),  # the register may have begun with 2
        ([("write", 1), ("read", 2), ("read", 3)], False),
        ([("add", 1), ("read", [1, 2]), ("add", 2)], "unknown"),
        ([("add", 1), ("read", [1, 1])], False),
        ([("transfer", {"from": 1, "to": 2, "amount": 1}), ("read", {"1": 5}), ("read", {"1": 6})], False),
        ([("dequeue", 1), ("enqueue", 1)], "unknown"),
    ],
)  # fmt: skip
def test_the_order_of_completions_alone_is_no_anomaly(check, lines, valid):
    entries = [{"type": "ok", "f": f, "value": value, "process": at} for at, (f, value) in enumerate(lines)]
    _, result = check("\n".join(map(json.dumps, entries)))
    assert result["valid"] == valid, result
