"""Tests the promises of a payment system, and shows which ones hold."""

import contextlib
import dataclasses
import secrets
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.cluster.api.backups import NoSharedFolder
from quorumquake.harness.campaigns.announcements import announce_notes, cluster_words
from quorumquake.harness.campaigns.parts import Part
from quorumquake.harness.campaigns.suite import Outputs, Suite, run_suite
from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.config.given_options import cluster_in
from quorumquake.harness.config.library_facts import BeyondDriver
from quorumquake.harness.config.options import ACCESS, RUN, SERVERS, RunSpec
from quorumquake.harness.config.public_options import public_options
from quorumquake.harness.core.errors import ExitCode, UsageError, require_names, unknown_name
from quorumquake.harness.core.interfaces import Workload
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import count, upper_first
from quorumquake.harness.guarantees.promises import DEEP_GUARANTEES, GUARANTEES, Guarantee
from quorumquake.harness.guarantees.verdict import judge_promise
from quorumquake.harness.history.fault_table import nemeses_where
from quorumquake.harness.history.run_folder import REPORT, RunFolder, write_whole
from quorumquake.harness.run.clusters import make_cluster, why_unsupported
from quorumquake.harness.run.plan import added_workloads, defaults_of, plan_run, spec_of, used_client, with_tidb_of
from quorumquake.harness.run.servers import options_of_topology
from quorumquake.harness.run.stored import features_of
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.campaigns.conclusion import Conclusion
from quorumquake.reports.campaigns.many_runs import known_in
from quorumquake.reports.campaigns.suite import SuiteResult
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.document.publish import try_writing
from quorumquake.reports.guarantees.result import NOT_APPLICABLE, NOT_TESTED, GuaranteeRow
from quorumquake.reports.guarantees.views import PROMISES, PromiseTable, guarantees_document
from quorumquake.reports.terminal.console import say
from quorumquake.reports.words.run_facts import merged_facts, run_facts
from quorumquake.reports.words.verdicts import tested_cluster
from quorumquake.workloads.parts.registry import APPLICATION, make_workload, mistakes, workload_class

OWN: Final = frozenset({"only", "max-recovery", "format", "details", "jobs"})  # options that runs do not have


class Promises(Part):
    """The runs that test each chosen promise. ``typed`` has the options of ``quorumquake guarantees``.

    Attributes:
        common: the options that all runs share.
        tested: the cluster, in words.
        folder: the folder with the runs, after ``open``.

    Raises:
        UsageError: there is no promise of that name, or an option is wrong.
    """

    def __init__(self, typed: Mapping[str, Any]) -> None:
        self._chosen = _choose(typed)
        if (bug := typed.get("bug", "")).startswith(APPLICATION) and bug not in mistakes():
            raise unknown_name("application mistake", bug, mistakes())
        named = _named(self._chosen, typed)
        if "nemesis" in typed and not typed.get("hosts") and not cluster_in(typed).in_kubernetes:
            raise UsageError("--nemesis needs --hosts here: on other clusters, each guarantee has its own faults")
        self.common = {"seed": secrets.randbits(32)} | {name: typed[name] for name in typed if name not in OWN}
        self.folder = Path()
        self._rows: list[GuaranteeRow] = []
        self._specs: dict[str, dict[str, RunSpec]] = {}  # by promise, and then by the name of the run
        for name, guarantee in self._chosen.items():
            specs = list(_specs(guarantee, self.common, typed.get("max-recovery")))
            row = GuaranteeRow(
                name, guarantee.promise, guarantee.attempt, guarantee.broken, tested=cluster_words(specs)
            )
            self._rows.append(row)
            if reason := _why_unsupported(specs) or _why_too_risky(guarantee, typed):
                row.verdict, row.reason = NOT_TESTED if name in named else NOT_APPLICABLE, reason
                continue
            _check_plans(specs, self.common)
            self._specs[name] = {
                f"{name}, run {number}" if specs[1:] else name: spec for number, spec in enumerate(specs, start=1)
            }
        self.tested = self._rows[0].tested
        self.trials = {name: RunTrial(spec) for name, spec in self._runs()}

    def _runs(self) -> Iterator[tuple[str, RunSpec]]:
        return (run for specs in self._specs.values() for run in specs.items())

    def why_not(self, name: str) -> str:
        """Return why a promise has no run on this cluster; empty if it has one."""
        return "" if name in self._specs else next(row.reason for row in self._rows if row.name == name)

    def announce(self) -> None:
        """Say what will be tested, with which configuration, and why a promise has no run."""
        specs = [spec for _, spec in self._runs()]
        where = tested_cluster(specs[0].cluster) + used_client(specs[0]) if specs else ""
        say(f"testing {count(len(self._rows), 'guarantee')}{where}, seed {self.common['seed']}")
        announce_notes([make_cluster(spec) for spec in specs if spec.docker], specs)
        for row in self._rows:
            if row.name not in self._specs:
                say(f"{row.name} is {row.verdict}: {row.reason}")

    def open(self) -> None:
        """Create the folder, and let the runs record there."""
        out = Path(self.common.get("out", RUN["out"].default))
        self.folder = RunFolder.create(out, "guarantees", f"seed{self.common['seed']}").path
        self.trials = {name: RunTrial(dataclasses.replace(spec, out=str(self.folder))) for name, spec in self._runs()}

    def conclude(self, outcomes: Mapping[str, RunOutcome]) -> Mapping[str, Conclusion]:
        """Judge each promise by its runs."""
        for row in self._rows:
            if runs := [outcomes[name] for name in self._specs.get(row.name, ())]:
                judge_promise(row, self._chosen[row.name], runs, self.folder)
        return {PROMISES: PromiseTable.of(self._rows)}


@dataclasses.dataclass(kw_only=True)
class _Guarantees(Suite):
    """The suite of the command. Its JSON has only the promises, and its folder gets that JSON and a page."""

    promises: Promises

    def publish(self, result: SuiteResult, outputs: Outputs) -> ExitCode:
        folder, common = self.promises.folder, self.promises.common
        table = result.conclusions[PROMISES]
        assert isinstance(table, PromiseTable)
        if outputs.screen.format == "json":  # the rows do not say that an entry of --known needs attention
            for warning in filter(None, (entry.warning() for entry in known_in(result.runs.values()))):
                say(f"warning: {warning}")
        runs = [RunFolder(Path(run.folder)) for run in result.runs.values() if run.folder]
        facts = merged_facts(map(run_facts, runs)) | run_facts(RunFolder(folder))
        options = public_options({name: common[name] for name in common if name not in ("out", *facts)})
        document = guarantees_document(result, table, options, facts, is_simulated=cluster_in(common).simulated)
        code = outputs.publish(dataclasses.replace(document, report=str(folder / REPORT)), table.rows, folder / REPORT)
        return try_writing(lambda: write_whole(folder / "guarantees.json", msgspec.json.encode(table.rows)), code)


def guarantees(
    typed: Mapping[str, Any], junit: Path | None = None, *, markdown: Path | None = None, dry_run: bool = False
) -> ExitCode:
    """Test the promises, print a table of them, and write it as a page.

    Returns:
        The exit code of the worst run; at best ``UNKNOWN`` if a promise was not tested, or none is applicable.

    Raises:
        UsageError: there is no promise of that name, or an option is wrong.
    """

    def plan() -> Suite:
        promises = Promises(typed)
        return _Guarantees(tested=promises.tested, parts=[promises], promises=promises)

    return run_suite(plan, typed, junit, markdown, dry_run=dry_run)


def _named(chosen: Mapping[str, Guarantee], typed: Mapping[str, Any]) -> set[str]:
    """Return the promises that the user asked for: by name, by their limit, or by a mistake in their workload.

    Raises:
        UsageError: none of the chosen promises would use such an option.
    """
    named: set[str] = set(typed.get("only", ()))
    bug = typed.get("bug", "")
    workloads = {name for guarantee in chosen.values() for name, _ in guarantee.workloads}
    users = {"max-recovery": {"recovery"}} if "max-recovery" in typed else {}
    users |= {"bug": {name for name in workloads if bug in mistakes(name)}} if bug.startswith(APPLICATION) else {}
    for option, own in users.items():
        found = {guarantee.name for guarantee in chosen.values() if any(name in own for name, _ in guarantee.workloads)}
        if not found:
            raise UsageError(f"--{option} has no effect on the chosen guarantees: omit it, or name more in --only")
        named |= found
    return named


def _check_plans(specs: Sequence[RunSpec], common: Mapping[str, Any]) -> None:
    """Plan runs with an upgrade or access options now, to refuse a short time limit or a wrong certificate early."""
    if common.keys() & {"upgrade-to", *ACCESS}:
        for spec in specs:
            plan_run(spec)


def _choose(typed: Mapping[str, Any]) -> dict[str, Guarantee]:
    names = typed.get("only", ())
    workloads = added_workloads(typed)
    added = [
        guarantee for guarantee in DEEP_GUARANTEES if names or any(name in workloads for name, _ in guarantee.workloads)
    ]
    known = {guarantee.name: guarantee for guarantee in (*GUARANTEES, *added)}
    require_names("guarantee", names, known)
    return {name: known[name] for name in names} or known


def _enough_stores(guarantee: Guarantee, workload: str, common: Mapping[str, Any]) -> dict[str, int]:
    """Return the option ``kv`` if a promise needs more stores than a run with the ``common`` options has."""
    chosen = {"kv": SERVERS["kv"].default, **defaults_of(workload, common), **common, **options_of_topology(common, {})}
    return {"kv": guarantee.stores} if guarantee.stores > chosen["kv"] else {}


def _specs(guarantee: Guarantee, common: Mapping[str, Any], max_recovery_s: float | None) -> Iterator[RunSpec]:
    """Yield a run spec for each workload of a promise, without the faults that the cluster does not support."""
    cluster = cluster_in(common)
    bug = str(common.get("bug", ""))
    faults = {"nemesis": (ALL,)} if cluster.owned else {}
    common = {"time-limit": RUN["time-limit"].read(RUN["time-limit"].default), **common}  # or ``all`` would lengthen it
    possible = guarantee.nemesis or (None if cluster.simulated else nemeses_where(lambda row: row.in_guarantees))
    for number, (workload, options) in enumerate(guarantee.workloads):
        servers = _enough_stores(guarantee, workload, common) if cluster.new_servers else {}
        elsewhere = bug.startswith(APPLICATION) and bug not in mistakes(workload)
        given = {name: value for name, value in common.items() if name != "bug" or not elsewhere}
        own = {"max_recovery": round(max_recovery_s)} if workload == "recovery" and max_recovery_s else options
        seed = Streams(common["seed"])(guarantee.name, number).below(2**32)  # other faults for each run
        spec = spec_of(workload, {**given, **servers, **faults, "seed": seed, "workload-opt": own}, {})
        with contextlib.suppress(BeyondDriver):  # the promise is then not applicable
            features_of(spec).refuse(make_workload(workload, spec.workload_options, "check"))
        names = tuple(
            name
            for name in spec.nemesis
            if possible is None or name in possible or (spec.is_guest and not guarantee.nemesis)
        )
        extends = not cluster.simulated and not spec.is_guest
        named = None if cluster.simulated else names  # the promise names its faults
        yield dataclasses.replace(spec, nemesis=names, named=named, unnamed=(), extends=extends, **guarantee.options)


def _why_unsupported(specs: Sequence[RunSpec]) -> str:
    """Return a sentence on why the workloads of a promise cannot run on this cluster; empty if they can."""
    reasons = []
    for spec in specs:  # ``_specs`` has accepted the user's options, so only the promise's options can be refused
        workload = make_workload(spec.workload, spec.workload_options, "check")
        if refusal := _refusal(spec, workload):
            return refusal
        try:
            cluster = make_cluster(spec)
        except NoSharedFolder as error:
            return f"{error}."
        if refusal := _refusal(with_tidb_of(cluster, spec), workload):
            return refusal
        reasons.append(why_unsupported(workload_class(spec.workload), cluster))
    return next((f"{upper_first(reason)}." for reason in reasons if reason), "")


def _refusal(spec: RunSpec, workload: Workload) -> str:
    try:
        features_of(spec).refuse(workload)
    except UsageError as error:
        return f"{error}."
    return ""


def _why_too_risky(guarantee: Guarantee, typed: Mapping[str, Any]) -> str:
    """Return why the test of a promise is too risky for the user's own cluster; empty if the test may run."""
    if not guarantee.risk or cluster_in(typed).owned or guarantee.name in typed.get("only", ()):
        return ""
    return f"{guarantee.risk} To test it on your cluster, give --only {guarantee.name}."
