"""Makes the result of a drill from the outcomes and the folders of its runs."""

import contextlib
import itertools
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.cluster.tikv.settings.values import each_setting
from quorumquake.harness.check.stored_run import read_results
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.command_options import SHAPING_A_DRILL
from quorumquake.harness.config.given_options import read_settings
from quorumquake.harness.config.options import RUN, RunSpec
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import UPGRADE
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.text import count, upper_first
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.parts import joined
from quorumquake.harness.drill.verdict import verdict_of_drill
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.entries import DRILL, Baseline, Begin, Entry
from quorumquake.harness.records.drill.table import table_of
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.campaigns.many_runs import reported_phrase, shown_warnings
from quorumquake.reports.campaigns.trial import RunOutcome, verdict_of
from quorumquake.reports.drill.result import DrillResult, Repeat
from quorumquake.reports.drill.summary import summarise
from quorumquake.reports.words.known import known_labels
from quorumquake.reports.words.run_facts import merged_facts, planted_bug, planted_words, run_facts
from quorumquake.reports.words.verdicts import tested_cluster

_AMOUNT: Final = re.compile(r"([0-9.]+[A-Za-z]{0,3}){1,3}")  # such as 1m30s or 8GiB; other texts may be secrets
_NOT_ENDED: Final = "The run has not ended"
_SHORT_TIMERS: Final = (
    "The disasters ran with --short-timers. TiKV's own timers are longer, so a real cluster can lose more payments and"
    " be down for longer."
)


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
            *(warning.text for warning in shown_warnings(outcome)),
            *map(reported_phrase, outcome.reported or ()),
            *([f"The machine was crowded, which lengthens the times: {outcome.crowding}."] if outcome.crowding else []),
        ],
        took_s=outcome.took_s,
        assumed=[*outcome.assumed, *([f"apart from what is known: {known}"] if known else [])],
        crowding=outcome.crowding or "",
        permitted_loss=outcome.permitted_loss,
    )


def planned_result(specs: Sequence[RunSpec], page: Path, of_files: Mapping[str, str], repeats: int) -> DrillResult:
    """Return the result of a drill before its first run.

    Args:
        specs: the specs of the runs of the first repeat.
        page: where the page will be. The folders of the repeats are relative to its folder.
        of_files: the settings in the user's files for the servers.
        repeats: how many are planned.
    """
    spec = specs[0]
    releases = " to ".join(spec.releases) if spec.docker else ""
    cluster = tested_cluster(spec.cluster).removeprefix(" on ") + (" with TiDB" if spec.through_tidb else "")
    planted = planted_words([planted_bug(spec.bug, spec.workload_options)])
    return DrillResult(
        code=ExitCode.UNKNOWN,
        headline="",
        tested=cluster + (releases and f" ({releases})") + planted,
        is_simulated=spec.simulated,
        folder=str(page.parent),
        page=str(page),
        repeats=[Repeat(spec.seed, "", ExitCode.UNKNOWN, verdict_of(ExitCode.UNKNOWN), _NOT_ENDED)],
        rows=[],
        settings={name: value for part in specs[::-1] for name, value in _options_of(part).items()} | dict(of_files),
        named=[name for part in specs for name in _named_in(part)],
        parts=[list(RowOptions.read(part).drill or ()) for part in specs],
        planned_runs=repeats * len(specs),
    )


def has_begun(run: Repeat) -> bool:
    """Return whether a run has left a folder, or an error that says why not."""
    return bool(run.folder) or run.code not in (ExitCode.INTERRUPTED, ExitCode.UNKNOWN)


def with_runs(drill: DrillResult, runs: Sequence[Repeat], limits: Sequence[DrillLimit]) -> DrillResult:
    """Return a drill with the table and the verdict that follow from these runs, of which there is at least one."""
    in_order = sorted(filter(has_begun, runs), key=lambda run: run.seed) or runs[:1]
    repeats = [joined(list(own), drill.parts) for _, own in itertools.groupby(in_order, lambda run: run.seed)]
    return with_repeats(drill, repeats, limits, is_interrupted=any(run.code == ExitCode.INTERRUPTED for run in runs))


def with_repeats(
    drill: DrillResult, repeats: Sequence[Repeat], limits: Sequence[DrillLimit], *, is_interrupted: bool = False
) -> DrillResult:
    """Sum up the repeats of a drill, of which there is at least one, and judge its limits."""
    rows = summarise(repeats, drill.named)
    runs = [run for repeat in repeats for run in repeat.runs]
    folders = [RunFolder(Path(drill.folder, run.folder)) for run in runs if run.folder]
    drill = replace(
        drill,
        repeats=list(repeats),
        rows=rows,
        limits=[limit.judge(repeats, rows, drill.named) for limit in limits],
        facts=merged_facts(run_facts(run) | _recorded_facts(run) for run in folders),
        settings=drill.settings | _recorded_settings(folders),
    )
    shortfall = _shortfall(drill, sum(map(has_begun, runs)))
    code, words = verdict_of_drill(drill, shortfall, is_interrupted=is_interrupted)
    notes = [f"{upper_first(shortfall)}."] if shortfall else []
    notes += [_SHORT_TIMERS] if "--short-timers" in drill.settings else []
    return replace(drill, code=code, headline=words, notes=list(dict.fromkeys([*drill.notes, *notes])))


def _shortfall(drill: DrillResult, runs: int) -> str:
    """Say how far the drill is from its plan, as a phrase; empty if it has had all its runs."""
    if runs >= drill.planned_runs:
        return "" if drill.has_ended or drill.planned_runs else "the plan and the limits of the drill are lost"
    share = f"{runs} of {count(drill.planned_runs, 'run' if drill.parts[1:] else 'repeat')}"
    return f"only {share} began" if drill.has_ended else f"the drill still runs or was killed, after {share}"


def _named_in(spec: RunSpec) -> list[str]:
    """Return the failures that the user has named, without those that only ``all`` selects."""
    names = [*(RowOptions.read(spec).drill or ()), *([UPGRADE] if spec.releases[1:] else ())]
    return [name for name in dict.fromkeys(names) if name != ALL]


def _options_of(spec: RunSpec) -> dict[str, str]:
    found: dict[str, str] = {}
    for name, option in SHAPING_A_DRILL.items():
        value = getattr(spec if name in RUN else spec.docker, option.field, None)
        if option.applies(spec.cluster_choice) and value != option.off and (words := option.words(value)):
            found[words[0]] = " ".join(words[1:]) or "yes"
    found.pop("--set", None)  # each key is a setting of its own
    found |= {f"--set {key}": value for key, _, value in (setting.partition("=") for setting in spec.set)}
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
