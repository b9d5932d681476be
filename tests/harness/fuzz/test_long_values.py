"""``--details`` wraps the long errors and values in the table of a program, and cuts none."""

import pytest

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.harness.records.fuzz.requests import Sent
from quorumquake.harness.records.fuzz.steps import Program, Step, StepOutcome, Trace
from quorumquake.reports.fuzz.result import FuzzFinding, FuzzResult
from tests.support.searches import fuzz_text

LONG = "the region is busy " * 80 + "\x1b[2J finally"


@pytest.mark.parametrize("requests", [False, True])
def test_the_table_has_the_whole_error(requests):
    sent = (Sent("KvGet", {"key": "a"}, {"error": {"abort": LONG}}, "a", 1),) if requests else ()
    outcomes = (StepOutcome("fail", 0, 0, error=LONG, sent=sent), StepOutcome("ok", 0, 0))
    trace = Trace(Program((Step(1, "get", "a"),), requests=requests), outcomes)
    result = FuzzResult("docker", 1, "", "fail", [], drawn=1, judged=1)
    result.findings = [FuzzFinding(trace, Violation("wrong-error", (1,), "It failed."), 3, 3)]
    result.conclude((), client_ended=False)
    screen = fuzz_text(result, details=True)
    assert (screen.count("busy"), "finally" in screen) == (80, True)
    assert not {"…", "\x1b"} & set(screen)
    assert max(map(len, screen.splitlines())) <= 80
