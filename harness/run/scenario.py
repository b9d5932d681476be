"""Scenarios: a run as a TOML file that people read and edit.

The options of the run come first, as in ``quorumquake.toml``. The operations follow, unless the workload draws them.
Then come the faults. docs/scenario-reference.md describes the file.
"""

import dataclasses
import os
import unicodedata
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final, get_args

import msgspec

from quorumquake.cluster.api import Locks, ReadFrom
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.config.fault_choice import FaultChoice
from quorumquake.harness.config.given_options import cluster_in, read_options
from quorumquake.harness.config.option_types import DURATION, FLAG, MOMENT, choice, whole_number
from quorumquake.harness.config.options import LABELS, OWN_COMMANDS, RESERVED, RUN, SERVERS, RunSpec, without_programs
from quorumquake.harness.config.public_options import MAPPING, public_value
from quorumquake.harness.config.toml_file import lines_of_tables, parse_toml, toml_value
from quorumquake.harness.core.credentials import REMOVED
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.input_limits import TOML_SIZE, open_regular, read_bytes
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.planned import PlannedOp
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.nesting import TOO_DEEP, is_too_deep
from quorumquake.harness.history.run_folder import RunFolder, write_whole
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.plan import spec_of
from quorumquake.harness.run.scenario_rates import rate_tables, with_rates
from quorumquake.harness.run.scenario_waits import HEADER, needed_s, read_waits, waits_lines
from quorumquake.harness.stored.scenario import upgrade_scenario
from quorumquake.harness.system.version import own_version
from quorumquake.nemesis.registry import names_of
from quorumquake.nemesis.scenario_faults import fault_tables, read_faults, time_text
from quorumquake.nemesis.schedule import Schedule
from quorumquake.workloads.parts.modes import MIXED_COMMITS
from quorumquake.workloads.parts.registry import harmless_options, make_workload

FORMAT: Final = 1
# The list of faults replaces the first three. A scenario does not depend on the folder where it was recorded.
_NOT_IN_FILE: Final = (
    "nemesis",
    "nemesis-interval",
    "lease-step",
    "out",
    "debug-info",
    "mapping",
    "known",
    "only-new",
    "hosts",
    "image",
    "no-keep-data",
    *RESERVED,
)
_OPTIONS: Final = frozendict({name: option for name, option in (RUN | SERVERS).items() if name not in _NOT_IN_FILE})
# A run without these would not test what is asked.
_REQUIRED: Final = (
    *("backups", "record-messages", "upgrade-to", "tidb", "two-sites", "placement-rules", "pd-priorities"),
    *OWN_COMMANDS,
)
_OF_FILES: Final = ("topology", "kv-config", "pd-config", "placement-rules", "pd-priorities")
_MODES: Final = frozendict({
    "locks": choice(*get_args(Locks)),
    "commit": choice(*MIXED_COMMITS),
    "read_from": choice(*get_args(ReadFrom)),
    "staleness_ms": whole_number(0),
})
_OPTIONAL_COMMITS: Final = "optional-commits"  # stands for ``RunSpec.added_commits``
# The keys besides the options.
_KEYS: Final = (
    *("scenario", "recorded", "title", "scaled", "waits", "written", "workload", _OPTIONAL_COMMITS),
    *("rates", "operations", "faults", MAPPING),
)
_USUAL_WORKLOAD: Final = "payments"  # that of a drill
_LONGEST_TEXT: Final = 200
_LONGEST_COMMENT: Final = 1000


class Recorded(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """What a scenario says of the run that it was made from.

    Attributes:
        by: the version of quorumquake.
        history: the SHA-256 of the history.
        anomalies: the names of the anomalies that were found.
    """

    by: str
    history: str = ""
    anomalies: tuple[str, ...] = ()

    @staticmethod
    def of(results: Results) -> Recorded:
        """Return what a scenario says of the run with these results."""
        names = {*results.anomaly_names(), *(anomaly.name for anomaly in results.accepted())}
        return Recorded(own_version(), results.history_sha256, tuple(sorted(names)))


class Scenario(msgspec.Struct, frozen=True):
    """A run that a file describes; ``plan_run(scenario.spec)`` plans it.

    Attributes:
        notes: sentences on the options of the file that the spec lacks. ``Plan.notes`` is about the faults.
        title: the words of its row in a drill.
        scaled: whether a drill adapts the length of each fault to the cluster's timers.
        written: the options that the file itself gives, and its ``workload`` if it has one.
        comments: the lines at the end of a file that is written.
    """

    spec: RunSpec
    recorded: Recorded | None = None
    notes: tuple[str, ...] = ()
    title: str = ""
    scaled: bool = False
    written: Mapping[str, Any] = frozendict()
    comments: tuple[str, ...] = ()


def scenario_of(spec: RunSpec, schedule: Schedule, results: Results | None = None) -> Scenario:
    """Return the scenario that repeats a run, with its faults written out."""
    return Scenario(dataclasses.replace(spec, faults=schedule.faults), results and Recorded.of(results))


def spec_to_repeat(folder: RunFolder) -> RunSpec:
    """Return the spec of a stored run. Ordered faults become the steps of its scenario. Raises UsageError."""
    spec = read_spec(folder)
    if not spec.has_ordered_faults:
        return spec
    saved = read_scenario(folder.scenario, {}).spec
    steps = {"faults": saved.faults, "rates": saved.rates, "time_limit_s": saved.time_limit_s}
    return dataclasses.replace(spec.without_orders(), **steps, **FaultChoice.of(saved)._asdict())


# Writing.


def write_scenario(path: Path, scenario: Scenario) -> None:
    """Write a scenario.

    Raises:
        EnvironmentFailure: the file cannot be written.
    """
    write_whole(path, scenario_text(scenario).encode())


def scenario_text(scenario: Scenario) -> str:
    """Return a scenario as the text of a TOML file."""
    spec = scenario.spec
    recorded = scenario.recorded
    lines = [HEADER, f"scenario = {FORMAT}"]
    if recorded is not None:
        lines.append(f"recorded = {toml_value(msgspec.to_builtins(recorded))}")
    lines += waits_lines(spec, is_recorded=recorded is not None)
    lines += ["", f"workload = {toml_value(spec.workload)}"]
    harmless = harmless_options(spec.workload, spec.workload_options)
    for name, option in _OPTIONS.items():
        if name in LABELS or (name == "time-limit" and spec.ends_with_faults):  # labels are those of one run
            continue
        holder = spec if name in RUN else spec.docker
        if holder and option.applies(spec.cluster_choice) and name not in spec.idle_options:
            value = public_value(name, getattr(holder, option.field), harmless)
            if isinstance(value, msgspec.Struct):
                lines += _content_lines(name, value)
            elif value is not None and value is not False and value not in ("", {}) and (value or name != "set"):
                lines.append(f"{name} = {toml_value(time_text(value * SECOND) if option.type is DURATION else value)}")
    lines += [f"{_OPTIONAL_COMMITS} = true  # a valid run may lack a way to commit"] if spec.added_commits else []
    if spec.mapping and REMOVED in public_value("workload-opt", spec.workload_options).get(MAPPING, ""):
        lines.append(f"{MAPPING} = {toml_value(spec.mapping)}  # has the values that are {REMOVED} here")
    if rates := rate_tables(spec):
        lines += ["", _list("rates", rates)]
    if spec.operations is not None:
        lines += ["", _list("operations", map(_operation_table, spec.operations))]
    lines += ["", _list("faults", fault_tables(spec.faults or ()))]
    lines += [f"# {printable(comment, _LONGEST_COMMENT)}" for comment in scenario.comments]
    return "\n".join(lines) + "\n"


def _content_lines(option: str, content: msgspec.Struct) -> Iterator[str]:
    """Yield the content of a file, such as a topology, so that the scenario needs no file."""
    for name, value in msgspec.to_builtins(content).items():
        key = f"{option}.{name}"
        yield _list(key, value) if isinstance(value, list) and value else f"{key} = {toml_value(value)}"


def _list(name: str, tables: Iterable[Any]) -> str:
    return "\n".join([f"{name} = [", *(f"  {toml_value(table)}," for table in tables), "]"])


def _operation_table(op: PlannedOp) -> dict[str, Any]:
    table = {
        "at": time_text(op.start),
        "client": op.client,
        "do": op.f,
        "value": msgspec.json.encode(op.value).decode(),
    }
    return {**table, **op.modes}


# Reading.


def read_scenario(path: Path, typed: Mapping[str, Any]) -> Scenario:
    """Read a scenario.

    Args:
        path: the file.
        typed: options that count more than those in the file. With another cluster, options that have no effect there
            are left out, and the cluster gets as many stores as the one in the file.

    Raises:
        UsageError: the file is missing, damaged or of another version, or a value in it is wrong.
    """
    content, places, has_header = _load(path)
    for name in ("nemesis", "nemesis-interval", "lease-step"):
        if name in typed:
            raise UsageError(f"--{name} does not go together with --scenario: the faults are in {path}")
    where = f"{path}: "
    given = {name: value for name, value in content.items() if name not in _KEYS}
    given |= _files_beside(path, given)
    written = without_programs(read_options(given, _OPTIONS, where, "key"))
    options = _for_cluster(written, typed)
    notes = _unused_options(written, options, where)
    recorded = _recorded(content, where)
    tables = _tables(content, "faults", where)
    options["nemesis"] = names_of(kind for table in tables if isinstance(kind := table.get("kind"), str))
    if "bug" in options and recorded:
        options.setdefault("probes", False)  # its run had none, although a planted stall turns them on
    workload = _text(content, "workload", where) or _USUAL_WORKLOAD
    spec = spec_of(workload, typed, options)
    places = places or [str(path)] * len(tables)
    faults = read_faults(tables, places, spec.time_limit_ns)
    outlasts = any(max(fault.start, fault.stop) > spec.time_limit_ns for fault in faults)
    is_row = bool(faults) and ("workload" not in content or any(fault.order for fault in faults))
    if is_open := (outlasts or is_row) and "time-limit" not in {**typed, **options}:
        faults = read_faults(tables, places, None)
        spec = spec_of(workload, typed, {**options, "time-limit": needed_s(faults, spec.time_limit_ns, where)})
    keeps_times, keeps_targets = read_waits(content, faults, spec.time_limit_ns, where, has_header=has_header)
    operations = _tables(content, "operations", where) if "operations" in content else None
    spec = dataclasses.replace(
        spec,
        mapping=spec.mapping or str(content.get(MAPPING, "")),
        added_commits=FLAG.read(content.get(_OPTIONAL_COMMITS, False), f"{where}{_OPTIONAL_COMMITS}")
        and "commit" not in typed,
        faults=faults,
        keeps_times=keeps_times,
        keeps_targets=keeps_targets,
        ends_with_faults=is_open and keeps_times and operations is None,
        extends=spec.extends and not keeps_times,  # an extension would add faults that the file lacks
        operations=None if operations is None else _read_operations(operations, spec, where),
    )
    rates = _tables(content, "rates", where) if "rates" in content else ()
    if rates and operations is not None:
        raise UsageError(f"{where}the operations have their own times; remove the rates")
    spec = with_rates(spec, rates, where, keeps_clients="concurrency" in {**typed, **options})
    scaled = FLAG.read(content.get("scaled", False), f"{where}scaled")
    written |= {"workload": workload} if "workload" in content else {}
    return Scenario(spec, recorded, notes, _text(content, "title", where), scaled, written)


def _files_beside(path: Path, given: Mapping[str, Any]) -> dict[str, str]:
    """Return the paths of the servers' settings that lie beside the scenario, and not in the working directory."""
    files = {name: given[name] for name in _OF_FILES if isinstance(given.get(name), str)}
    return {
        name: str(path.parent / file)
        for name, file in files.items()
        if not os.path.exists(file) and os.path.isfile(path.parent / file)  # noqa: PTH110, PTH113 (they never raise)
    }


def _load(path: Path) -> tuple[dict[str, Any], list[str], bool]:
    """Return the content of a scenario, the place of each fault if that is clear, and whether it begins as saved."""
    data = read_bytes(path, TOML_SIZE, open_regular)
    content = parse_toml(data, str(path))
    if "scenario" not in content:
        raise UsageError(f"{path} is not a scenario: the line `scenario = {FORMAT}` is missing")
    if content["scenario"] != FORMAT:
        raise UsageError(
            f"{path} has the format {content['scenario']!r}, and quorumquake {own_version()} reads only {FORMAT}"
        )
    has_header = upgrade_scenario(content, data) or data.startswith(HEADER.encode())
    lines = lines_of_tables(data.decode("utf-8-sig"), "faults")
    is_clear = isinstance(tables := content.get("faults"), list) and len(tables) == len(lines)
    return content, [f"{path}: line {line}" for line in lines if is_clear], has_header


def _text(content: Mapping[str, Any], key: str, where: str) -> str:
    text = content.get(key, "")
    if key in content and not (isinstance(text, str) and 0 < len(text) <= _LONGEST_TEXT):
        raise UsageError(f"{where}{key} must be a text of 1 to {_LONGEST_TEXT} characters")
    for place, letter in enumerate(text, start=1):
        if unicodedata.category(letter) in ("Cc", "Zl", "Zp"):
            raise UsageError(f"{where}{key} must be one line: remove its character {place}, U+{ord(letter):04X}")
    return text


def _recorded(content: Mapping[str, Any], where: str) -> Recorded | None:
    try:
        return msgspec.convert(content.get("recorded"), Recorded | None)
    except msgspec.ValidationError as error:
        raise UsageError(f"{where}recorded is wrong: {error}; you can delete this line") from None


def _for_cluster(options: dict[str, Any], typed: Mapping[str, Any]) -> dict[str, Any]:
    """Adapt the options of a file to the cluster that the command line asks for."""
    cluster = cluster_in({**options, **typed})
    is_rehearsal = cluster.simulated and not cluster_in(options).simulated  # the user asked for less with --cluster
    for name in () if is_rehearsal else _REQUIRED:
        if options.get(name) and not _OPTIONS[name].applies(cluster):
            raise UsageError(f"{name} in the scenario needs {_OPTIONS[name].needs}: add that, or remove {name}")
    stores = options.get("nodes", options.get("kv"))
    adapted = {name: value for name, value in options.items() if _OPTIONS[name].applies(cluster)}
    if stores is not None:  # the faults may name any of them
        adapted |= {name: stores for name in ("nodes", "kv") if _OPTIONS[name].applies(cluster)}
    return adapted


def _unused_options(written: Mapping[str, Any], used: Mapping[str, Any], where: str) -> tuple[str, ...]:
    """Return a note on the options of a file that have no effect on the run's cluster; none if all have one."""
    stores = used.get("nodes", used.get("kv"))

    def is_lost(name: str, value: Any) -> bool:
        option = _OPTIONS[name]
        if name in ("nodes", "kv") and stores is not None:
            return value != stores
        usual = option.off if option.default is None else option.read(option.default)
        return name not in used and value != usual

    lost = [name for name, value in written.items() if is_lost(name, value)]
    return (f"{where}the run ignores what does not apply to its cluster: {', '.join(lost)}",) if lost else ()


def _tables(content: Mapping[str, Any], name: str, where: str) -> Sequence[Mapping[str, Any]]:
    tables = content.get(name)
    if tables is None:
        raise UsageError(f"{where}the list of {name} is missing; write `{name} = []` if there are none")
    if not isinstance(tables, list) or not all(isinstance(table, dict) for table in tables):
        raise UsageError(f'{where}{name} must be a list of tables, such as `{{ at = "5s", ... }}`')
    return tables


def _read_operations(tables: Sequence[Mapping[str, Any]], spec: RunSpec, where: str) -> tuple[PlannedOp, ...]:
    operations = []
    client = whole_number(0, spec.concurrency - 1)
    encoder = make_workload(spec.workload, spec.workload_options, "check").encoder()
    for number, table in enumerate(tables, start=1):
        place = f"{where}operation {number}: "
        given = dict(table)
        start, thread, f = (_take(given, name, place) for name in ("at", "client", "do"))
        value = _json_value(given.pop("value", "null"), place)
        require_names("key", given, ["at", "client", "do", "value", *_MODES], place)
        modes = {name: _MODES[name].read(mode, f"{place}{name}") for name, mode in given.items()}
        start = MOMENT.read(start, f"{place}at")
        thread = client.read(thread, f"{place}client")
        with UsageError.wrapping((ValueError, TypeError, LookupError), f"{place}the workload cannot carry it out"):
            encoder.encode(Op(0, start, thread, INVOKE, str(f), value))
        operations.append(PlannedOp(start, thread, str(f), value, modes))
    return tuple(operations)


def _json_value(text: Any, place: str) -> Any:
    if isinstance(text, str) and is_too_deep(f"[{text}]".encode()):  # the operation is one more level
        raise UsageError(f"{place}value: {TOO_DEEP}")
    with UsageError.wrapping((msgspec.DecodeError, TypeError), f"{place}value must be a string with JSON"):
        return msgspec.json.decode(text)


def _take(table: dict[str, Any], name: str, place: str) -> Any:
    if name not in table:
        raise UsageError(f"{place}{name} is missing")
    return table.pop(name)
