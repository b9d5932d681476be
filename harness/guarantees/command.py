"""Tests the promises of a payment system, and shows which ones hold."""

import contextlib
import dataclasses
import secrets
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.cluster.api.backups import NoSharedFolder
from quorumquake.harness.campaigns.batch import announce_notes, cluster_words, run_all
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.config.given_options import cluster_in
from quorumquake.harness.config.library_facts import BeyondDriver
from quorumquake.harness.config.option_table import DOCKER
from quorumquake.harness.config.options import ACCESS, RUN, SERVERS, RunSpec
from quorumquake.harness.config.public_options import public_options
from quorumquake.harness.core.errors import ExitCode, UsageError, require_names, unknown_name, worst_code
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import count, either, upper_first
from quorumquake.harness.guarantees.promises import DEEP_GUARANTEES, GUARANTEES, WORKLOAD_FAULTS, Guarantee
from quorumquake.harness.history.fault_table import nemeses_where
from quorumquake.harness.history.run_folder import REPORT, RunFolder, write_whole
from quorumquake.harness.run.clusters import make_cluster, why_unsupported
from quorumquake.harness.run.plan import added_workloads, defaults_of, plan_run, spec_of, used_client
from quorumquake.harness.run.servers import options_of_topology
from quorumquake.harness.run.stored import features_of
from quorumquake.nemesis.fault import Wording
from quorumquake.nemesis.registry import ALL, wording_of
from quorumquake.reports.campaigns.many_runs import effort_facts, known_in, missed_by_all
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.guarantees.result import NOT_APPLICABLE, NOT_TESTED, GuaranteeRow
from quorumquake.reports.guarantees.views import LiveTable, headline, render_guarantees
from quorumquake.reports.terminal.console import as_json, say, show
from quorumquake.reports.words.known import known_labels
from quorumquake.reports.words.run_facts import merged_facts, run_facts
from quorumquake.reports.words.verdicts import tested_cluster
from quorumquake.workloads.parts.registry import APPLICATION, make_workload, mistakes, workload_class

OWN: Final = frozenset({"only", "max-recovery", "format"})  # options that runs do not have


def guarantees(typed: Mapping[str, Any]) -> ExitCode:
    """Test the promises, print a table of them, and write it as a page.

    Returns:
        The exit code of the worst run; at best ``UNKNOWN`` if a promise was not tested, or none is applicable.

    Raises:
        UsageError: there is no promise of that name, or an option is wrong.
        EnvironmentFailure: the page cannot be written.
    """
    chosen = _choose(typed)
    if (bug := typed.get("bug", "")).startswith(APPLICATION) and bug not in mistakes():
        raise unknown_name("application mistake", bug, mistakes())
    named = _named(chosen, typed)
    if "nemesis" in typed and not typed.get("hosts") and not cluster_in(typed).in_kubernetes:
        raise UsageError("--nemesis needs --hosts here: on other clusters, each promise has its own faults")
    seed = typed.get("seed", secrets.randbits(32))
    common = {name: value for name, value in typed.items() if name not in OWN} | {"seed": seed}
    rows = {
        guarantee.name: GuaranteeRow(guarantee.name, guarantee.promise, guarantee.attempt, guarantee.broken)
        for guarantee in chosen.values()
    }
    specs: dict[str, list[RunSpec]] = {}
    for guarantee in chosen.values():
        specs[guarantee.name] = list(_specs(guarantee, common, typed.get("max-recovery")))
        rows[guarantee.name].tested = cluster_words(specs[guarantee.name])
        if reason := _why_unsupported(specs[guarantee.name]) or _why_too_risky(guarantee, typed):
            specs[guarantee.name] = []
            rows[guarantee.name].verdict = NOT_TESTED if guarantee.name in named else NOT_APPLICABLE
            rows[guarantee.name].reason = reason
        _check_plans(specs[guarantee.name], common)
    folder = RunFolder.create(Path(typed.get("out", RUN["out"].default)), "guarantees", f"seed{seed}").path
    specs = {name: [dataclasses.replace(spec, out=str(folder)) for spec in own] for name, own in specs.items()}
    _announce(len(chosen), [found[0] for found in specs.values() if found], seed)
    outcomes: dict[str, list[RunOutcome]] = {name: [] for name in rows}
    with LiveTable(rows.values()) as table, processes(simulated=cluster_in(common).simulated) as executor:
        for row in rows.values():
            if not specs[row.name]:
                table.update(row)

        def note(run: str, outcome: RunOutcome) -> None:
            name = run.partition(" ")[0]
            outcomes[name].append(outcome)
            _update(rows[name], chosen[name], outcomes[name], len(specs[name]), folder)
            table.update(rows[name])

        try:
            run_all({f"{name} {at}": spec for name in specs for at, spec in enumerate(specs[name])}, executor, note)
        finally:
            done = [outcome for of_promise in outcomes.values() for outcome in of_promise]
            _write_results(folder, list(rows.values()), done, common)
    return _present(folder, list(rows.values()), done, typed)


def _write_results(folder: Path, rows: list[GuaranteeRow], done: list[RunOutcome], common: Mapping[str, Any]) -> None:
    """Write the page and the JSON. ``common`` has the options that all runs share."""
    runs = [RunFolder(Path(outcome.folder)) for outcome in done if outcome.folder]
    facts = merged_facts(run_facts(run) for run in runs) | run_facts(RunFolder(folder))
    options = public_options({name: common[name] for name in common if name not in ("seed", "out", *facts)})
    write_whole(folder / REPORT, render_guarantees(rows, common["seed"], options, facts).encode())
    write_whole(folder / "guarantees.json", msgspec.json.encode(rows))


def _present(folder: Path, rows: list[GuaranteeRow], done: list[RunOutcome], typed: Mapping[str, Any]) -> ExitCode:
    """Print the result, and return the exit code."""
    for entry in known_in(done):
        say(f"warning: {warning}" if (warning := entry.warning()) else f"known: {entry.name}: {entry.words(len(done))}")
    if typed.get("format") == "json":
        show(as_json(rows))
    else:
        show(_summary(rows, done, folder / REPORT, is_simulated=cluster_in(typed).simulated))
    untested = [ExitCode.UNKNOWN for row in rows if row.verdict == NOT_TESTED or not done]
    return worst_code([*(outcome.code for outcome in done), *untested])


def _named(chosen: Mapping[str, Guarantee], typed: Mapping[str, Any]) -> set[str]:
    """Return the promises that the user asked for: by name, by their limit, or by a mistake in their workload.

    Raises:
        UsageError: none of the chosen promises would use such an option.
    """
    named = set(typed.get("only", ()))
    bug = typed.get("bug", "")
    workloads = {name for guarantee in chosen.values() for name, _ in guarantee.workloads}
    users = {"max-recovery": {"recovery"}} if "max-recovery" in typed else {}
    users |= {"bug": {name for name in workloads if bug in mistakes(name)}} if bug.startswith(APPLICATION) else {}
    for option, own in users.items():
        found = {guarantee.name for guarantee in chosen.values() if any(name in own for name, _ in guarantee.workloads)}
        if not found:
            raise UsageError(f"--{option} has no effect on the chosen promises: omit it, or name more in --only")
        named |= found
    return named


def _check_plans(specs: Sequence[RunSpec], common: Mapping[str, Any]) -> None:
    """Plan runs with an upgrade or access options now, to refuse a short time limit or a wrong certificate early."""
    if common.keys() & {"upgrade-to", *ACCESS}:
        for spec in specs:
            plan_run(spec)


def _announce(promises: int, specs: Sequence[RunSpec], seed: int) -> None:
    """Say what will be tested, and with which configuration."""
    where = tested_cluster(specs[0].cluster) + used_client(specs[0]) if specs else ""
    say(f"testing {count(promises, 'promise')}{where}, seed {seed}")
    announce_notes([make_cluster(spec) for spec in specs if spec.docker], specs)


def _summary(rows: Sequence[GuaranteeRow], runs: Sequence[RunOutcome], page: Path, *, is_simulated: bool) -> str:
    """Return the final text of ``guarantees``: the overall result and the path of the report.

    It also names server events, such as flushes, that no run caused. It suggests ``--only`` if a promise was not
    tested, and ``--cluster docker`` if the cluster was simulated.
    """
    versions = effort_facts(runs).get("versions", "")
    tested = f"tested: {', '.join(filter(None, (rows[0].tested, versions)))}"
    lines = ["", headline(rows), tested, *filter(None, [missed_by_all(runs)])]
    others = [row.name for row in rows if row.verdict not in (NOT_TESTED, NOT_APPLICABLE)]
    if others and any(row.verdict == NOT_TESTED for row in rows):
        lines.append(f"to test the others alone: --only {','.join(others)}")
    if is_simulated:
        lines.append(f"the cluster was simulated; to test a real TiKV: {DOCKER} --version TAG")
    return "\n".join([*lines, f"report: {page}"])


def _choose(typed: Mapping[str, Any]) -> dict[str, Guarantee]:
    names = typed.get("only", ())
    workloads = added_workloads(typed)
    added = [
        guarantee for guarantee in DEEP_GUARANTEES if names or any(name in workloads for name, _ in guarantee.workloads)
    ]
    known = {guarantee.name: guarantee for guarantee in (*GUARANTEES, *added)}
    require_names("promise", names, known)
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
    try:
        for spec in specs:  # ``_specs`` has accepted the user's options, so only the promise's options can be refused
            features_of(spec).refuse(make_workload(spec.workload, spec.workload_options, "check"))
    except UsageError as error:
        return f"{error}."
    try:
        reasons = [why_unsupported(workload_class(spec.workload), make_cluster(spec)) for spec in specs]
    except NoSharedFolder as error:
        return f"{error}."
    return next((f"{upper_first(reason)}." for reason in reasons if reason), "")


def _why_too_risky(guarantee: Guarantee, typed: Mapping[str, Any]) -> str:
    """Return why the test of a promise is too risky for the user's own cluster; empty if the test may run."""
    if not guarantee.risk or cluster_in(typed).owned or guarantee.name in typed.get("only", ()):
        return ""
    return f"{guarantee.risk} To test it on your cluster, give --only {guarantee.name}."


def _update(row: GuaranteeRow, guarantee: Guarantee, outcomes: Sequence[RunOutcome], runs: int, folder: Path) -> None:
    """Update a promise's row of the table, with its verdict and faults, from the outcomes of its runs so far.

    ``runs`` is the number of planned runs: the promise holds only when all have ended. The row has the paths of the
    runs relative to ``folder``.
    """
    row.runs = [str(Path(outcome.folder).relative_to(folder)) for outcome in outcomes if outcome.folder]
    row.faults = dict(sum((Counter(outcome.faults) for outcome in outcomes), Counter()))
    own = Counter({kind: sum(outcome.info_errors.get(kind, 0) for outcome in outcomes) for kind in WORKLOAD_FAULTS})
    verified = Counter(row.faults) + own
    row.fault_words = _in_words(verified)
    row.assumed = list(dict.fromkeys(phrase for outcome in outcomes for phrase in outcome.assumed))
    row.versions = effort_facts(outcomes).get("versions", "")
    row.known = known_labels([known for outcome in outcomes for known in outcome.known])
    worst = worst_code([outcome.code for outcome in outcomes])
    row.reason = next(outcome for outcome in outcomes if outcome.code == worst).summary
    if worst != ExitCode.VALID or len(outcomes) == runs:
        row.verdict = {ExitCode.VALID: "holds", ExitCode.ANOMALY: "broken"}.get(worst, "unknown")
    if row.verdict == "holds" and guarantee.faults and not any(verified[kind] for kind in guarantee.faults):
        missing = either([_wording(kind)[0] for kind in guarantee.faults])
        row.verdict = NOT_TESTED
        row.reason = (
            f"No {missing} was verified, and the promise needs one: "
            "use --cluster docker or --hosts, or choose the other promises with --only."
        )


def _wording(kind: str) -> Wording:
    return WORKLOAD_FAULTS.get(kind) or wording_of(kind)


def _in_words(faults: Mapping[str, int]) -> str:
    """Say how many faults there were, the most frequent first: ``3 crashes, 1 network failure``."""
    numbers: Counter[Wording] = Counter()
    for kind, number in faults.items():
        numbers[_wording(kind)] += number
    return ", ".join(count(number, *wording) for wording, number in numbers.most_common())
