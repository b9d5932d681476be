"""Small histories of other tools, through ``check``: what was read, what it means, and which faults were in force."""

import json
from pathlib import Path

import pytest

from quorumquake.harness.check.files import judge_file
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.run.assertions import assert_valid

FOLDER = Path(__file__).parents[2] / "corpus" / "kinds"


@pytest.fixture
def check(capsys):
    def call(*arguments):
        code = invoke(["check", *map(str, arguments)])
        said = capsys.readouterr()
        return code, " ".join((said.out + said.err).split())

    return call


@pytest.mark.parametrize(
    ("name", "code", "words"),
    [
        (
            "register-starts-at-0.edn",
            ExitCode.VALID,
            "Jepsen's EDN, order of the file instead of times, initial value 0 assumed",
        ),
        (
            "nemesis-start-stop.edn",
            ExitCode.ANOMALY,
            "Faults in force at that time (3.000 to 3.300 s): partition",
        ),
        ("nemesis-kill-start.jsonl", ExitCode.ANOMALY, "Faults in force at that time (0.500 to 0.800 s): kill of n1."),
        (
            "nemesis-pause-resume.jsonl",
            ExitCode.ANOMALY,
            "Faults in force at that time (0.500 to 0.800 s): pause of",
        ),
        ("bank-reads-only.jsonl", ExitCode.VALID, "bank-totals history"),
        ("sets-by-key.edn", ExitCode.VALID, "set history, no anomaly found"),
        ("mutex.edn", ExitCode.ANOMALY, "the lock had two holders, the processes 0 and 1"),
    ],
)
def test_a_history_is_read_as_its_author_meant_it(check, name, code, words):
    answered, text = check(FOLDER / name)
    assert answered == code, text
    assert words in text


def test_the_initial_value_can_be_given(check):
    file = FOLDER / "register-starts-at-0.edn"
    for value in ("0", "nil", "1", '"0"', "zero"):
        code, text = check("--initial", value, file)
        assert (code == ExitCode.VALID) is (value == "0")
        assert "assumed" not in text
    with pytest.raises(UsageError, match=r"--initial must be a number, a text or nil, not '\[0\]'"):
        check("--initial", "[0]", file)
    code, text = check("--initial", "0", FOLDER / "mutex.edn")
    assert code == ExitCode.USAGE
    assert "--initial is for register and rw-register histories, and" in text


def test_python_takes_the_initial_value_as_it_is(tmp_path):
    file = tmp_path / "history.jsonl"
    file.write_bytes((FOLDER / "register-starts-at-0.edn").read_bytes())
    assert assert_valid(file).valid is True
    assert assert_valid(file, initial=0).valid is True
    with pytest.raises(AssertionError, match="value out of thin air"):
        assert_valid(file, initial=None)
    with pytest.raises(UsageError, match="--initial is for register"):
        judge_file(FOLDER / "mutex.edn", initial=0)


@pytest.mark.parametrize(("write", "kind"), [("write", "rw-register"), ("append", "list-append")])
def test_micro_operations_have_long_names_too(check, tmp_path, write, kind):
    entries = []
    for process, key in enumerate("xy"):
        value = [["read", "x", None], [write, key, 1]]
        entries += [{"process": process, "type": type_, "f": "txn", "value": value} for type_ in ("invoke", "ok")]
    file = tmp_path / "history.jsonl"
    file.write_text("".join(f"{json.dumps({'index': at, 'time': at, **one})}\n" for at, one in enumerate(entries)))
    code, text = check(file)
    assert code == ExitCode.ANOMALY
    assert f"{kind} history" in text
    assert f'T2 (index 2, process 1: read key "x" as nil, {write} 1 to key "y")' in text
