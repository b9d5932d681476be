"""Reads the user's scenarios as rows of a drill, and adds their options to the drill's."""

import hashlib
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.structs import replace

from quorumquake.harness.config.command_options import OF_DRILLS_RUNS
from quorumquake.harness.config.given_options import cluster_in
from quorumquake.harness.config.option_table import Group
from quorumquake.harness.config.options import LABELS, RUN, SERVERS
from quorumquake.harness.config.server_settings import joined_settings
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import printable
from quorumquake.harness.drill.own_rows import OWN_ROWS, own_row
from quorumquake.harness.records.drill.disasters import ALL_DISASTERS
from quorumquake.harness.records.drill.table import BASELINE, FAILURES, ROW_NAME
from quorumquake.harness.records.drill.written import WrittenRow
from quorumquake.harness.run.scenario import Scenario, read_scenario
from quorumquake.harness.run.stored_code import require_own_scenario
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.drill.result import WORKLOAD

_RESERVED: Final = (ALL, ALL_DISASTERS, BASELINE, "none", *(name for name in FAILURES if name not in OWN_ROWS))
_STORES: Final = ("nodes", "kv")  # their number in the simulation, and in Docker
_OPTIONS: Final = RUN | SERVERS


class RowFiles(NamedTuple):
    """The rows of some files, the options of a drill with those of the files, and notes on what it ignores."""

    rows: tuple[WrittenRow, ...]
    options: dict[str, Any]
    notes: list[str]


def read_rows(paths: Sequence[Path], given: Mapping[str, Any]) -> RowFiles:
    """Read the files of ``--scenario`` for a drill that was ``given`` these options.

    Raises:
        UsageError: a file is wrong, or contradicts the drill or another file.
    """
    rows: dict[str, WrittenRow] = {}
    scenarios: dict[Path, Scenario] = {}
    for path in paths:
        require_own_scenario(path, given)
        scenario = scenarios[path] = read_scenario(path, _picked(given, ["cluster", "hosts"]))
        _require_row(path, scenario)
        if path.stem in rows:
            raise UsageError(f"{path}: two rows would have the name {path.stem}; rename one of the files")
        row = _row_of(path.stem, scenario)
        is_ours = row.name in OWN_ROWS and row.digest == _digest(own_row(row.name))
        rows[row.name] = replace(row, digest="") if is_ours else row
    clusters = {path: _picked(scenario.written, ["cluster"]) for path, scenario in scenarios.items()}
    options = _merged(given, clusters)
    used = {path: _for_drill(scenario.written, options) for path, scenario in scenarios.items()}
    notes = [
        f"{path}: the drill ignores {', '.join(ignored)}"
        for path, scenario in scenarios.items()
        if (ignored := _ignored(scenario.written, used[path]) + ["rates"] * bool(scenario.spec.rates))
    ]
    return RowFiles(tuple(rows.values()), _merged(options, used), notes)


def _require_row(path: Path, scenario: Scenario) -> None:
    if not re.fullmatch(ROW_NAME, path.stem):
        raise UsageError(f"{path}: a row is named after its file, so use up to 40 letters, digits, - and _")
    if path.stem in _RESERVED:
        raise UsageError(f"{path}: a row is named after its file, and {path.stem} has another meaning; rename the file")
    if scenario.spec.workload != WORKLOAD:
        raise UsageError(
            f"{path}: a drill runs the workload {WORKLOAD}, not {scenario.spec.workload}; remove that line"
        )
    if scenario.spec.operations is not None:
        raise UsageError(f"{path}: a drill has its own load; remove the operations")
    if not scenario.spec.faults:
        raise UsageError(f"{path}: a row needs at least one fault")


def _row_of(name: str, scenario: Scenario) -> WrittenRow:
    row = WrittenRow(name, printable(scenario.title, 200) or name, scenario.spec.faults or (), scenario.scaled)
    return replace(row, digest=_digest(row))


def _digest(row: WrittenRow) -> str:
    steps = [(fault.kind, fault.start, fault.duration, fault.plan, fault.order) for fault in row.faults]
    return hashlib.sha256(msgspec.json.encode([row.scaled, steps], order="sorted")).hexdigest()[:16]


def _picked(options: Mapping[str, Any], names: Sequence[str]) -> dict[str, Any]:
    return {name: options[name] for name in names if name in options}


def _for_drill(written: Mapping[str, Any], options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options of a file that a drill has, and that have an effect on its cluster."""
    stores = next(iter(_picked(written, _STORES).values()), None)
    wanted = {**(dict.fromkeys(_STORES, stores) if stores else {}), **written}
    cluster = cluster_in(options)
    shared = OF_DRILLS_RUNS.keys() - LABELS  # the name and the note of one row are not those of the drill
    return {name: value for name, value in wanted.items() if name in shared and _OPTIONS[name].applies(cluster)}


def _ignored(written: Mapping[str, Any], used: Mapping[str, Any]) -> list[str]:
    kept = {*used, "workload", "time-limit", *(_STORES if _picked(used, _STORES) else ())}

    def is_usual(name: str) -> bool:
        option = _OPTIONS[name]
        return written[name] == (option.off if option.default is None else option.read(option.default))

    return [name for name in written if name not in kept and not is_usual(name)]


def _merged(given: Mapping[str, Any], files: Mapping[Path, Mapping[str, Any]]) -> dict[str, Any]:
    """Add the options of the files. The drill's own win, but no file may ask for another cluster than it gets."""
    added: dict[str, Any] = {}
    sources: dict[str, Path] = {}
    for path, options in files.items():
        for name, value in options.items():
            if name not in given or name == "set":
                if added.setdefault(name, value) != value:
                    raise UsageError(f"{sources[name]} and {path} disagree on {name}, but all rows share one cluster")
                sources.setdefault(name, path)
            elif _OPTIONS[name].group == Group.CLUSTER and given[name] != value:
                raise UsageError(f"{path}: its {name} contradicts the drill's --{name}; remove one of them")
    return {**added, **given, **joined_settings(added, given)}
