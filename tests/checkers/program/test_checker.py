"""Only a check that fails twice on a serving cluster blames it, and only commands that did their work are valid."""

import msgspec
import pytest

from quorumquake.checkers.program.checker import ProgramChecker
from quorumquake.harness.config.capabilities.program import ProgramOptions
from quorumquake.harness.records.program import PROGRAM, Outcome


def ended(step, code, ending="exit", took_s=0.1, doubt=""):
    return Outcome(step, "./app", ending, code, took_s, doubt=doubt)


def verdict_on(outcomes, **options):
    return ProgramChecker(outcomes, ProgramOptions(**options)).check(None, None)


PASSED, FAILED, EXCUSED = ended("verify", 0), ended("verify", 1), ended("verify", 1, doubt="kv1 was down")
STOPPED = ended("load", 0, "stopped")


@pytest.mark.parametrize(
    ("attempts", "valid"),
    [
        ([PASSED], True),
        ([ended("verify", 125), PASSED], True),
        ([EXCUSED, PASSED], True),
        ([FAILED, FAILED], False),
        ([EXCUSED, FAILED, ended("verify", 255)], False),
        ([], "unknown"),
        ([FAILED], "unknown"),
        ([FAILED, PASSED], "unknown"),
        ([FAILED, EXCUSED, EXCUSED], "unknown"),
        *(([ended("verify", code)] * 3, "unknown") for code in (125, 126, 127, 137)),
        *(
            ([ended("verify", code, how)] * 2, "unknown")
            for how, code in (("signal", 9), ("timeout", 0), ("stopped", 0))
        ),
    ],
)
def test_the_last_check(attempts, valid):
    verdict = verdict_on([ended("first-verify", 0), *attempts], verify="x")
    assert verdict.valid == valid
    assert bool(verdict.anomalies) == (valid is False)
    assert ("--verify" in verdict.note) == (valid == "unknown")


@pytest.mark.parametrize(
    ("attempts", "without_restart", "with_restart"),
    [
        ([STOPPED], True, True),
        ([], "unknown", "unknown"),
        ([ended("load", 0), STOPPED], "unknown", True),
        ([ended("load", 1, took_s=8), STOPPED], "unknown", True),
        ([ended("load", 1), ended("load", 1), STOPPED], "unknown", "unknown"),  # it never worked
        ([ended("load", 0), ended("load", 127)], "unknown", "unknown"),
    ],
)
def test_the_load(attempts, without_restart, with_restart):
    assert verdict_on(attempts, load="x").valid == without_restart
    restarted = verdict_on(attempts, load="x", restart_load=True)
    assert restarted.valid == with_restart
    assert bool(restarted.assumed) == (with_restart is True and attempts != [STOPPED])


def test_accepting_the_failed_check_does_not_excuse_the_load():
    verdict = verdict_on([ended("load", 1), FAILED, FAILED], load="x", verify="x")
    assert (verdict.valid, verdict.rest) == (False, "unknown")


def test_a_damaged_record_is_unknown():
    assert verdict_on(PROGRAM.parse([b"{\n", msgspec.json.encode(PASSED) + b"\n"]), verify="x").valid == "unknown"
