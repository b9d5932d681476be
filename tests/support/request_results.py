"""Made-up results of ``fuzz --requests`` and ``fuzz --against``, for tests of the commands that use them."""

import msgspec

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.checkers.fuzz.requests.judge import CHANGE, OTHER_BUILD
from quorumquake.harness.fuzz import command
from quorumquake.harness.fuzz.tally import write_result
from quorumquake.harness.records.fuzz.requests import Sent
from quorumquake.harness.records.fuzz.steps import Program, Step, StepOutcome, Trace
from quorumquake.reports.fuzz.result import FuzzFinding

BROKEN = Violation("wrong-error", (1,), "The flashback failed: no")
BROKEN_BY_OTHER = Violation("wrong-error", (1,), f"In {OTHER_BUILD}: The flashback failed: no", about=OTHER_BUILD)
CHANGED = Violation(CHANGE, (1,), f"The ttl is 1 in {OTHER_BUILD}, and 2 in the tested build.", about="KvGet ttl")
PROGRAM = Program((Step(0, "flashback"),), requests=True)
_FAILED = (
    StepOutcome("info", 0, 1, sent=(Sent("KvFlashbackToVersion", {}, {"error": "no"}),)),
    StepOutcome("info", 1, 2),
)
_STOPPED = (StepOutcome("info", 0, 1), StepOutcome("info", 1, 2))


def made_up_searches(monkeypatch, violations=(), *, in_both=False, **fields):
    """Let each search with single requests find these violations, without a cluster. Return a list that gains its spec.

    With ``in_both``, the other build answers as the tested one. ``fields`` are those of the result.
    """
    specs = []

    class Session:
        cluster = None

        def __init__(self, spec, _options, tally, policy):
            specs.append(spec)
            self.result, self.known = tally.result, policy.known

        def carry_out(self, folder, _program):
            result = self.result
            other = (_FAILED if in_both else _STOPPED) if result.against else ()
            result.findings = [FuzzFinding(Trace(PROGRAM, _FAILED, against=other), each, 3, 3) for each in violations]
            for name, value in ({"drawn": 40, "judged": 40, "steps": {"get": 9}, "took_s": 10.0} | fields).items():
                setattr(result, name, value)
            result.locate(folder)
            for number in range(1, len(violations) + 1):
                (folder / f"finding-{number}").mkdir()
                (folder / f"finding-{number}/program.json").write_bytes(msgspec.json.encode(PROGRAM))
            result.conclude(self.known, client_ended=False, is_continued_after_crash=True)
            write_result(folder, result)
            return result

    monkeypatch.setattr(command, "RequestSession", Session)
    monkeypatch.setattr(command, "announce_notes", lambda _: None)
    return specs
