"""Checks the recorded messages against TiKV's own rules, and applies ``--broken-rules`` and ``--fail-fast``."""

import asyncio
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.rules.checker import check_rules
from quorumquake.checkers.shipped.runs import may_be_known, recognise_anomaly
from quorumquake.harness.check.assumptions import first_excess_ns
from quorumquake.harness.check.one_history import Check
from quorumquake.harness.check.parts import history_of
from quorumquake.harness.check.run_record import record_of
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.capabilities.rules import RuleOptions
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.broken_rule import BrokenRule
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext, Workload
from quorumquake.harness.core.record import BinaryRecord
from quorumquake.harness.core.time import Clock
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.feature import BackgroundTask, CheckCase, ServerNeeds, Stage, StopMode
from quorumquake.harness.features.library_blame import LibraryBlame
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import needs_setup
from quorumquake.harness.history.message_record import MessageRecord
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.run_folder import MESSAGES, RunFolder
from quorumquake.harness.recorded_check import AdvisoryCheck, Weight
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.rules import RULE_CHECKER
from quorumquake.harness.system import machine_clock

# The client chooses the commit timestamp and decides which keys commit, and TiKV trusts it.
_NEED_SOUND_CLIENT: Final = ("one-commit-ts", "primary-decides", "safe-ts")
LOOK_EVERY_S: Final = 5.0  # between two checks of a run with ``--fail-fast``, at least
_PAUSE_FACTOR: Final = 5  # times the duration of the last check is added, because each check reads the whole record


class BrokenRules(AdvisoryCheck):
    """Sets ``Results.rules``. The relay writes its record; see ``message_recording.py``."""

    stage = Stage.LAST_WORD
    after = (LibraryBlame,)  # whose excuses are only for anomalies of the history
    record = BinaryRecord(MESSAGES)
    switch = "record-messages"
    name = RULE_CHECKER
    option = "broken-rules"
    fails_by_default = True

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return not spec.simulated or RuleOptions.read(spec).broken_rules == "fail"

    @staticmethod
    def server_needs(options: RunOptions) -> ServerNeeds:
        return ServerNeeds(setups=(Setup.RELAY,) if RuleOptions.read(options).record_messages else ())

    def refuse(self, workload: Workload) -> None:
        spec = self.spec
        own = RuleOptions.read(spec)
        records = spec.cluster_choice.new_servers and (own.record_messages or needs_setup(spec.nemesis, Setup.RELAY))
        if own.broken_rules == "fail" and not records:
            raise UsageError("--broken-rules fail needs --cluster docker, with --record-messages or the nemesis raft")

    def background_task(self, clock: Clock, origin_ns: int) -> BackgroundTask | None:
        folder = self.run.folder
        if not self.spec.fail_fast or RuleOptions.read(self.spec).broken_rules == "report" or folder is None:
            return None
        return self._stop_at_broken_rule(folder) if MessageRecord(folder).exists else None

    async def _stop_at_broken_rule(self, folder: RunFolder) -> None:
        """Stop the run once two checks in a row show the same broken rule: the latest messages may be missing."""
        before: dict[str, Anomaly] = {}
        took_s = 0.0
        while True:
            await asyncio.sleep(LOOK_EVERY_S + _PAUSE_FACTOR * took_s)
            began = machine_clock.monotonic()
            try:
                failing = await asyncio.to_thread(self._failing_so_far, folder)
            except Exception:  # noqa: BLE001 (the files are still being written, and the check after the run decides)
                failing = {}
            took_s = machine_clock.monotonic() - began
            if confirmed := [finding for rule, finding in failing.items() if rule in before]:
                self.run.stop(StopMode.ENOUGH, f"--fail-fast stopped the run: {confirmed[0].explanation}")
                return
            before = failing

    def _failing_so_far(self, folder: RunFolder) -> dict[str, Anomaly]:
        """Return by label the broken rules so far that the final check will neither excuse nor accept."""
        check, results = Check(self.run.features), Results()
        history = history_of(check, folder)
        case = CheckCase(history, check.workload, CheckContext(), folder, lambda _: Verdict("", "unknown"))
        self.advise(results, case)
        is_strict = RuleOptions.read(self.spec).broken_rules == "fail" and not self.spec.only_new
        found = [finding for advisory in results.advisories() for finding in advisory.found]
        failing = (finding for finding in found if is_strict or self.weigh(finding, results, case).valid is False)
        return {finding.rule or "": finding for finding in failing}

    def advise(self, results: Results, case: CheckCase) -> None:
        assert case.folder is not None  # a binary record exists only in a folder
        record = MessageRecord(case.folder)
        rules = check_rules(record.batches(), RequestTrace(case.folder))
        if not rules.checked and not rules.broken and RuleOptions.read(self.spec).broken_rules is None:
            results.warnings.append("No rule was checked, because the record has no usable messages between stores.")
        excess_ns = first_excess_ns(case.history, RowOptions.read(self.spec).drill)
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

    def _with_doubts(self, broken: BrokenRule, excess_ns: float) -> BrokenRule:
        has_other_library = self.spec.used_library != "client-go"
        return replace(
            broken,
            may_be_of_library=has_other_library and broken.rule in _NEED_SOUND_CLIENT and not broken.cause,
            exceeds_assumptions=all(excess_ns <= breach.time_ns for breach in broken.breaches),
        )
