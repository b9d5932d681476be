"""``quorumquake check``: the corpus, several files in one call, models, kinds and sources."""

import gzip
import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from quorumquake.checkers.models import OF_REGISTERS, TRANSACTIONAL, VISIBLE
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from tests.support.properties import SEEDS

CORPUS = Path(__file__).resolve().parents[2] / "corpus"
LEVELS = ("strict-serializable", "serializable", "snapshot-isolation", "read-committed")
EDN = {
    name: {model: verdict["valid"] for model, verdict in models.items()}
    for name, models in json.loads((CORPUS / "elle-verdicts" / "edn" / "expected.json").read_text()).items()
}
FORMATS = CORPUS / "formats"
GOOD = FORMATS / "kv-ok.txt"
STALE = FORMATS / "write-skew.edn"  # snapshot isolation, but neither serializable nor in real time
KEYS = {"schema_version", "file", "kind", "valid", "models", "anomalies", "took_s"}


def line(type_, process, f, value):
    return {"type": type_, "process": process, "f": f, "value": value}


def write(path, *lines):
    entries = [{"index": index, "time": index, **each} for index, each in enumerate(lines)]
    path.write_text("".join(json.dumps(each) + "\n" for each in entries))
    return path


@pytest.fixture
def check(capsys):
    """Call the command in this process: the exit code, and the objects that it printed."""

    def call(*arguments):
        code = invoke(["check", "--format", "json", *map(str, arguments)])
        return code, [json.loads(each) for each in capsys.readouterr().out.splitlines()]

    return call


def code_of(valid):
    return ExitCode.VALID if valid else ExitCode.ANOMALY


# The corpus.


@pytest.mark.parametrize("name", sorted(EDN))
def test_edn_transactions_of_the_corpus(check, name):
    code, [result] = check(CORPUS / "elle-verdicts" / "edn" / f"{name}.edn")
    assert result["kind"] == {"la": "list-append", "rw": "rw-register"}[name[:2]]
    assert set(result["all_models"]) == set(TRANSACTIONAL)
    assert set(result["models"]) == set(TRANSACTIONAL) - set(VISIBLE)
    valid = result["valid"]
    assert valid is result["models"]["strict-serializable"]
    assert code == code_of(valid)
    for model, elle in EDN[name].items():
        # Elle misses some invalid histories, but condemns none wrongly; of lists it misses none.
        if elle is False or name.startswith("la"):
            assert result["models"][model] is elle


def test_a_register_in_a_text_log(check, tmp_path):
    good, stale = FORMATS / "register.log", tmp_path / "stale.log"
    stale.write_text(good.read_text().replace(":read\t40", ":read\t10"))
    code, results = check(good, stale)
    assert code == ExitCode.ANOMALY
    assert [(result["kind"], result["valid"]) for result in results] == [("register", True), ("register", False)]
    assert [bool(result["anomalies"]) for result in results] == [False, True]
    assert all(set(result["models"]) == set(OF_REGISTERS) for result in results)


def test_strings_by_key(check):
    code, [result] = check(GOOD)
    assert (result["kind"], result["valid"], code) == ("kv", True, ExitCode.VALID)
    code, [result] = check(FORMATS / "kv-bad.txt")
    assert (result["kind"], result["valid"], code) == ("kv", False, ExitCode.ANOMALY)
    [anomaly] = result["anomalies"]
    assert "no order of the operations on key" in anomaly["explanation"]


@pytest.mark.long
def test_small_histories_of_the_corpus(check, tmp_path):
    lines = [
        json.loads(each)
        for family in ("list-append", "rw-register", "bank")
        for each in gzip.decompress((CORPUS / "elle-verdicts" / f"{family}.jsonl.gz").read_bytes()).splitlines()[
            :: max(16 // SEEDS, 1)
        ]
    ]
    files = []
    for each in lines:
        files.append(tmp_path / f"{each['id']}.jsonl")
        files[-1].write_text("".join(json.dumps(op) + "\n" for op in each["history"]))
    code, results = check(*files)
    assert code == ExitCode.ANOMALY
    for each, result in zip(lines, results, strict=True):
        kind_of_family = {"list-append": "list-append", "rw-register": "rw-register", "bank": "rw-register"}
        assert result["kind"] == kind_of_family[each["family"]]
        assert {model: result["models"][model] for model in LEVELS} == each["exact"]
        assert result["exit_code"] == code_of(result["valid"])


# The form of the answer.


def test_the_json_object_has_the_documented_keys(check):
    _, [result] = check(STALE)
    assert set(result) >= KEYS
    assert result["schema_version"] == 1
    assert result["file"] == str(STALE)
    assert any(anomaly["ops"] and anomaly["cycle"] for anomaly in result["anomalies"])
    for anomaly in result["anomalies"]:
        assert {"name", "ops", "cycle", "explanation"} <= set(anomaly)
        assert all(isinstance(index, int) for index in anomaly["ops"])
        for edge in anomaly["cycle"]:
            assert set(edge) == {"source", "target", "label", "why"}
    assert isinstance(result["took_s"], float)


def test_every_file_gets_one_object_in_order(check, tmp_path, capsys):
    good, broken = GOOD, tmp_path / "broken.jsonl"
    broken.write_text("not json\n")
    nowhere = tmp_path / "nowhere"
    code, results = check(good, broken, nowhere, STALE, good)
    assert [result["file"] for result in results] == [str(each) for each in (good, broken, nowhere, STALE, good)]
    assert [result["valid"] for result in results] == [True, "unknown", "unknown", False, True]
    assert [result["exit_code"] for result in results] == [0, 2, 2, 1, 0]
    assert code == ExitCode.ANOMALY
    assert all(set(result) >= KEYS for result in results)
    assert ["error" in result for result in results] == [False, True, True, False, False]
    assert "line 1" in results[1]["error"]
    code, _ = check(good, broken)
    assert code == ExitCode.USAGE
    invoke(["check", str(good), str(broken), str(good)])
    said = capsys.readouterr()
    assert said.out.count("kv history, linearizable") == 2
    assert said.err.count("\n") == 1


# Models and kinds.


def test_the_requested_models_decide_the_verdict(check):
    for models, valid in (
        ("strict-serializable", False),
        ("serializable", False),
        ("snapshot-isolation", True),
        ("strong-snapshot-isolation", False),
        ("snapshot-isolation,read-committed", True),
        ("read-committed,serializable", False),
    ):
        code, [result] = check("--model", models, STALE)
        assert (code, result["valid"]) == (code_of(valid), valid)
        assert result["asked"] == models.split(",")


def test_a_history_may_be_serializable_but_not_strict(check, tmp_path):
    file = write(
        tmp_path / "stale.jsonl",
        line("invoke", 0, "txn", [["w", 1, 5]]),
        line("ok", 0, "txn", [["w", 1, 5]]),
        line("invoke", 1, "txn", [["r", 1, None]]),
        line("ok", 1, "txn", [["r", 1, None]]),
    )
    code, [result] = check(file)
    assert (code, result["valid"]) == (ExitCode.ANOMALY, False)
    assert [anomaly["name"] for anomaly in result["anomalies"]] == ["G-single-realtime"]
    code, [result] = check("--model", "serializable", file)
    assert (code, result["valid"]) == (ExitCode.VALID, True)
    assert result["models"]["strict-serializable"] is False


@pytest.mark.parametrize(
    ("arguments", "hint"),
    [
        (["--model", "serialisable"], "did you mean 'serializable'"),
        (["--model", "linearizable,strict"], "unknown model 'strict'"),
        (["--model", ""], "names"),
        (["--kind", "list-apend"], "did you mean 'list-append'"),
        (["--check-timeout", "soon"], "check-timeout"),
        (["--check-memory", "10"], "check-memory"),
        (["--check-memory", "much"], "check-memory"),
    ],
)
def test_unknown_names_are_errors_before_any_file_is_read(capsys, arguments, hint):
    with pytest.raises(UsageError) as caught:
        invoke(["check", *arguments, str(STALE)])
    assert hint in str(caught.value)
    assert "\n" not in str(caught.value)
    assert capsys.readouterr().out == ""


def test_a_model_that_the_kind_does_not_decide(check):
    code, [result] = check("--model", "linearizable", STALE)
    assert code == ExitCode.USAGE
    assert "linearizable is no model of list-append histories; theirs are read-uncommitted, " in result["error"]


def test_a_wrong_kind_is_an_error_with_the_line(check):
    for kind in ("bank", "register", "kv", "set", "queue", "counter", "timestamps", "rw-register"):
        code, [result] = check("--kind", kind, STALE)
        assert code == ExitCode.USAGE, kind
        assert "line 4: " in result["error"], (kind, result)  # the first with an operation


def test_key_order_adds_the_order_of_versions(check, tmp_path):
    txns = [(1, [["w", 1, 1]]), (1, [["w", 1, 2]]), (2, [["r", 1, 2], ["w", 2, 1]]), (3, [["r", 2, 1], ["r", 1, 1]])]
    lines = [line(type_, process, "txn", value) for process, value in txns for type_ in ("invoke", "ok")]
    file = write(tmp_path / "backwards.jsonl", *lines)
    code, [result] = check("--model", "serializable", file)
    assert (code, result["valid"]) == (ExitCode.VALID, True)
    for order in ("sequential", "linearizable"):
        code, [result] = check("--model", "serializable", "--key-order", order, file)
        assert (code, result["valid"]) == (ExitCode.ANOMALY, False)


def test_sequential_and_linearizable_key_orders_differ(check, tmp_path):
    """Two processes wrote one after the other; only time tells the order."""
    txns = [(1, [["w", 1, 1]]), (2, [["w", 1, 2]]), (3, [["r", 1, 2], ["w", 2, 1]]), (4, [["r", 2, 1], ["r", 1, 1]])]
    lines = [line(type_, process, "txn", value) for process, value in txns for type_ in ("invoke", "ok")]
    file = write(tmp_path / "backwards.jsonl", *lines)
    for order, valid in (("sequential", True), ("linearizable", False)):
        code, [result] = check("--model", "serializable", "--key-order", order, file)
        assert (code, result["valid"]) == (code_of(valid), valid)


def test_key_order_needs_an_rw_register_history(check):
    code, [result] = check("--key-order", "sequential", STALE)
    assert code == ExitCode.USAGE
    assert result["error"] == f"--key-order is for rw-register histories, and {STALE} is a list-append history"


def test_an_ambiguous_history_needs_kind(check, tmp_path):
    read = [line("invoke", 0, "txn", [["r", 1, None]]), line("ok", 0, "txn", [["r", 1, None]])]
    file = write(tmp_path / "reads.jsonl", *read)
    code, [result] = check(file)
    assert code == ExitCode.USAGE
    assert "--kind" in result["error"]
    code, [result] = check("--kind", "rw-register", file)
    assert (code, result["valid"]) == (ExitCode.VALID, True)


def test_a_history_without_successful_operations_is_unknown(check, tmp_path):
    file = write(tmp_path / "failed.jsonl", line("invoke", 0, "write", 3), line("fail", 0, "write", 3))
    code, [result] = check("--kind", "register", file)
    assert (code, result["valid"]) == (ExitCode.UNKNOWN, "unknown")
    assert any("proves nothing" in warning for warning in result["warnings"])


# Where a history may come from.


def test_compressed_files_may_have_any_name(check, tmp_path):
    packed = tmp_path / "packed.edn.gz"
    packed.write_bytes(gzip.compress(STALE.read_bytes()))
    unnamed = tmp_path / "unnamed"
    unnamed.write_bytes(STALE.read_bytes())
    _, [plain, *others] = check(STALE, packed, unnamed)
    for other in others:
        assert {**other, "file": "", "took_s": 0, "history_sha256": ""} == {
            **plain,
            "file": "",
            "took_s": 0,
            "history_sha256": "",
        }


@pytest.mark.long
@pytest.mark.parametrize("command", ['"$@" /dev/stdin < "$0"', '"$@" <(gzip -c "$0")'])
def test_a_history_can_come_from_a_pipe(command):
    program = [sys.executable, "-m", "quorumquake", "check"]
    done = subprocess.run(
        ["bash", "-c", command, str(STALE), *program],
        capture_output=True,
        text=True,
        timeout=300,
        check=False,
        env={**os.environ, "NO_COLOR": "1"},
    )
    assert done.returncode == ExitCode.ANOMALY, done.stderr
    assert "list-append history, not strict-serializable" in done.stdout
    assert done.stderr == ""


# The total of a bank.


def test_total_sets_the_expected_total(check, tmp_path):
    """Most reads are wrong here, and agree."""
    transfer = {"from": 0, "to": 1, "amount": 1}
    lines = [line(type_, 0, "transfer", transfer) for type_ in ("invoke", "ok")]
    for total in (30, 29, 29):
        lines += [line("invoke", 1, "read", None), line("ok", 1, "read", {"0": 10, "1": total - 10})]
    file = write(tmp_path / "bank.jsonl", *lines)
    for options, ops in (((), [[2, 4]]), (("--total", "30"), [[4], [6]]), (("--total", "29"), [[2]])):
        code, [result] = check(*options, file)
        assert code == ExitCode.ANOMALY
        assert [anomaly["ops"] for anomaly in result["anomalies"]] == ops
    code, [result] = check("--total", "30", STALE)
    assert (code, result["error"]) == (
        ExitCode.USAGE,
        f"--total is for histories of a bank, and {STALE} is a list-append history",
    )


# Reports of histories.


def test_every_history_can_have_a_report(capsys, tmp_path):
    jepsen = tmp_path / "jepsen"
    jepsen.mkdir()
    packed = tmp_path / "packed.edn.gz"
    (jepsen / "history.edn").write_bytes(STALE.read_bytes())
    packed.write_bytes(gzip.compress(STALE.read_bytes()))
    text = tmp_path / "kv.txt"
    text.write_bytes(GOOD.read_bytes())
    pages = {jepsen: jepsen / "report.html", packed: tmp_path / "packed.edn.gz.html", text: tmp_path / "kv.txt.html"}
    for history, page in pages.items():
        assert invoke(["report", str(history)]) == ExitCode.VALID
        assert capsys.readouterr().out == f"{page}\n"
        assert page.read_text().startswith("<!doctype html>")


# Runs.


@pytest.fixture(scope="module")
def finished_run(tmp_path_factory):
    folder = tmp_path_factory.mktemp("run")
    options = ["--time-limit", "4", "--nemesis", "none", "--seed", "3", "--out", str(folder)]
    assert invoke(["run", "bank", *options]) == ExitCode.VALID
    return folder / "bank" / "latest"


@pytest.mark.long
def test_a_run_has_the_same_output_as_a_file(check, finished_run, tmp_path):
    bare = tmp_path / "bare.jsonl"
    bare.write_bytes((finished_run / "history.jsonl").read_bytes())
    code, [run, inside, alone] = check(finished_run, finished_run / "history.jsonl", bare)
    assert code == ExitCode.VALID
    assert [each["file"] for each in (run, inside)] == [str(finished_run), str(finished_run / "history.jsonl")]
    of_a_run = {"cluster", "tested", "interrupted", "exceeds_assumptions", "reach", "record_sizes", "run", "report"}
    assert set(run) == set(alone) | of_a_run
    assert run["kind"] == inside["kind"] == alone["kind"] == "bank"
    assert run["valid"] is inside["valid"] is alone["valid"] is True
    assert run["models"] == inside["models"] == alone["models"]
    assert run["history_sha256"] == alone["history_sha256"]


@pytest.mark.long
def test_the_requested_models_decide_the_verdict_on_a_run(check, finished_run):
    code, [result] = check("--model", "snapshot-isolation,read-committed", finished_run)
    assert (code, result["valid"]) == (ExitCode.VALID, True)
    assert result["asked"] == ["snapshot-isolation", "read-committed"]


@pytest.mark.long
def test_kind_and_key_order_are_errors_for_a_run(check, finished_run):
    for option, value in (("--kind", "bank"), ("--key-order", "sequential"), ("--total", "800")):
        code, [result] = check(option, value, finished_run)
        assert code == ExitCode.USAGE
        assert "run folder" in result["error"]


@pytest.mark.long
def test_a_check_that_times_out_leaves_the_results_of_the_run(check, finished_run):
    before = (finished_run / "results.json").read_bytes()
    code, [result] = check("--check-timeout", "1ms", finished_run)
    assert (code, result["valid"]) == (ExitCode.UNKNOWN, "unknown")
    assert any("--check-timeout" in warning for warning in result["warnings"])
    assert (finished_run / "results.json").read_bytes() == before


@pytest.mark.long
def test_a_model_that_no_checker_of_a_run_decides_is_unknown(check, finished_run):
    code, [result] = check("--model", "linearizable", finished_run)
    assert code == ExitCode.UNKNOWN
    assert any("no checker of the workload bank decides linearizable" in each["note"] for each in result["verdicts"])
