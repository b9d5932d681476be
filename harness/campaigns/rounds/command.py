"""Begins or continues a search on real servers, and prints what it has found."""

from __future__ import annotations

import contextlib
import secrets
from collections import Counter
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from quorumquake.harness.campaigns.processes import is_stopping
from quorumquake.harness.campaigns.rounds.draw import draw_recipe, next_length_s, states_of
from quorumquake.harness.campaigns.rounds.findings import findings_of
from quorumquake.harness.campaigns.rounds.machines import Machine, machines
from quorumquake.harness.campaigns.rounds.one_round import EngineSurvey, RoundOrder, round_spec, survey_engine
from quorumquake.harness.campaigns.rounds.search import RoundSearch
from quorumquake.harness.campaigns.rounds.tally import TALLY, Round, SearchTally, read_tally, reserved, write_tally
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.config.command_options import EXPLORE, FIXED_IN_ROUNDS, ExploreOptions
from quorumquake.harness.config.given_options import fields_of, read_options
from quorumquake.harness.config.option_table import SIM
from quorumquake.harness.config.options import RUN, RUNNING_CODE
from quorumquake.harness.core.errors import (
    EnvironmentFailure,
    ExitCode,
    QuorumquakeError,
    UsageError,
    describe,
    require_names,
    worst_code,
)
from quorumquake.harness.core.text import count
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.nemesis.registry import ALL, NEMESES
from quorumquake.reports.console import as_json, say, show
from quorumquake.reports.known import entries_of
from quorumquake.reports.many_runs import verdict_of
from quorumquake.reports.rounds import RoundsSummary, rounds_text

_MAY_CHANGE: Final = ("known", "subnet", "debug-info")  # with --resume; the rounds stay comparable
_UNKNOWN_ONE_IN: Final = 5  # rounds may be unknown in a valid search


def explore_in_docker(workload: str | None, typed: Mapping[str, Any]) -> ExitCode:
    """Search for anomalies on new clusters in Docker, print the findings, and return the exit code.

    Args:
        workload: the workload of all rounds; None lets each round draw one.
        typed: the options from the command line, by name, without ``cluster``.

    Raises:
        UsageError: a name or a value is wrong.
        EnvironmentFailure: no machine can carry out rounds.
    """
    options = ExploreOptions(**fields_of(EXPLORE, typed))
    if idle := [name for name in typed if name in RUN and RUN[name].needs == SIM]:
        raise UsageError(f"--{idle[0]} needs {SIM}")
    folder = Path(options.resume) if options.resume else None
    with contextlib.ExitStack() as stack:
        if folder:
            stack.enter_context(reserved(folder))
            tally = _continued(folder, workload, typed)
        else:
            given = {name: value for name, value in typed.items() if name in FIXED_IN_ROUNDS}
            tally = SearchTally(typed.get("seed", secrets.randbits(32)), workload, given)
        sample = _checked_sample(tally)
        usable, nemeses = survey(stack.enter_context(machines(options.scheduler)), sample)
        if folder is None:
            folder = RunFolder.create(Path(typed.get("out", RUN["out"].default)), "explore", f"seed{tally.seed}").path
            stack.enter_context(reserved(folder))
        write_tally(folder, tally)
        say(f"exploring on {count(len(usable), 'Docker engine')}, seed {tally.seed}, recording to {folder}")
        say(f"faults to draw from: {', '.join(nemeses) or 'none'}")
        codes = []
        try:
            RoundSearch(folder, tally, options, nemeses, sample.accepted).carry_out(usable)
        except (EnvironmentFailure, OSError) as error:
            say(describe(error)[0])
            codes.append(ExitCode.ENVIRONMENT)
        if is_stopping():
            codes.append(ExitCode.INTERRUPTED)
        code = worst_code([*codes, code_of_rounds(tally.rounds)])
        summary = summarise_search(folder, tally, nemeses, code)
        show(as_json(summary) if options.format == "json" else rounds_text(summary))
    return code


def _continued(folder: Path, workload: str | None, typed: Mapping[str, Any]) -> SearchTally:
    """Read the tally of a search for ``--resume``. Raise a UsageError if the command line contradicts the tally."""
    tally = read_tally(folder)
    changed = {name: typed[name] for name in _MAY_CHANGE if name in typed}
    tally.given = read_options(tally.given | changed, FIXED_IN_ROUNDS, f"{folder / TALLY}: ")
    for name, placeholder in RUNNING_CODE.items():
        if name in tally.given and name not in typed:
            raise UsageError(f"the search in {folder} had --{name}, which runs code: give --{name} {placeholder} again")
    before = {**tally.given, "seed": tally.seed}
    differing = [
        f"--{name}" for name in (*FIXED_IN_ROUNDS, "seed") if name in typed and typed[name] != before.get(name)
    ]
    if workload not in (None, tally.workload):
        differing.append(f"the workload {workload}")
    if differing:
        raise UsageError(f"{differing[0]} differs from the search in {folder}: omit it, or begin a new search")
    return tally


def _checked_sample(tally: SearchTally) -> RoundOrder:
    """Return a round of the search without faults. Raise a UsageError for a mistake that every round would report."""
    given = tally.given
    if given.get("workload-opt") and tally.workload is None:
        raise UsageError("--workload-opt needs a WORKLOAD, because each round would draw another one")
    named = [name for name in given.get("nemesis", ()) if name != ALL]
    require_names("nemesis", named, list(NEMESES))
    if beyond := [name for name in named if NEMESES[name].beyond_assumptions]:
        raise UsageError(f"TiKV does not promise to survive {beyond[0]}: omit it, or try it with `quorumquake run`")
    accepted = read_known(Path(given["known"])) if given.get("known") else ()
    sample = RoundOrder(0, draw_recipe(tally, 0, ()), next_length_s(()), given, accepted)
    round_spec(sample)
    return sample


def survey(candidates: Sequence[Machine], sample: RoundOrder) -> tuple[list[Machine], tuple[str, ...]]:
    """Return one machine for each Docker engine that can plan the sample round, and the nemeses that all support.

    Two rounds on one engine would need the same subnet, and would slow each other down.

    Raises:
        QuorumquakeError: no machine can plan the round; this is the error of the first one.
    """
    by_engine: dict[str, Machine] = {}
    surveys: list[EngineSurvey] = []
    errors: list[Exception] = []
    for machine, future in [(each, each.submit(survey_engine, sample)) for each in candidates]:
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
    for note in dict.fromkeys(note for each in surveys for note in each.notes):
        say(note)
    nemeses = tuple(name for name in surveys[0].nemeses if all(name in each.nemeses for each in surveys))
    return list(by_engine.values()), nemeses


def code_of_rounds(rounds: Sequence[Round]) -> ExitCode:
    """Return the worst exit code of the rounds, but let a few unknown rounds pass."""
    codes = [each.code for each in rounds]
    if _UNKNOWN_ONE_IN * codes.count(ExitCode.UNKNOWN) <= len(codes):
        codes = [code for code in codes if code != ExitCode.UNKNOWN]
    return worst_code(codes)


def summarise_search(folder: Path, tally: SearchTally, nemeses: Sequence[str], code: ExitCode) -> RoundsSummary:
    """Add up the rounds of a search that drew from ``nemeses`` and ends with the exit code ``code``."""
    rounds = tally.rounds
    reached: Counter[str] = Counter()
    faults: Counter[str] = Counter()
    for each in rounds:
        reached.update(each.reached)
        faults.update(each.faults)
    judged = [each for each in rounds if each.has_verdict]
    tested = {name for each in judged for name in each.recipe.nemeses if name not in each.unverified}
    return RoundsSummary(
        folder=str(folder),
        seed=tally.seed,
        exit_code=code,
        rounds=len(rounds),
        verdicts=dict(Counter(verdict_of(each.code) for each in rounds)),
        testing_s=round(sum(each.testing_s for each in rounds), 1),
        overhead_s=round(sum(each.overhead_s for each in rounds), 1),
        states=len({state for each in rounds for state in states_of(each)}),
        reached=dict(reached),
        faults=dict(faults.most_common()),
        untested=[name for name in nemeses if name not in tested],
        findings=findings_of(rounds, folder),
        known=entries_of(each.known for each in rounds),
        interrupted=is_stopping(),
    )
