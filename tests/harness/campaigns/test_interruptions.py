"""Ctrl-C and SIGTERM end commands with many runs. These then report what they have found until then."""

import json
import os
import signal
import threading
import time
import xml.etree.ElementTree as ET
from random import Random

import pytest

from quorumquake.harness.campaigns import processes
from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.run.plan import make_spec
from tests.harness.campaigns.signals import HANGS_S, interrupt, start
from tests.support import properties
from tests.support.processes import is_empty_within

RUNS = 200  # far more than end before the signals
SHORT = ("--time-limit", "5s", "--nemesis", "none")
BUG = ("--bug", "skip-write-conflict")


def stop(program):
    """Send signals to a command and wait for its end; return the code, the output and the rest of the errors."""
    for number in range(3):
        os.killpg(program.pid, (signal.SIGINT, signal.SIGTERM)[number % 2])
        time.sleep(0.1)
    output, errors = program.communicate(timeout=HANGS_S)
    assert is_empty_within(HANGS_S, program.pid)
    return program.returncode, output.decode(), errors.decode()


def stop_after(folder, line, *command, **environment):
    """Stop a command as soon as a line of standard error begins with ``line``."""
    program = start(folder, list(command), **environment)
    errors = []
    while not errors or not errors[-1].startswith(line):
        errors.append(program.stderr.readline().decode())
        assert errors[-1], errors
    code, output, rest = stop(program)
    return code, output, "".join(errors) + rest


@pytest.mark.long
def test_many_seeds_report_the_anomalies_found_before_the_interruption(tmp_path):
    summary = tmp_path / "summary.md"
    command = ("run", "bank", "--seeds", f"1-{RUNS}", "--junit", "junit.xml", "--format", "json", *SHORT, *BUG)
    github = {"GITHUB_ACTIONS": "true", "GITHUB_STEP_SUMMARY": str(summary)}
    code, output, errors = stop_after(tmp_path, "anomaly", *command, "--details", **github)
    assert code == ExitCode.ANOMALY, errors
    codes = [outcome["code"] for outcome in json.loads(output)]
    assert len(codes) == RUNS
    assert set(codes) == {ExitCode.ANOMALY, ExitCode.INTERRUPTED}
    suite = ET.parse(tmp_path / "junit.xml").getroot()
    assert int(suite.get("tests")) == RUNS
    assert int(suite.get("failures")) == codes.count(ExitCode.ANOMALY)
    assert int(suite.get("errors")) == codes.count(ExitCode.INTERRUPTED)
    assert "::error title=bank" in errors
    assert f"{codes.count(ExitCode.INTERRUPTED)} interrupted" in summary.read_text()


@pytest.mark.long
def test_an_anomaly_counts_although_its_run_was_interrupted(tmp_path, monkeypatch):
    monkeypatch.setattr(processes, "_stopping", threading.Event())  # the signal must not stop later tests

    def interrupt_soon():
        while sum(file.stat().st_size for file in tmp_path.glob("bank/*/history.jsonl")) < 200_000:
            time.sleep(0.05)
        os.kill(os.getpid(), signal.SIGTERM)

    spec = make_spec("bank", time_limit="2h", nemesis="none", bug="skip-write-conflict", seed=1, out=str(tmp_path))
    threading.Thread(target=interrupt_soon).start()
    outcome = RunTrial(spec)()
    assert outcome.code == ExitCode.ANOMALY
    assert outcome.anomalies


def storm(folder, chance, rounds):
    """Return what went wrong in this many commands under random signals."""
    wrong = []
    for number in range(rounds):
        place = folder / str(number)
        place.mkdir()
        ended = interrupt(place, chance)
        if ended.code not in (ExitCode.VALID, ExitCode.UNKNOWN, ExitCode.INTERRUPTED) or b"Traceback" in ended.errors:
            wrong.append(ended)
    return wrong


@pytest.mark.long
def test_signals_at_random_moments(tmp_path):
    assert not storm(tmp_path, Random(20), 2 * properties.SEEDS)
