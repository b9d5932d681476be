"""Begins or continues a search on real servers, and prints what it has found."""

import secrets
from collections.abc import Mapping, Sequence
from contextlib import nullcontext
from functools import partial
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.harness.campaigns.announcements import cluster_words
from quorumquake.harness.campaigns.job_plan import Demand
from quorumquake.harness.campaigns.jobs import plan_machines, show_plans, side_by_side
from quorumquake.harness.campaigns.loop import Limits, carry_out
from quorumquake.harness.campaigns.tally import continued, with_release, write_tally
from quorumquake.harness.campaigns.workers import Worker, workers
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.config.command_options import FIXED_IN_ROUNDS
from quorumquake.harness.config.option_table import SIM
from quorumquake.harness.config.options import RUN, RUNNING_CODE, RunSpec
from quorumquake.harness.core.errors import ExitCode, QuorumquakeError, UsageError, describe, worst_code
from quorumquake.harness.core.text import count
from quorumquake.harness.explore.rounds.aiming import describe_aims
from quorumquake.harness.explore.rounds.catalogue import sort_of
from quorumquake.harness.explore.rounds.corpus import Corpus
from quorumquake.harness.explore.rounds.deep_run import round_spec
from quorumquake.harness.explore.rounds.draw import draw_sample
from quorumquake.harness.explore.rounds.left_out import leave_out_triggers
from quorumquake.harness.explore.rounds.length import next_length_s
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.pull_request import (
    add_diff,
    describe_diff,
    require_single_requests,
    written_lcov,
)
from quorumquake.harness.explore.rounds.release import oldest
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.summary import code_of_search, summarise_search
from quorumquake.harness.explore.rounds.survey import EngineSurvey, preview_engine, survey_engine
from quorumquake.harness.explore.rounds.tally import RoundsTally
from quorumquake.harness.explore.rounds.time_limit import TimeLimit
from quorumquake.harness.explore.search import Search
from quorumquake.harness.records.diffs import Diff
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.servers import with_topology_read
from quorumquake.harness.stored.own_code import WORKLOAD, code_in
from quorumquake.nemesis.registry import NEMESES, NemesisOption
from quorumquake.reports.explore.page import with_page
from quorumquake.reports.explore.rounds import RoundsSummary
from quorumquake.reports.explore.rounds_views import rounds_document
from quorumquake.reports.terminal.console import say, say_notes
from quorumquake.reports.words.verdicts import planned_faults

USUAL_LIMITS: Final = Limits(time_s=3600)
_ADDED_STORES: Final = 3  # a round may draw more stores than the options of the search have


def explore_in_docker(workload: str | None, typed: Mapping[str, Any], junit_file: Path | None) -> ExitCode:
    """Search for anomalies on new clusters in Docker, print the findings, and return the exit code.

    Args:
        workload: the workload of all rounds; None lets each round draw one.
        typed: the options from the command line, by name, without ``cluster``.
        junit_file: where to write the findings as JUnit XML, if anywhere.

    Raises:
        UsageError: a name or a value is wrong.
        EnvironmentFailure: no machine can carry out rounds.
    """
    if idle := [name for name in typed if name in RUN and RUN[name].needs == SIM]:
        raise UsageError(f"--{idle[0]} needs {SIM}")
    typed = with_topology_read({name: value for name, value in typed.items() if (name, value) != ("tidb", 0)})
    with Search(typed, junit_file) as search:
        options, limits = search.options, search.limits(USUAL_LIMITS)
        time_limit = TimeLimit(limits.time_s)
        tally = _tally_of(search.folder, workload, typed)
        require_single_requests(tally)
        add_diff(tally, options.diff, search.folder)
        with without_engine(lambda _: None) if options.dry_run else nullcontext():  # the survey names the assumptions
            sample = _checked_sample(tally)
            spec = round_spec(sample)
            demand = demand_of_round(spec, in_lockstep=bool(tally.lockstep))
        corpus = Corpus(Path(options.corpus), search.folder) if options.corpus and not options.dry_run else None
        machines = search.enter_context(workers(options.scheduler, simulated=False))
        usable, common = survey(machines, sample, tally.diff, dry_run=options.dry_run)
        plans = plan_machines(usable, demand, options.jobs, limits.trials, dry_run=options.dry_run)
        if options.dry_run:
            if tally.diff:
                say(describe_aims(tally.diff))
            return show_plans(plans, options.format)
        jobs = side_by_side(plans, overlap=not limits.until_found)
        folder = _begin(search, tally, common, len(usable), corpus)

        def carry_out_rounds() -> bool:
            length_s, accepted, version = options.round_time_s, sample.accepted, common.version
            source = Rounds(
                folder, tally, length_s, accepted, corpus, version=version, limit=time_limit, jobs=len(jobs)
            )
            return carry_out(source, jobs, limits)

        is_stopped = search.carry_out(carry_out_rounds)
        code = worst_code([*search.stops, code_of_search(tally)])
        summary = summarise_search(folder, tally, code, interrupted=is_stopped, version=common.version)
        tested = _tested_words(spec, common.version)
        return _present(
            replace(summary, tested=tested, cut_off=time_limit.cut_off, overrun=time_limit.overrun()), search
        )


def _tally_of(folder: Path | None, workload: str | None, typed: Mapping[str, Any]) -> RoundsTally:
    """Return the tally of the search to resume in ``folder``, or a new tally if there is no folder."""
    if folder is None:
        given = {name: value for name, value in typed.items() if name in FIXED_IN_ROUNDS}
        return RoundsTally(typed.get("seed", secrets.randbits(32)), workload, with_release(given))
    tally = continued(folder, RoundsTally, FIXED_IN_ROUNDS, typed, workload)
    for round_ in tally.rounds:
        sort_of(round_.recipe)  # refuses the search of a newer version now, and not after its last round
        drawn = {**round_.recipe.options, WORKLOAD: round_.recipe.workload}  # later rounds are variants of these
        if code_in(drawn).items() - tally.code_named().items() or RUNNING_CODE.keys() & drawn.keys():
            raise UsageError(f"the search in {folder} is damaged: round {round_.number} names code of its own")
    return tally


def _begin(search: Search, tally: RoundsTally, common: EngineSurvey, engines: int, corpus: Corpus | None) -> Path:
    """Save the tally with the offers of the engines, announce the search, and return its folder."""
    tally.nemeses, tally.changed_code, tally.themes = common.nemeses, common.changed_code, dict(common.themes)
    on_known_bugs = leave_out_triggers(tally, common.version)
    folder = search.create_folder(tally.seed)
    write_tally(folder, tally)
    say(f"exploring on {count(engines, 'Docker engine')}, seed {tally.seed}, recording to {folder}")
    say(f"drawing from {planned_faults(tally.nemeses, details=search.options.details)}")
    for sentence in (*describe_diff(tally), *on_known_bugs):
        say(sentence)
    if corpus:
        say(f"the corpus {search.options.corpus} has {count(len(corpus.rounds), 'round')} of earlier searches")
    return folder


def _tested_words(sample: RunSpec, version: str) -> str:
    """Name the cluster of the rounds and its images, with TiKV's reported version if the tag differs."""
    words = cluster_words([sample])
    return words if version.removeprefix("v") in words else f"{words}, TiKV {version}"


def _present(summary: RoundsSummary, search: Search) -> ExitCode:
    """Write the page of a search, print its result, and return the exit code."""
    summary = replace(summary, lcov=written_lcov(summary))
    document = with_page(rounds_document(summary), summary.folder)
    return search.publish(document, replace(summary, report=document.report))


def _checked_sample(tally: RoundsTally) -> RoundOrder:
    """Return a round of the search without faults. Raise a UsageError for a mistake that every round would report."""
    given = tally.given_to_all
    if given.get("workload-opt") and tally.workload is None:
        raise UsageError("--workload-opt needs a WORKLOAD, because each round would draw another one")
    named = NemesisOption.of(given.get("nemesis", ())).named
    if beyond := [name for name in named if NEMESES[name].beyond_assumptions]:
        raise UsageError(f"TiKV need not survive {beyond[0]}: omit it, or try it with `quorumquake run`")
    accepted = read_known(Path(given["known"])) if given.get("known") else ()
    sample = RoundOrder(0, draw_sample(tally), next_length_s(()), given, accepted, lockstep=tally.lockstep)
    round_spec(sample)
    return sample


def survey(
    candidates: Sequence[Worker], sample: RoundOrder, diff: Diff | None, *, dry_run: bool = False
) -> tuple[list[Worker], EngineSurvey]:
    """Return a machine for each Docker engine that can plan the sample round, and what all of them offer.

    Only one machine may divide an engine among its jobs.

    Raises:
        QuorumquakeError: no machine can plan the round; this is the error of the first one.
    """
    by_engine: dict[str, Worker] = {}
    surveys: list[EngineSurvey] = []
    errors: list[Exception] = []
    task = partial(preview_engine, sample) if dry_run else partial(survey_engine, sample, diff)
    for machine, future in [(machine, machine.submit(task)) for machine in candidates]:
        try:
            found = machine.result(future)
        except (QuorumquakeError, ImportError, OSError) as error:
            errors.append(error)
            if machine.address:
                say(f"the worker {machine.address} gets no rounds: {describe(error)[0]}")
            continue
        first = by_engine.setdefault(found.engine or machine.address, machine)
        if first is machine:
            surveys.append(found)
        else:
            say(f"the worker {machine.address} gets no rounds: its Docker engine has the same id as {first.address}'s")
    if not surveys:
        raise errors[0]
    say_notes(dict.fromkeys(note for offer in surveys for note in offer.notes))
    nemeses = _in_all([offer.nemeses for offer in surveys])
    themes = {sort: _in_all([offer.themes.get(sort, ()) for offer in surveys]) for sort in surveys[0].themes}
    version = oldest(offer.version for offer in surveys)
    return list(by_engine.values()), EngineSurvey(
        "", nemeses, themes=themes, version=version, changed_code=surveys[0].changed_code
    )


def _in_all(offers: Sequence[Sequence[str]]) -> tuple[str, ...]:
    return tuple(name for name in offers[0] if all(name in offer for offer in offers))


def demand_of_round(sample: RunSpec, *, in_lockstep: bool = False) -> Demand:
    """Return the demand of a search, given the run of a usual round. A round in lockstep has two clusters."""
    return Demand.largest([Demand.of(sample, added_stores=_ADDED_STORES), Demand.of(sample, 1 + in_lockstep)])
