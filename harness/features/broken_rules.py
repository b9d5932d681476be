"""Checks the record of messages against TiKV's own rules, and applies ``--broken-rules``."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.rules.checker import check_rules
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Section, Workload
from quorumquake.harness.core.record import BinaryRecord
from quorumquake.harness.core.rules import RULE_CHECKER, BrokenRule, RuleResults
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.verdict import Results
from quorumquake.harness.feature import CheckCase, ServerNeeds
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import needs_setup
from quorumquake.harness.history.message_record import MessageRecord
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import MESSAGES, RunFolder
from quorumquake.harness.recorded_check import AdvisoryCheck
from quorumquake.nemesis.registry import beyond_assumptions
from quorumquake.reports.rules import rule_sections

# The client chooses the commit timestamp and decides which keys commit, and TiKV trusts it.
_NEED_SOUND_CLIENT: Final = ("one-commit-ts", "primary-decides", "safe-ts")


class BrokenRules(AdvisoryCheck):
    """Sets ``Results.rules``. The relay writes its record; see ``message_recording.py``."""

    record = BinaryRecord(MESSAGES)
    switch = "record-messages"
    name = RULE_CHECKER
    option = "broken-rules"

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return not spec.simulated or spec.broken_rules == "fail"

    @staticmethod
    def server_needs(options: RunOptions) -> ServerNeeds:
        return ServerNeeds(setups=(Setup.RELAY,) if options.record_messages else ())

    def refuse(self, workload: Workload) -> None:
        spec = self.spec
        records = spec.cluster_choice.new_servers and (spec.record_messages or needs_setup(spec.nemesis, Setup.RELAY))
        if spec.broken_rules == "fail" and not records:
            raise UsageError("--broken-rules fail needs --cluster docker, with --record-messages or the nemesis raft")

    def advise(self, results: Results, case: CheckCase) -> None:
        assert case.folder is not None  # a binary record exists only in a folder
        rules = _check_record(case.folder, results.warnings)
        results.rules = replace(rules, broken=[self._with_doubts(each, case) for each in rules.broken])

    @staticmethod
    def sections(results: Results, folder: RunFolder) -> list[Section]:
        return rule_sections(results)

    def _with_doubts(self, broken: BrokenRule, case: CheckCase) -> BrokenRule:
        has_other_library = self.spec.used_library != "client-go"
        return replace(
            broken,
            may_be_of_library=has_other_library and broken.rule in _NEED_SOUND_CLIENT and not broken.cause,
            exceeds_assumptions=any(beyond_assumptions(f.removeprefix("start-")) for f in case.history.f_names),
        )


def _check_record(folder: RunFolder, warnings: list[str]) -> RuleResults:
    """Check a run's record of messages. An error becomes a gap, and joins ``warnings``."""
    try:
        record = MessageRecord(folder)
        rules = check_rules(record.batches(), RequestTrace(folder))
        return replace(rules, gaps=[*rules.gaps, *record.gaps()])
    except Exception as error:  # noqa: BLE001 (the verdict on the history stands without the rules)
        crash = f"The check of the rules crashed: {type(error).__name__}: {printable(str(error))}."
        warnings.append(crash)
        return RuleResults(gaps=[crash])
