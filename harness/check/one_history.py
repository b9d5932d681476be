"""Checks one history of a run. This is the only place that assembles the checkers of the workload and the features."""

import math
import time
from collections.abc import Callable, Mapping, Sequence

import msgspec

from quorumquake.checkers.client_library import CLIENT_CHECKERS
from quorumquake.checkers.incidents.diagnosis import with_incidents
from quorumquake.checkers.library.blame import is_only_of_cluster
from quorumquake.checkers.older_histories import missing_checks
from quorumquake.checkers.outages.writes import Layout
from quorumquake.checkers.run.coverage import Coverage
from quorumquake.checkers.run.stats import Stats
from quorumquake.checkers.run.write_outages import RegionWrites, write_outage_details, writes_by_region
from quorumquake.checkers.shipped.runs import acceptable_anomalies
from quorumquake.harness.check.verdicts import Report, ignore, merged, require_whole, run_checkers
from quorumquake.harness.config.fault_choice import FaultChoice
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import unknown_name
from quorumquake.harness.core.interfaces import CheckContext, Checker, Workload
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.feature import CheckCase, Features
from quorumquake.harness.feature.services import counts_modes, optional_modes
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.records.borders import Borders
from quorumquake.harness.records.results import Results
from quorumquake.harness.stored.spec import read_description
from quorumquake.harness.tested_system import OTHER_SYSTEMS, system_of
from quorumquake.nemesis.registry import NEMESES, beyond_assumptions
from quorumquake.workloads.parts.modes import Modes
from quorumquake.workloads.parts.registry import make_workload, traits_of


class Check:
    """How the histories of one run are checked.

    Args:
        features: the features of the run, with its spec.
        models: the consistency models that decide whether the run is valid. Empty: those of the spec, or its claim.
        deadline: when searches give up, in seconds of ``time.process_time()``. Each epoch gets as much time.

    Raises:
        UsageError: the spec has unknown names.
    """

    def __init__(self, features: Features, models: Sequence[str] = (), deadline: float = math.inf) -> None:
        self.features = features
        self.spec = features.spec
        self.workload = make_workload(self.spec.workload, self.spec.workload_options, "check")
        self._faults = FaultChoice.of(self.spec)
        self.models = tuple(models or self.spec.model or ())
        self._deadline = deadline
        self._seconds = deadline - time.process_time()

    def load(self, part: EpochFolder) -> History | None:
        """Load the history of one epoch (a part of a long run); None if its file is empty. Raises UsageError."""
        source = part.open()
        return History.load(source, self.workload.encoder()) if source.size else None

    def context(self, *, is_whole: bool = True) -> CheckContext:
        """Return the settings that every checker gets: workload options, consistency models, deadline and so on.

        ``is_whole`` is false for one part of a long run, which gets its own deadline.
        """
        return CheckContext(
            self.spec.workload_options,
            claim_of(self.spec, self.workload),
            self.models,
            self._deadline if is_whole else time.process_time() + self._seconds,
            client=self.spec.client,
            client_anomalies=self.spec.client_anomalies,
            known=acceptable_names(self.spec),
            unverified_faults_excuse=self._faults.named is not None,
        )

    def about(self, *, interrupted: bool = False) -> Results:
        """Return ``Results`` without verdicts: only the cluster, the workload, the claim and the like."""
        spec = self.spec
        context = self.context()
        about = Results(cluster=spec.cluster, workload=spec.workload, claim=context.claim, asked=list(context.asked))
        about.interrupted = interrupted
        about.left_out = list(self._faults.left_out) or msgspec.UNSET
        return about

    def coverage(self, minimums: Mapping[str, int]) -> Coverage:
        """Return the checker that verifies that the run had enough operations, and the requested faults and modes."""
        spec = self.spec
        for name in self._faults.nemesis:
            if name not in NEMESES:
                raise unknown_name("nemesis", name, NEMESES)
        are_ordered = spec.has_ordered_faults
        faults = {name: NEMESES[name].kinds for name in (*(NEMESES if are_ordered else ()), *self._faults.nemesis)}
        if spec.operations is not None:  # the author of the scenario decides how many operations are enough
            return Coverage(main=0, faults=faults, counts_modes=counts_modes(self.features), named=self._faults.named)
        return Coverage(
            **minimums,
            faults=faults,
            modes=required_modes(self.features, self.workload),
            limit_ns=spec.time_limit_ns,
            overlap=system_of(spec).overlapping if spec.needs_overlap else "",
            counts_modes=counts_modes(self.features),
            optional=self._faults.added,
            named=() if are_ordered else self._faults.named,
            only_tried=are_ordered,
        )

    def history(
        self,
        history: History,
        folder: RunFolder | None = None,
        *,
        is_whole: bool = True,
        interrupted: bool = False,
        in_progress: bool = False,
        exits: Sequence[ServerExit] | None = None,
        report: Report = ignore,
    ) -> Results:
        """Run the checkers of the workload and of the run's optional features on a history; return the results.

        ``is_whole`` is false for one part of a long run. ``exits`` lists the server processes that ended, for a caller
        that has no run ``folder``. ``in_progress`` is true if the run has not ended.

        ``report`` receives intermediate results, which count if the check does not finish.

        Raises:
            UsageError: the history is malformed.
        """
        require_whole(history)
        about = self.about(interrupted=interrupted)
        context = self.context(is_whole=is_whole)
        about.exceeds_assumptions = any(beyond_assumptions(f.removeprefix("start-")) for f in history.f_names)

        def run_all(checkers: Sequence[Checker]) -> list[Verdict]:
            about.warnings = [*history.warnings, *missing_checks(history, checkers)]
            return run_checkers(checkers, history, context, about, report_amended)

        def report_amended(results: Results) -> None:
            for feature in self.features.each:
                results = feature.amend(results, case) if feature.amends_early else results
            report(results)

        def run_one(checker: Checker) -> Verdict:
            return run_checkers([checker], history, context, about, ignore)[0]

        case = CheckCase(history, self.workload, context, folder, run_one, is_whole=is_whole, exits=exits)
        case.in_progress = in_progress
        own = [*self.workload.checkers(), *([self.coverage(self.workload.MINIMUMS)] if is_whole else [])]
        results = self.decide(case, own, run_all, about)
        if undecided := set(self.models).difference(*(verdict.models for verdict in results.verdicts)):
            note = f"no checker of the workload {self.spec.workload} decides {listed(sorted(undecided))}"
            results.verdicts.append(Verdict("models", "unknown", note=note))
        for verdict in results.verdicts:
            if verdict.checker == Stats.name and is_whole and not in_progress:
                verdict.details = verdict.details | write_outage_details(self.writes(history, folder))
        return merged(results, results.verdicts, history)

    def writes(self, history: History, folder: RunFolder | None, *, is_whole: bool = True) -> list[RegionWrites] | None:
        """Return when each region of TiKV took writes; None if the history does not show that."""
        if self.spec.system_name in OTHER_SYSTEMS:
            return None
        traits = traits_of(self.workload)
        try:
            layout = Layout(traits.keys_to_write, traits.stored_key, sorted(self.workload.split_keys()))
            return writes_by_region(history, layout, Borders(self.workload).read(folder), is_whole=is_whole)
        except Exception:  # noqa: BLE001 (a user's workload may raise anything, and a measure must not cost the verdict)
            return None

    def decide(
        self,
        case: CheckCase,
        checkers: list[Checker],
        run_all: Callable[[list[Checker]], list[Verdict]],
        about: Results,
    ) -> Results:
        """Run the checkers with ``run_all``, and return a copy of the results ``about`` with their verdicts.

        Each optional feature of the run may change the list of checkers before, and the results afterwards.
        """
        for feature in self.features.each:
            checkers = feature.checkers(checkers, case)
        verdicts = run_all(checkers)
        results = msgspec.structs.replace(about, verdicts=verdicts)
        for feature in self.features.each:
            results = feature.amend(results, case)
        for verdict in results.verdicts:
            if verdict.valid is True and verdict.checker not in CLIENT_CHECKERS:
                verdict.anomalies = []  # the claim allows them, for example write skew
                verdict.counts = {}
        return results

    def diagnose(self, results: Results, history: History, folder: RunFolder | None = None) -> Results:
        """Add incidents, which explain the anomalies, to invalid results. Other results are returned as they are."""
        if results.valid is not False:
            return results
        if self.spec.library is not None and not is_only_of_cluster(results):
            return results  # incidents come from the whole history, so they would describe what the client has done
        kind = traits_of(self.workload).kind
        return with_incidents(results, history, kind.name if kind else "", folder and read_description(folder))


def acceptable_names(spec: RunSpec) -> frozenset[str]:
    """Return the names of the anomalies that ``--known`` or ``--only-new`` may accept."""
    listed_by_user = frozenset(entry.anomaly for entry in spec.accepted)
    return listed_by_user | acceptable_anomalies() if spec.only_new else listed_by_user


def required_modes(features: Features, workload: Workload) -> tuple[str, ...]:
    """Return the names of the commit and read modes, such as follower reads, that a run must use to be valid."""
    asked = (mode for mode in Modes.of(features.spec).unusual() if mode not in optional_modes(features))
    return (*traits_of(workload).own_modes, *asked)


def claim_of(spec: RunSpec, workload: Workload) -> str:
    """Return the consistency model that a run must satisfy."""
    return system_of(spec).claim(spec, workload)
