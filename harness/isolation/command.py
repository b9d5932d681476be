"""Tests each isolation level of an SQL database with plain reads and with predicates, and shows what it allows."""

import secrets
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.checkers.models import STRICT_SERIALIZABLE, together
from quorumquake.checkers.run.stats import outcomes
from quorumquake.cluster.sql.claims import claims_of, with_lag
from quorumquake.cluster.sql.cluster import identify
from quorumquake.cluster.sql.parameters import ignored_parameters
from quorumquake.cluster.sql.predicate_table import try_predicates
from quorumquake.cluster.sql.predicates import PredicateTrial
from quorumquake.cluster.sql.store import Session
from quorumquake.harness.config.command_options import ISOLATION, IsolationOptions
from quorumquake.harness.config.given_options import fields_of
from quorumquake.harness.config.options import RUN
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, describe, require_names, worst_code
from quorumquake.harness.core.text import count
from quorumquake.harness.history.run_folder import RunFolder, write_whole
from quorumquake.harness.run.plan import plan_run, spec_of
from quorumquake.harness.run.run import run
from quorumquake.harness.run.stored import judge
from quorumquake.reports.document.publish import publish
from quorumquake.reports.isolation.result import CODES, EVIDENCE, LevelRun, Survey, level_row
from quorumquake.reports.isolation.views import survey_document
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.terminal.console import say
from quorumquake.reports.terminal.pace import paced_say
from quorumquake.reports.words.run_facts import run_facts
from quorumquake.reports.words.verdicts import summary

WORKLOADS: Final = ("append", "rw-register")
RATE: Final = 2_500.0  # transactions per second at most, which limits the time of the checks
CONNECTIONS: Final = 12  # for the trials on predicates, unless --concurrency is given
SEARCH_S: Final = 5.0  # of CPU time, for the models above the promised one


def survey_levels(url: str, typed: Mapping[str, Any]) -> ExitCode:
    """Test the isolation levels of the SQL database at ``url``, print and write the table, and return the exit code.

    After an interruption or a failure, the table has the runs so far.

    Raises:
        UsageError: the database has no such level.
        EnvironmentFailure: it cannot be used.
    """
    options = IsolationOptions(**fields_of(ISOLATION, typed))
    server, default_level = identify(url)
    claims = claims_of(server)
    if typed.get("reader"):
        claims = {level: claim._replace(model=with_lag(claim.model, server)) for level, claim in claims.items()}
    for warning in ignored_parameters(url, typed.get("reader", "")):
        say(warning)
    require_names(f"level of {server}", options.only, claims)
    runs: dict[str, list[LevelRun]] = {level: [] for level in claims if level in (options.only or claims)}
    seed = typed.get("seed", secrets.randbits(32))
    folder = RunFolder.create(Path(typed.get("out", RUN["out"].default)), "isolation", f"seed{seed}")
    common = {name: value for name, value in typed.items() if name in RUN}
    common |= {"cluster": url, "seed": seed, "time-limit": options.time_limit_s, "locks": "optimistic", "rate": RATE}
    say(f"testing {count(len(runs), 'isolation level')} of {server}, seed {seed}")
    say_progress = paced_say()
    codes: list[ExitCode] = []
    trials: dict[str, list[PredicateTrial]] = {level: [] for level in runs}
    try:
        for level, done in runs.items():
            _run_workloads(level, done, common, folder.path, say_progress)
            say_progress(f"  {level}: predicates")
            trials[level] = try_predicates(Session(url, server, level), typed.get("concurrency", CONNECTIONS))
            write_whole(folder.path / level / EVIDENCE, msgspec.json.encode(trials[level]))
    except (KeyboardInterrupt, EnvironmentFailure) as error:
        if not any(runs.values()):
            raise
        sentence, code = describe(error)
        say(sentence)
        codes.append(code)
    rows = [
        level_row(claims[level], done, trials[level], is_complete=len(done) == len(WORKLOADS))
        for level, done in runs.items()
    ]
    codes += [level_run.code for done in runs.values() for level_run in done]
    code = worst_code([*codes, *(CODES[row.verdict] for row in rows)])
    survey = Survey(url, server, default_level, seed, int(code), str(folder.report), rows)
    write_whole(folder.path / "isolation.json", msgspec.json.encode(survey))
    json = survey if options.format == "json" else None
    return publish(survey_document(survey, run_facts(folder)), json=json, page=folder.report)


def _run_workloads(
    level: str, done: list[LevelRun], common: Mapping[str, Any], folder: Path, say_progress: Callable[[str], None]
) -> None:
    """Run each workload at an isolation level, and append each result to ``done`` as soon as it is judged."""
    for workload in WORKLOADS:
        say_progress(f"  {level}: {workload}")
        plan = plan_run(spec_of(workload, {**common, "isolation": level, "out": str(folder / level)}, {}))
        finished = run(plan)
        results = finished.results
        history = finished.history
        reason = finished.failure or (summary(results, overview(history)) if finished.code else "")
        if results.claim != STRICT_SERIALIZABLE:  # the verdict of a run omits the anomalies that its level permits
            deadline = time.process_time() + SEARCH_S
            results = judge(history, plan.spec, models=[STRICT_SERIALIZABLE], deadline=deadline)
            results.models = together([finished.results.models, results.models])
        path = str(finished.folder.path.relative_to(folder))
        done.append(LevelRun(path, finished.code, reason, outcomes(history)["ok"], results))
        if finished.results.interrupted:
            raise KeyboardInterrupt
