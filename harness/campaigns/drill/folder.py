"""Makes the result of a drill from the folders of its runs, and reads it again for ``report`` and ``compare``."""

from __future__ import annotations

import contextlib
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from quorumquake.cluster.tikv.settings import each_setting
from quorumquake.harness.campaigns.drill.limits import DrillLimit
from quorumquake.harness.campaigns.drill.verdict import verdict_of_drill
from quorumquake.harness.campaigns.tally import followed
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.config.command_options import SHAPING_A_DRILL
from quorumquake.harness.config.given_options import read_settings
from quorumquake.harness.config.options import SERVERS, RunSpec
from quorumquake.harness.core.drill_record import DRILL, Baseline, Begin, Entry
from quorumquake.harness.core.drill_table import FAILURES, table_of
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.history.run_folder import REPORT, RunFolder, read_if_sound, read_json
from quorumquake.harness.outcomes.drill import DRILL_PAGE, DRILL_RESULT, DrillResult, Repeat
from quorumquake.harness.outcomes.drill_summary import summarise
from quorumquake.harness.outcomes.trial import RunOutcome, verdict_of
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.drill.page import write_drill_page
from quorumquake.reports.known import known_labels
from quorumquake.reports.many_runs import reported_phrase, shown_warnings
from quorumquake.reports.run_facts import merged_facts, run_facts
from quorumquake.reports.run_warnings import warnings_of
from quorumquake.reports.wording import first_finding, headline, tested_cluster

_AMOUNT: Final = re.compile(r"([0-9.]+[A-Za-z]{0,3}){1,3}")  # such as 1m30s or 8GiB; other texts may be secrets


def repeat_of(seed: int, outcome: RunOutcome, folder: Path) -> Repeat:
    """Return a run as a repeat of the drill in ``folder``."""
    known = known_labels(outcome.known)
    return Repeat(
        seed=seed,
        folder=outcome.folder and os.path.relpath(outcome.folder, folder),
        code=outcome.code,
        verdict=verdict_of(outcome.code),
        headline=outcome.headline,
        summary=outcome.summary,
        table=table_of(read_results(RunFolder(Path(outcome.folder)))) if outcome.folder else None,
        anomalies=outcome.anomalies,
        warnings=[
            *(each.text for each in shown_warnings(outcome)),
            *map(reported_phrase, outcome.reported or ()),
            *([f"The machine was crowded, which lengthens the times: {outcome.crowding}."] if outcome.crowding else []),
        ],
        took_s=outcome.took_s,
        assumed=[*outcome.assumed, *([f"apart from what is known: {known}"] if known else [])],
        crowding=outcome.crowding or "",
    )


def result_of(
    specs: Sequence[RunSpec],
    repeats: Sequence[Repeat],
    page: Path,
    limits: Sequence[DrillLimit],
    of_files: Mapping[str, str],
) -> DrillResult:
    """Sum up the repeats of a drill, and judge its limits.

    Args:
        specs: those of the runs of any repeat.
        repeats: at least one.
        page: where the page will be. The folders of the repeats are relative to its folder.
        limits: what each repeat must keep.
        of_files: the settings in the user's files for the servers.
    """
    spec = specs[0]
    named = [name for each in specs for name in named_in(each)]
    rows = summarise(repeats, named)
    judged = [each.judge(repeats, rows, named) for each in limits]
    where = tested_cluster(spec.cluster)
    code, words = verdict_of_drill(repeats, rows, judged, named, where)
    runs = [RunFolder(page.parent / each.folder) for repeat in repeats for each in repeat.runs if each.folder]
    return DrillResult(
        code=code,
        headline=words,
        tested=where.removeprefix(" on "),
        is_simulated=spec.simulated,
        folder=str(page.parent),
        page=str(page),
        repeats=list(repeats),
        rows=rows,
        limits=judged,
        facts=merged_facts(run_facts(run) | _recorded_facts(run) for run in runs),
        settings={name: value for each in specs[::-1] for name, value in _options_of(each).items()}
        | dict(of_files)
        | _recorded_settings(runs),
        named=named,
    )


def named_in(spec: RunSpec) -> list[str]:
    """Return the failures that the user has named, without those of the default list."""
    return [name for name in spec.drill or () if name != ALL]


def _options_of(spec: RunSpec) -> dict[str, str]:
    found: dict[str, str] = {}
    for name, option in SHAPING_A_DRILL.items():
        value = getattr(spec.docker if name in SERVERS else spec, option.field, None)
        if option.applies(spec.cluster_choice) and value != option.off and (words := option.words(value)):
            found[words[0]] = " ".join(words[1:]) or "yes"
    if topology := spec.docker and spec.docker.topology:
        found |= _amounts("TiKV", topology.tikv) | _amounts("PD", topology.pd)
    return found


def settings_in_files(spec: RunSpec) -> dict[str, str]:
    """Return the settings of ``--kv-config`` and ``--pd-config``. The user may edit these files between two drills."""
    files = {"TiKV": spec.docker.kv_config, "PD": spec.docker.pd_config} if spec.docker else {}
    tables = (_amounts(server, read_settings(file)) for server, file in files.items() if file)
    return {name: value for table in tables for name, value in table.items()}


def _amounts(server: str, table: dict[str, Any]) -> dict[str, str]:
    return {
        f"{server}: {key}": str(value).lower() if isinstance(value, bool) else str(value)
        for key, value in each_setting(table)
        if isinstance(value, int | float) or _AMOUNT.fullmatch(str(value))
    }


def _entries(run: RunFolder) -> Iterator[Entry]:
    """Yield what can be read of a run's record. A run that failed early has none, and its verdict says so."""
    with contextlib.suppress(UnusableRecord):
        yield from DRILL.read(run)


def _recorded_facts(run: RunFolder) -> dict[str, str]:
    return next((entry.facts for entry in _entries(run) if isinstance(entry, Baseline)), {})


def _recorded_settings(runs: Sequence[RunFolder]) -> dict[str, str]:
    return next((entry.settings for run in runs for entry in _entries(run) if isinstance(entry, Begin)), {})


def is_drill(path: Path) -> bool:
    """Return whether ``path`` is the folder of the command ``drill`` or of a drill's run, or a file in one."""
    folder = _folder_at(path)
    if os.path.isfile(folder / DRILL_RESULT):  # noqa: PTH113 (Path raises an error for a very long name)
        return True
    return bool((read_if_sound(RunFolder(folder).spec, dict[str, Any]) or {}).get("drill"))


def _folder_at(path: Path) -> Path:
    return followed(path.parent if os.path.isfile(path) else path)  # noqa: PTH113 (as above)


def read_drill(path: Path) -> DrillResult:
    """Return the result in the folder of the command ``drill``, or that of one drill's run.

    Raises:
        UsageError: there is neither, or a file is damaged.
    """
    if not is_drill(path):
        raise UsageError(f"there is no drill at {path}; give the folder of `quorumquake drill`, or of one of its runs")
    folder = _folder_at(path)
    stored = read_json(folder / DRILL_RESULT, DrillResult, "the result of a drill")
    if stored is not None:  # the folder may have moved
        if not stored.repeats or any(row.failure not in FAILURES for row in stored.rows):
            raise UsageError(f"{folder / DRILL_RESULT} is damaged, or from a newer version of quorumquake")
        return msgspec.structs.replace(stored, folder=str(folder), page=str(folder / REPORT))
    run = RunFolder(folder)
    spec = read_spec(run)
    return result_of([spec], [repeat_of(spec.seed, _stored_outcome(run), folder)], folder / DRILL_PAGE, (), {})


def _stored_outcome(run: RunFolder) -> RunOutcome:
    results = read_results(run)
    if results.stage != "judged":
        raise UsageError(f"the run {run.path} was not checked; use `quorumquake check {run.path}` first")
    return RunOutcome(
        code=ExitCode(results.exit_code),
        folder=str(run.path),
        headline=headline(results),
        summary=results.failure or (first_finding(results) if results.anomalies() else ""),
        anomalies=results.anomaly_names(),
        known=results.known,
        assumed=results.assumptions(),
        warnings=list(warnings_of(results)),
    )


def write_drill_report(path: Path) -> Path:
    """Write the page of the drill at ``path`` again, and return where it is."""
    result = read_drill(path)
    write_drill_page(result, Path(result.page))
    return Path(result.page)
