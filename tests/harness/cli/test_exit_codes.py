"""Exit code 1 means that the tested system broke a promise. Nothing else ends with 1, and nothing hides it."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from quorumquake.harness.cli import guarded
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError

FORMATS = Path(__file__).resolve().parents[2] / "corpus" / "formats"
VALID = ["check", str(FORMATS / "kv-ok.txt")]
BROKEN = ["check", str(FORMATS / "write-skew.edn")]
PROGRAM = [sys.executable, "-m", "quorumquake"]


def call(arguments, redirection="", **environment):
    """Run it in a shell: the exit code, and standard error."""
    done = subprocess.run(
        ["bash", "-c", f'"$@" {redirection}', "bash", *PROGRAM, *arguments],
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        text=True,
        timeout=120,
        check=False,
        env={**os.environ, **environment},
    )
    return done.returncode, done.stderr


@pytest.mark.long
@pytest.mark.parametrize(
    ("arguments", "redirection", "code"),
    [
        (VALID, ">&-", ExitCode.VALID),
        (BROKEN, "<&- >&- 2>&-", ExitCode.ANOMALY),
        (BROKEN, "2>/dev/full", ExitCode.ANOMALY),
    ],
)
def test_closed_or_full_streams_do_not_change_the_verdict(arguments, redirection, code):
    assert call(arguments, redirection) == (code, "")


@pytest.mark.long
def test_a_command_without_a_verdict_works_with_closed_streams():
    assert call(["list"], ">&- 2>&-") == (ExitCode.VALID, "")


@pytest.mark.long
@pytest.mark.parametrize(
    ("arguments", "code"),
    [
        (VALID, ExitCode.VALID),
        (BROKEN, ExitCode.ANOMALY),
        (["run", "--help"], ExitCode.VALID),
    ],
)
def test_a_reader_that_has_gone_does_not_change_the_exit_code(arguments, code):
    reading, writing = os.pipe()
    os.close(reading)
    done = subprocess.run([*PROGRAM, *arguments], stdout=writing, stderr=subprocess.PIPE, check=False, timeout=120)
    os.close(writing)
    assert (done.returncode, done.stderr) == (code, b"")


@pytest.mark.long
def test_a_result_that_cannot_be_written_is_an_environment_error_unless_there_is_an_anomaly():
    code, said = call(VALID, ">/dev/full")
    assert (code, said) == (ExitCode.ENVIRONMENT, "quorumquake: cannot write the result: No space left on device\n")
    assert call(BROKEN, ">/dev/full")[0] == ExitCode.ANOMALY


@pytest.mark.long
def test_what_the_terminal_cannot_encode_is_escaped(tmp_path):
    file = tmp_path / "é\udcff.txt"
    file.write_bytes(Path(VALID[1]).read_bytes())
    assert call(["check", str(file)], PYTHONIOENCODING="ascii") == (ExitCode.VALID, "")


@pytest.mark.parametrize("package", ["click", "numpy"])
def test_a_missing_package_is_an_environment_error(tmp_path, package):
    (tmp_path / f"{package}.py").write_text(f"raise ModuleNotFoundError('No module named {package}')")
    code, said = call(BROKEN, PYTHONPATH=str(tmp_path))
    assert code == ExitCode.ENVIRONMENT
    assert said.startswith(f"quorumquake: cannot import a package: No module named {package}; run `")
    assert f" '{package}>=" in said
    assert said.count("\n") == 1


def endless():
    return endless()


def exit_with(code):
    return lambda: sys.exit(code)


def raising(error):
    def program():
        raise error

    return program


@pytest.mark.parametrize(
    ("program", "code"),
    [
        (exit_with(0), ExitCode.INTERNAL),
        (exit_with(1), ExitCode.INTERNAL),
        (exit_with("text"), ExitCode.INTERNAL),
        (endless, ExitCode.INTERNAL),
        (raising(AssertionError()), ExitCode.INTERNAL),
        (raising(GeneratorExit()), ExitCode.INTERNAL),
        (raising(MemoryError()), ExitCode.ENVIRONMENT),
        (raising(PermissionError(13, "Permission denied", "x")), ExitCode.ENVIRONMENT),
        (raising(EnvironmentFailure("no Docker")), ExitCode.ENVIRONMENT),
        (raising(UsageError("no such thing")), ExitCode.USAGE),
        (raising(KeyboardInterrupt()), ExitCode.INTERRUPTED),
    ],
)
def test_every_exception_has_its_code_and_a_sentence(capsys, program, code):
    assert guarded(program) == code
    said = capsys.readouterr().err
    assert said.startswith("quorumquake: ")
    assert ("Traceback" in said) == (code == ExitCode.INTERNAL)


def test_an_error_while_an_error_is_reported_does_not_end_with_1():
    program = """if True:
        import sys, traceback
        from harness import cli
        def broken(*arguments):
            raise RecursionError
        cli.invoke = traceback.print_exc = broken
        sys.exit(cli.main())
    """
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, check=False, timeout=300)
    assert done.returncode == ExitCode.INTERNAL
