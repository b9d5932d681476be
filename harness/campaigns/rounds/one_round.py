"""Carries out one round of a search, on the machine that has the Docker engine.

Each round has a new cluster, so no lock, fault or damaged file of one round can reach the next.
"""

from __future__ import annotations

import dataclasses
import shutil
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.harness.campaigns.fuzz.trial import ProgramTrial
from quorumquake.harness.campaigns.rounds.choices import RAW
from quorumquake.harness.campaigns.rounds.focus import focused_spec
from quorumquake.harness.campaigns.rounds.outages import TURNS, outage_spec
from quorumquake.harness.campaigns.rounds.release import without_lacking
from quorumquake.harness.campaigns.rounds.states import recorded_states, watch_metrics
from quorumquake.harness.campaigns.rounds.summary import Key, why_no_data
from quorumquake.harness.campaigns.rounds.tally import PROGRAMS, Recipe, Round
from quorumquake.harness.check.findings import failure_finding, findings_of, reported_findings
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER
from quorumquake.harness.config.command_options import OF_RULES
from quorumquake.harness.config.given_options import read_options
from quorumquake.harness.config.options import CLIENT, RUN, SERVERS, RunSpec
from quorumquake.harness.core.errors import ExitCode, describe
from quorumquake.harness.core.finding import UNKNOWN, Finding
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.fault_table import OUTAGE
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.run_folder import SCENARIO, RunFolder
from quorumquake.harness.run.fault_planning import outage_limit_s
from quorumquake.harness.run.plan import Plan, plan_run, spec_of
from quorumquake.harness.run.run import Finished, run
from quorumquake.harness.run.scenario import scenario_of, write_scenario
from quorumquake.nemesis.process_faults import ClientKill
from quorumquake.nemesis.registry import NEMESES, RAFT, names_of

_IN_EVERY_ROUND: Final = {"cluster": NEW_IN_DOCKER, "deep": True, "vary-settings": True}
_CLIENT_KILL_EVERY_S: Final = 30
# The search judges a release of TiKV. Each round would meet the same mistakes of client-go (docs/findings.md), and
# they cannot hide anything in another program.
_OF_PROGRAMS: Final = {"client-anomalies": "ignore", "extremes": True}
_NOT_IN_PROGRAMS: Final = ("open-reverse-scan",)


class RoundOrder(msgspec.Struct, frozen=True):
    """A round that is ready to be sent to a machine.

    Attributes:
        length_s: the time limit of its run.
        given: the options that the user has fixed for all rounds.
        accepted: the entries in the file of ``--known``, which another machine may lack.
        scratch: the folder below which the run records; None: the machine's folder for temporary files.
        earlier_groups: the ``anomaly_groups`` of the rounds that have ended.
        version: the version that TiKV reports; empty if it is not known.
    """

    number: int
    recipe: Recipe
    length_s: float
    given: Mapping[str, Any]
    accepted: tuple[KnownAnomaly, ...] = ()
    scratch: str | None = None
    earlier_groups: frozenset[Key] = frozenset()
    version: str = ""


class RoundResult(msgspec.Struct, frozen=True):
    """A round that has ended. If it has findings, ``archive`` is a ZIP file with the content of its run folder."""

    ended: Round
    folder_name: str = ""
    archive: bytes = b""


def _given_to(order: RoundOrder) -> dict[str, Any]:
    """Return the user's options that apply to a round. Those of the rules need a round with the relay."""
    recipe = order.recipe
    can_record = recipe.workload != PROGRAMS and OUTAGE not in recipe.nemeses
    records = can_record and (RAFT in recipe.nemeses or order.given.get("record-messages"))
    return {name: value for name, value in order.given.items() if name != "known" and (records or name not in OF_RULES)}


def round_spec(order: RoundOrder) -> RunSpec:
    """Make the spec of a round's run. Raises UsageError."""
    recipe = order.recipe
    given = _given_to(order)
    options = {**recipe.options, **given, **_IN_EVERY_ROUND}
    if recipe.workload == RAW and given.keys().isdisjoint(CLIENT):  # any kill can make client-go repeat a raw write
        options.setdefault("client-anomalies", "ignore")
    options |= {"seed": recipe.seed, "nemesis": recipe.nemeses, "time-limit": order.length_s}
    options["workload-opt"] = {**recipe.workload_options, **given.get("workload-opt", {})}
    spec = spec_of(recipe.workload, read_options(options, RUN | SERVERS), {}, may_choose_rate=True)
    if ClientKill.kind in recipe.nemeses:
        spec = _with_rare_client_kills(spec)
    # As in any run, only a nemesis that the user has named must have a verified fault.
    named = tuple(name for name in recipe.nemeses if name in given.get("nemesis", ()))
    return dataclasses.replace(spec, named=named, accepted=order.accepted)


def _with_rare_client_kills(spec: RunSpec) -> RunSpec:
    """Lengthen the interval between faults if only few kinds take turns with ``client-kill``.

    A kill leaves all open operations of a process without an outcome, and too many of these make the round unknown.
    """
    kinds = [fault for name in spec.nemesis for fault in NEMESES[name].faults]
    taking_turns = sum(not fault.fixed_times(spec.time_limit_ns) for fault in kinds)
    interval_s = max(spec.nemesis_interval_s, _CLIENT_KILL_EVERY_S / taking_turns)
    return dataclasses.replace(spec, nemesis_interval_s=interval_s)


def fitted_length(order: RoundOrder) -> RoundOrder:
    """Return the order of a round; if it has an outage, with the length that this needs."""
    if OUTAGE not in order.recipe.nemeses:
        return order
    return msgspec.structs.replace(order, length_s=outage_limit_s(round_spec(order), order.recipe.nemeses))


def plan_round(order: RoundOrder, out: str) -> Plan:
    """Plan the run of a round, which will record below the folder ``out``."""
    plan = plan_run(dataclasses.replace(round_spec(order), out=out))
    if order.recipe.focus in TURNS:
        plan = plan_run(outage_spec(plan, order.recipe.focus))
    elif order.recipe.focus:
        plan = plan_run(focused_spec(plan, order.recipe.focus))
    return msgspec.structs.replace(plan, schedule=without_lacking(plan.schedule, order.version))


class _Stopwatch(Watcher):
    """Measures ``testing_s``, the time from the first operation of a run to its last one."""

    def __init__(self) -> None:
        self._first: float | None = None
        self.testing_s = 0.0

    def observe(self, op: Op) -> None:
        del op
        if self._first is None:
            self._first = time.monotonic()
        self.testing_s = time.monotonic() - self._first


def run_round(order: RoundOrder) -> RoundResult:
    """Carry out a round, and leave no files behind. An error of the run becomes a finding of the round.

    Raises:
        KeyboardInterrupt: the round was stopped before its first operation.
    """
    began = time.monotonic()
    with tempfile.TemporaryDirectory(prefix=f"round{order.number}-", dir=order.scratch) as scratch:
        ended = _run_programs(order, scratch) if order.recipe.workload == PROGRAMS else _run_workload(order, scratch)
        folder = _folder_in(scratch)
        if folder:
            _add_recorded_states(ended, folder)
        ended.overhead_s = time.monotonic() - began - ended.testing_s
        if not ended.findings or folder is None:
            return RoundResult(ended)
        archive = Path(shutil.make_archive(str(Path(scratch) / "run"), "zip", folder))
        return RoundResult(ended, f"{folder.name.partition('-')[0]}-round{order.number}", archive.read_bytes())


def _add_recorded_states(ended: Round, folder: Path) -> None:
    try:
        ended.states += sorted(recorded_states(RunFolder(folder)))
    except Exception:  # noqa: BLE001 (states only guide the search, so the round keeps its findings and its folder)
        traceback.print_exc()


def _run_workload(order: RoundOrder, scratch: str) -> Round:
    """Carry out the deep run of a round below ``scratch``, and write a scenario that repeats it."""
    stopwatch = _Stopwatch()
    plan = scenario = None
    try:
        plan = plan_round(order, scratch)
        plan = msgspec.structs.replace(
            plan, why_keep_no_data=lambda results: why_no_data(findings_of(results), order.earlier_groups)
        )
        scenario = scenario_of(plan.spec, plan.schedule)
        of_metrics = watch_metrics(plan.cluster)
        finished = run(plan, stopwatch)
        scenario = scenario_of(plan.spec, plan.schedule, finished.results)
        ended = summarise_run(order, finished)
        ended.states = sorted(of_metrics)
        ended.has_failpoints = plan.cluster.describe().get("has_failpoints", False)
    except Exception as error:  # noqa: BLE001 (the other rounds go on)
        ended = _failed_round(order, error, scratch)
    ended.settings = plan.cluster.describe().get("varied_settings", []) if plan else []
    ended.testing_s = stopwatch.testing_s
    if scenario and ended.findings and (folder := _folder_in(scratch)):
        write_scenario(folder / SCENARIO, scenario)
    return ended


def _run_programs(order: RoundOrder, scratch: str) -> Round:
    """Carry out a round of ``fuzz`` below ``scratch``."""
    options = read_options({**order.recipe.options, "nemesis": order.recipe.nemeses}, RUN | SERVERS) | _given_to(order)
    options["broken-rules"] = order.given.get("broken-rules", "report")
    options.pop("no-keep-data", None)  # programs keep none
    options |= {"seed": order.recipe.seed, "time-limit": float(order.length_s), "out": scratch}
    options["without"] = (*_NOT_IN_PROGRAMS, *order.recipe.without)
    try:
        outcome = ProgramTrial(None, _OF_PROGRAMS | options, order.accepted, will_move=True).carry_out()
    except Exception as error:  # noqa: BLE001 (the other rounds go on)
        return _failed_round(order, error, scratch)
    ended = Round(order.number, order.recipe, outcome.code, outcome.findings, outcome.took_s, known=outcome.known)
    ended.faults = outcome.faults
    ended.unverified = [name for name in order.recipe.nemeses if name not in names_of(outcome.faults)]
    return ended


def _failed_round(order: RoundOrder, error: Exception, scratch: str) -> Round:
    text, code = describe(error)
    if code == ExitCode.INTERNAL:
        traceback.print_exception(error)
    # The hint at the logs names the scratch folder, which is about to be removed.
    text = text.partition(f"see {scratch}")[0].rstrip("; \n")
    return Round(order.number, order.recipe, code, [failure_finding(text)])


def _folder_in(scratch: str) -> Path | None:
    return next((path for path in Path(scratch).glob("*/*-seed*") if not path.parent.is_symlink()), None)


def summarise_run(order: RoundOrder, finished: Finished) -> Round:
    """Return the verdict of a round's run, its findings and what it reached. The times are left at 0."""
    results = finished.results
    verified = [fault for fault in faults_of(finished.history) if fault.verified]
    proved = names_of(fault.kind for fault in verified)
    counts = results.reach.counts if results.reach else {}
    ended = Round(
        order.number,
        order.recipe,
        finished.code,
        findings_of(results),
        reached={row: times for row, times in counts.items() if times is not None},
        faults=dict(Counter(map(fault_state, verified))),
        unverified=[name for name in order.recipe.nemeses if name not in proved],
        known=[msgspec.structs.replace(entry, anomalies=entry.anomalies[:1]) for entry in results.known],
    )
    if ended.code == ExitCode.VALID and order.recipe.nemeses and not verified:
        ended.code = ExitCode.UNKNOWN
        ended.findings = [Finding(UNKNOWN, "no fault", "no fault of the round was verified")]
    if results.rules:
        ended.findings += reported_findings(results)
        ended.messages, ended.rule_checks = results.rules.messages, results.rules.checked
    return ended


def fault_state(fault: InjectedFault) -> str:
    """Return the kind of a fault, followed by the event that triggered it, if it has one."""
    return f"{fault.kind} when {fault.plan['when']}" if fault.plan.get("when") else fault.kind
