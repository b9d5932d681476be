"""The fuzz programs of past bugs are well formed, and count only if all their steps took place."""

import msgspec
import pytest

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.fuzz.tally import TRACES
from quorumquake.harness.fuzz.trial import ProgramTrial
from quorumquake.harness.past_bugs.command import SCENARIOS, unknown_without_sequence
from quorumquake.harness.records.fuzz.steps import Program, StepOutcome, Trace
from quorumquake.reports.campaigns.trial import RunOutcome
from tests.support.programs import program_of


@pytest.mark.parametrize("file", sorted(SCENARIOS.glob("*.json")), ids=lambda file: file.stem)
def test_each_step_is_possible(file):
    program = msgspec.json.decode(file.read_bytes(), type=Program)
    assert program.without(()) == program


@pytest.mark.parametrize(("key_exists", "code"), [(True, ExitCode.VALID), (False, ExitCode.UNKNOWN)])
def test_a_step_may_fail_only_because_its_key_exists(tmp_path, key_exists, code):
    refused = StepOutcome("fail", 1, 2, "already exists: a", key_exists=key_exists)
    trace = Trace(program_of("1 insert a", [1]), (refused, StepOutcome("ok", 3, 4)))
    (tmp_path / TRACES).write_bytes(msgspec.json.encode(trace))
    outcome = RunOutcome(ExitCode.VALID, str(tmp_path), "", "")
    assert unknown_without_sequence("a bug", outcome, ProgramTrial(None, {})).code == code
