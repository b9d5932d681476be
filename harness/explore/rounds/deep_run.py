"""The base of all sorts whose rounds are deep runs of a workload: their spec, their run, and their scenario."""

import dataclasses
from collections import Counter
from operator import itemgetter
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.checkers.crowding import doubted_in
from quorumquake.checkers.known import are_allowed
from quorumquake.checkers.run.server_exits import SERVERS as SERVERS_CHECKER
from quorumquake.cluster.tikv.releases import OLDEST, is_older
from quorumquake.harness.check.findings import finding_of, findings_of, only_falls_short, reported_findings
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.given_options import read_options
from quorumquake.harness.config.options import RUN, SERVERS, RunSpec
from quorumquake.harness.core.errors import ExitCode, QuorumquakeError
from quorumquake.harness.core.finding import UNKNOWN, Finding
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.explore.rounds.groups import why_no_data
from quorumquake.harness.explore.rounds.order import RoundOrder, failed_round, folder_in
from quorumquake.harness.explore.rounds.release import without_lacking
from quorumquake.harness.explore.rounds.sort import Repeat, Sort
from quorumquake.harness.explore.rounds.states import watch_metrics
from quorumquake.harness.explore.rounds.tally import Round
from quorumquake.harness.history.fault_rows import Setup
from quorumquake.harness.history.fault_table import needs_setup
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import SCENARIO
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.plan import Plan, plan_run, spec_of
from quorumquake.harness.run.run import Finished, run
from quorumquake.harness.run.scenario import scenario_of, write_scenario
from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.cut_off import current_cut_off
from quorumquake.nemesis.failpoint_faults import with_points
from quorumquake.nemesis.process_faults import ClientKill
from quorumquake.nemesis.registry import NEMESES, names_of
from quorumquake.reports.words.verdicts import exits_in

_IN_EVERY_ROUND: Final = frozendict({"cluster": NEW_IN_DOCKER, "deep": True, "vary-settings": True})
_CLIENT_KILL_EVERY_S: Final = 30


class DeepRun(Sort):
    """A sort whose rounds are deep runs. A scenario repeats their findings."""

    trials = "runs"

    def spec(self, order: RoundOrder) -> RunSpec:
        """Make the spec of a round's run. Raises UsageError."""
        return round_spec(order)

    def theme_faults(self, theme: str, plan: Plan) -> tuple[PlannedFault, ...] | None:
        """Return the faults of a round with this theme; None keeps the usual faults of ``plan``."""
        del theme, plan

    def plan(self, order: RoundOrder, out: str) -> Plan:
        """Plan the run of a round, which will record below the folder ``out``."""
        plan = plan_run(dataclasses.replace(self.spec(order), out=out))
        if order.recipe.theme and (faults := self.theme_faults(order.recipe.theme, plan)) is not None:
            plan = plan_run(dataclasses.replace(plan.spec, faults=faults))
        if points := order.recipe.failpoints:
            stream = Streams(order.recipe.seed)("failpoints")
            faults = tuple(with_points(fault, points, stream) for fault in plan.schedule.faults)
            plan = msgspec.structs.replace(plan, schedule=msgspec.structs.replace(plan.schedule, faults=faults))
        return msgspec.structs.replace(plan, schedule=without_lacking(plan.schedule, order.version))

    def why_not_planned(self, order: RoundOrder) -> str:
        """Return why this machine cannot plan a round, or why its TiKV is too old for one; empty if all is well."""
        if is_older(order.version, OLDEST):
            return f"TiKV {order.version} is too old"
        try:
            plan_run(self.spec(order))
        except QuorumquakeError as error:
            return str(error)
        return ""

    def run(self, order: RoundOrder, scratch: str) -> Round:
        """Carry out the deep run of a round below ``scratch``, and write a scenario that repeats the run."""
        stopwatch = _Stopwatch()
        plan = scenario = None
        try:
            plan = self.plan(order, scratch)
            plan = msgspec.structs.replace(
                plan,
                why_keep_no_data=lambda results: why_no_data(findings_of(results), order.earlier_groups),
                needs_report=_may_have_findings,
            )
            scenario = scenario_of(plan.spec, plan.schedule)
            metric_states = watch_metrics(plan.cluster)
            finished = run(plan, stopwatch)
            scenario = scenario_of(plan.spec, plan.schedule, finished.results)
            ended = summarise_run(order, finished)
            ended.states = sorted(metric_states)
            ended.has_failpoints = plan.cluster.describe().get("has_failpoints", False)
        except Exception as error:  # noqa: BLE001 (a failed round keeps its settings and its scenario too)
            ended = failed_round(order, error, scratch)
        ended.settings = plan.cluster.describe().get("varied_settings", []) if plan else []
        ended.testing_s = stopwatch.testing_s
        if scenario and ended.findings and (folder := folder_in(scratch)):
            write_scenario(folder / SCENARIO, scenario)
        return ended

    def repeat(self, finding: Finding, folder: Path) -> Repeat:
        """Return the scenario of the round, which is the same for all its findings."""
        del finding
        return Repeat(folder / SCENARIO, ["run", "--scenario", str(folder / SCENARIO)])


def round_spec(order: RoundOrder) -> RunSpec:
    """Make the spec of a deep run from a round's recipe and the user's options. Raises UsageError."""
    recipe = order.recipe
    asks_for_record = {**recipe.options, **order.given}.get("record-messages")
    records_messages = needs_setup(recipe.nemeses, Setup.RELAY) or asks_for_record
    given = dict((order if records_messages else order.without_rules()).given)
    given.pop("known", None)  # the order has its entries
    options = {**recipe.options, **given, **_IN_EVERY_ROUND}
    options |= {"seed": recipe.seed, "nemesis": recipe.nemeses, "time-limit": order.length_s}
    options["workload-opt"] = {**recipe.workload_options, **given.get("workload-opt", {})}
    spec = spec_of(recipe.workload, read_options(options, RUN | SERVERS), {}, may_choose_rate=True)
    if ClientKill.kind in recipe.nemeses:
        spec = _with_rare_client_kills(spec)
    # As in any run, only a nemesis that the user has named must have a verified fault.
    named = tuple(name for name in recipe.nemeses if name in given.get("nemesis", ()))
    # One round may well miss a small limit, so none must meet it.
    return dataclasses.replace(spec, named=named, named_limits=(), accepted=order.accepted)


def _with_rare_client_kills(spec: RunSpec) -> RunSpec:
    """Lengthen the interval between faults if only few kinds take turns with ``client-kill``.

    A kill leaves all open operations of a process without an outcome, and too many of these make the round unknown.
    """
    kinds = [fault for name in spec.nemesis for fault in NEMESES[name].faults]
    taking_turns = sum(not fault.fixed_times(spec.time_limit_ns) for fault in kinds)
    interval_s = max(spec.nemesis_interval_s, _CLIENT_KILL_EVERY_S / taking_turns)
    return dataclasses.replace(spec, nemesis_interval_s=interval_s)


class _Stopwatch(Watcher):
    """Measures ``testing_s``, the time from the first operation of a run to its last one."""

    def __init__(self) -> None:
        self._first: float | None = None
        self.testing_s = 0.0

    def observe(self, op: Op) -> None:
        del op
        if self._first is None:
            self._first = machine_clock.monotonic()
        self.testing_s = machine_clock.monotonic() - self._first


def _may_have_findings(results: Results, history: History) -> bool:
    """Return False if the search is sure to discard the folder of a round, so that a report would be in vain."""
    if current_cut_off().has_cut:
        return bool(findings_of(as_cut_off(results)))
    has_fault = any(fault.verified for fault in faults_of(history))
    return results.exit_code != ExitCode.VALID or bool(results.only_reported()) or not has_fault


def as_cut_off(results: Results) -> Results:
    """Return the results of a run that was cut off: interrupted, unless it has failed or seen something wrong.

    That includes a run that had only its wait for leaks left.
    """
    if results.exit_code not in (ExitCode.VALID, ExitCode.UNKNOWN, ExitCode.INTERRUPTED):
        return results
    # A server that is down may only have lacked the time to start again.
    are_all_up = all(server_exit.restarted is not None for server_exit in exits_in(results))
    undecided = [verdict for verdict in results.verdicts if verdict.valid == "unknown" and not verdict.shortfall]
    is_suspicious = any(
        not are_allowed(verdict.anomalies, verdict.counts, results.asked)
        or (verdict.checker == SERVERS_CHECKER and are_all_up)
        for verdict in undecided
    )
    return msgspec.structs.replace(results, exit_code=ExitCode.UNKNOWN if is_suspicious else ExitCode.INTERRUPTED)


def summarise_run(order: RoundOrder, finished: Finished) -> Round:
    """Return the verdict of a round's run, its findings and what it reached. The times are left at 0."""
    is_cut_off = current_cut_off().has_cut
    results = as_cut_off(finished.results) if is_cut_off else finished.results
    verified = [fault for fault in faults_of(finished.history) if fault.verified]
    proved = names_of(fault.kind for fault in verified)
    counts = results.reach.counts if results.reach else {}
    ended = Round(
        order.number,
        order.recipe,
        ExitCode(results.exit_code) if is_cut_off else finished.code,
        findings_of(results),
        reached={row: times for row, times in counts.items() if times is not None},
        faults=dict(Counter(map(fault_state, verified))),
        unverified=[name for name in order.recipe.nemeses if name not in proved],
        permitted_loss=results.permitted_loss(),
        known=[msgspec.structs.replace(entry, anomalies=entry.anomalies[:1]) for entry in results.known],
    )
    timed = ((each.end_ns, finding_of(each)) for each in results.anomalies() if each.end_ns is not None)
    for time, finding in sorted(timed, key=itemgetter(0)):
        ended.first_s.setdefault(finding.match or finding.name, max(time, 0) / SECOND)
    if ended.code == ExitCode.VALID and order.recipe.nemeses and not verified:
        ended.code = ExitCode.UNKNOWN
        ended.findings = [Finding(UNKNOWN, "no fault", "no fault of the round was verified")]
    ended.findings += reported_findings(results)
    ended.only_fell_short = ended.code == ExitCode.UNKNOWN and only_falls_short(results.verdicts, results.asked)
    ended.crowding, ended.doubted = results.crowding or "", doubted_in(results)
    if results.rules:
        ended.messages, ended.rule_checks = results.rules.messages, results.rules.checked
    return ended


def fault_state(fault: InjectedFault) -> str:
    """Return the kind of a fault, followed by the event that triggered it, if it has one."""
    return f"{fault.kind} when {fault.plan['when']}" if fault.plan.get("when") else fault.kind
