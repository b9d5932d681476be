"""Checks the record of messages against TiKV's own rules, and applies ``--broken-rules``."""

from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.rules.checker import check_rules
from quorumquake.checkers.shipped.runs import may_be_known, recognise_anomaly
from quorumquake.harness.check.assumptions import first_excess_ns
from quorumquake.harness.check.run_record import record_of
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.broken_rule import BrokenRule
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import Section, Workload
from quorumquake.harness.core.record import BinaryRecord
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.feature import CheckCase, ServerNeeds
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import needs_setup
from quorumquake.harness.history.message_record import MessageRecord
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import MESSAGES, RunFolder
from quorumquake.harness.recorded_check import AdvisoryCheck, Weight
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.rules import RULE_CHECKER
from quorumquake.reports.rules.section import rule_sections

# The client chooses the commit timestamp and decides which keys commit, and TiKV trusts it.
_NEED_SOUND_CLIENT: Final = ("one-commit-ts", "primary-decides", "safe-ts")


class BrokenRules(AdvisoryCheck):
    """Sets ``Results.rules``. The relay writes its record; see ``message_recording.py``."""

    record = BinaryRecord(MESSAGES)
    switch = "record-messages"
    name = RULE_CHECKER
    option = "broken-rules"
    fails_by_default = True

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
        record = MessageRecord(case.folder)
        rules = check_rules(record.batches(), RequestTrace(case.folder))
        if not rules.checked and not rules.broken and self.spec.broken_rules is None:
            results.warnings.append("No rule was checked, because the record has no usable messages between stores.")
        excess_ns = first_excess_ns(case.history, self.spec.drill)
        broken = [self._with_doubts(rule, excess_ns) for rule in rules.broken]
        results.rules = replace(rules, broken=broken, gaps=[*rules.gaps, *record.gaps()])

    def weigh(self, finding: Anomaly, results: Results, case: CheckCase) -> Weight:
        broken = results.broken_rule_of(finding)
        assert broken is not None
        record = record_of(self.spec, case, results)
        known = recognise_anomaly(finding, record, {})
        if broken.exceeds_assumptions or (known and known.relation == "matches"):
            return Weight(valid=True)
        if may_be_known(finding, record):
            return Weight("unknown", f"a gap in the record hides whether a known bug broke the rule {broken.label}")
        if broken.may_be_of_library and self.spec.client_anomalies != "fail":
            return Weight("unknown", f"TiKV or the client library broke the rule {broken.label}")
        return Weight(valid=False)

    @staticmethod
    def sections(results: Results, folder: RunFolder) -> list[Section]:
        return rule_sections(results)

    def _with_doubts(self, broken: BrokenRule, excess_ns: float) -> BrokenRule:
        has_other_library = self.spec.used_library != "client-go"
        return replace(
            broken,
            may_be_of_library=has_other_library and broken.rule in _NEED_SOUND_CLIENT and not broken.cause,
            exceeds_assumptions=all(excess_ns <= breach.time_ns for breach in broken.breaches),
        )
