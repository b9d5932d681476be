"""Copies the files of a run that may become public. A file that neither this module nor a check names stays out."""

import gzip
import re
import shutil
import zlib
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, BinaryIO, Final

import msgspec

from quorumquake.harness.config.options import (
    CERTIFICATES,
    HOSTS,
    KUBERNETES,
    LABELS,
    RUN,
    RUNNING_CODE,
    TRACES,
    RunSpec,
)
from quorumquake.harness.config.public_options import public_spec
from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.credentials import lines_without_secrets, without_secrets
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.input_limits import open_regular
from quorumquake.harness.core.op import NEMESIS
from quorumquake.harness.core.record import BinaryRecord, Record
from quorumquake.harness.history.epoch_folder import COMMON, EpochFolder
from quorumquake.harness.history.run_folder import REQUESTS, SCENARIO, RunFolder, read_regular
from quorumquake.harness.records.borders import BORDERS
from quorumquake.harness.records.leaders import LEADERS
from quorumquake.harness.records.series import SERIES
from quorumquake.harness.stored.formats import Content
from quorumquake.harness.stored.spec import SPEC_FILE
from quorumquake.reports.bug_report.redaction import without_cluster_details
from quorumquake.reports.shrink.result import SHRUNK
from quorumquake.reports.shrink.scripts import SCRIPTS

SHRUNK_SCENARIO: Final = "shrunk.toml"

# These options say how to get into the user's systems, so placeholders replace their values.
_PLACEHOLDERS: Final = frozendict({
    name: RUN[name].type.metavar for name in (*CERTIFICATES, *HOSTS, *KUBERNETES, *RUNNING_CODE)
})
_ACCESS_IN_SCENARIO: Final = re.compile(rf"^({'|'.join([*_PLACEHOLDERS, *TRACES])}) *=.*", re.MULTILINE)
# The fields that stay in the description of a user's cluster, and in the description of each store.
_PUBLIC_FACTS: Final = ("kind", "client", "pd", "pd_version", "git_hashes", "nodes", "advertised", "stores")
_PUBLIC_OF_STORE: Final = ("id", "address", "version")
_LONGEST_LINE: Final = 16 << 20  # bytes
_DAMAGE: Final = (EOFError, zlib.error, ValueError, TypeError, LookupError, RecursionError, UsageError)

AnyRecord = Record[Any] | BinaryRecord
Cleaner = Callable[[Path, BinaryIO], object]  # writes the public form of a file


class CleanCopy:
    """A copy of the run ``source`` in the empty folder ``path``, without secrets.

    With ``hides_cluster``, it also lacks the logs, the settings and the bounds of regions.

    Attributes:
        folder: the copy.
        names: the paths of its files within it, the most important first.
        left_out: why each other file or group of files is missing.
    """

    def __init__(self, source: RunFolder, path: Path, *, hides_cluster: bool) -> None:
        self.folder = RunFolder(path)
        self.hides_cluster = hides_cluster
        self.names: list[str] = []
        self.left_out: dict[str, str] = {}
        self._source = source

    def fill(self, epochs: Sequence[int], records: Sequence[AnyRecord] = (), leading: Sequence[AnyRecord] = ()) -> None:
        """Copy the files. Of a long run, copy only these epochs, but the whole of each record.

        ``records`` are the files of the checks. Binary records are large, so they come last, unless they are in
        ``leading``, the records that show a finding.
        """
        source = self._source
        self._copy(self._clean_spec, source.spec)
        self._copy(self._clean_json, source.results, source.records, source.exits, source.origin)
        self._copy(_clean_scenario, source.scenario)
        self._copy(_clean_shrunk, source.path / SHRUNK)
        self._copy(self._clean_json, source.path / SCRIPTS)
        self._copy(self._clean_json_lines, source.history, source.epochs / COMMON, LEADERS.path(source))
        self._copy(self._clean_json_lines, BORDERS.path(source))
        for epoch in (EpochFolder(source, number) for number in epochs):
            self._copy(self._clean_json_lines, epoch.history, epoch.compressed)
            self._copy(self._clean_json, epoch.results)
            self._copy(_copy_unchanged, epoch.path / REQUESTS)
        self._copy(_copy_unchanged, source.requests)
        if not self.hides_cluster:
            self._copy_records(leading)
            self._copy(self._clean_json, source.reach)
            self._copy_records([SERIES])
            self._copy_records([record for record in records if isinstance(record, Record)])
            self._copy(_clean_log, *sorted(source.logs.glob("*.log")), source.clients)
            self._copy_records(records)
        if source.is_long:
            self.left_out["other epochs"] = "only the first ones with an anomaly are included"
        if source.data.is_dir():
            self.left_out["data/"] = "the stores' files stay with the reporter"

    def fill_from_fuzz(self, finding: str) -> None:
        """Copy the logs of a folder of ``fuzz``, and the files in its subfolder ``finding`` unless that is empty."""
        source = self._source.path
        if finding:
            self._copy(self._clean_json, source / finding / "program.json")
            self._copy(_copy_unchanged, source / finding / "main.go")
        if not self.hides_cluster:
            self._copy(_clean_log, *sorted(source.glob("logs*/**/*.log")), source / "client.log")

    def add(self, name: str, text: str) -> None:
        """Add a small file that the run folder does not have."""
        (self.folder.path / name).write_text(without_secrets(text), encoding="utf-8")
        self.names.insert(0, name)

    def _copy_records(self, records: Sequence[AnyRecord]) -> None:
        for record in records:
            if isinstance(record, Record):
                self._copy(self._clean_json_lines, record.path(self._source))
            else:
                self._copy(_copy_unchanged, *record.paths(self._source))

    def _copy(self, clean: Cleaner, *paths: Path) -> None:
        for path in paths:
            inside = path.relative_to(self._source.path)
            name = inside.as_posix().removesuffix(".gz")
            links = [part for part in (inside, *inside.parents[:-1]) if (self._source.path / part).is_symlink()]
            if links:
                self.left_out[links[-1].as_posix()] = "it is a symbolic link"
            elif path.exists() and name not in self.names:
                self._copy_one(clean, path, name)

    def _copy_one(self, clean: Cleaner, path: Path, name: str) -> None:
        target = self.folder.path / name
        try:
            target.parent.mkdir(parents=True, exist_ok=True)
            with target.open("wb") as out:
                clean(path, out)
        except (OSError, msgspec.MsgspecError, *_DAMAGE) as error:
            target.unlink(missing_ok=True)
            self.left_out[name] = getattr(error, "strerror", None) or "it is damaged"
        else:
            self.names.append(name)

    def _public(self, value: Any) -> Any:
        return without_secrets(without_cluster_details(value) if self.hides_cluster else value)

    def _clean_json(self, path: Path, out: BinaryIO) -> None:
        content = msgspec.json.decode(read_regular(path))
        if isinstance(content, dict):
            content.pop("record_sizes", None)  # the cleaned records have other sizes
        _write_indented(self._public(content), out)

    def _clean_json_lines(self, path: Path, out: BinaryIO) -> None:
        for line in _bounded_lines(path):
            if not line.endswith(b"\n"):  # the run was killed in the middle of it
                break
            out.write(msgspec.json.encode(self._public_entry(line)) + b"\n")

    def _public_entry(self, line: bytes) -> Any:
        """Clean a line of a history or of a record. Some records, such as ``backups.jsonl``, have lists as entries."""
        entry = msgspec.json.decode(line, type=dict[str, Any] | list[Any])
        if isinstance(entry, list):
            return self._public(entry)
        # The workload has made up the values of its operations, and the proof needs them as they are.
        values = {"value": entry["value"]} if "value" in entry and entry.get("process") != NEMESIS else {}
        return self._public(entry | dict.fromkeys(values)) | values

    def _clean_spec(self, path: Path, out: BinaryIO) -> None:
        content = public_spec(SPEC_FILE.load(path, Content))
        placeholders = {RUN[name].field: word for name, word in _PLACEHOLDERS.items() if content.get(RUN[name].field)}
        content |= placeholders | {"trace_url": "", "known": "", "out": RUN["out"].default, "workload_folder": ""}
        content |= dict.fromkeys(LABELS, "")  # the user wrote them for colleagues
        spec = RunSpec.of(content)
        of_scenario = command_text("run", "--scenario", SCENARIO, *spec.replay_options())
        content["command"] = spec.command_line() if spec.faults is None else of_scenario
        if self.hides_cluster:
            content["description"] = _public_description(content.get("description") or {})
        _write_indented(self._public(content), out)


def _public_description(description: dict[str, Any]) -> dict[str, Any]:
    kept = {name: description[name] for name in _PUBLIC_FACTS if name in description}
    if isinstance(stores := kept.get("stores"), list):
        kept["stores"] = [{name: store[name] for name in _PUBLIC_OF_STORE if name in store} for store in stores]
    return kept


def _write_indented(content: Any, out: BinaryIO) -> None:
    out.write(msgspec.json.format(msgspec.json.encode(content)))


def _bounded_lines(path: Path) -> Iterator[bytes]:
    """Yield the lines of a file, which may be compressed. Raises ValueError at a line that is too long."""
    with open_regular(path) as file:
        content = gzip.GzipFile(fileobj=file) if path.suffix == ".gz" else file
        while line := content.readline(_LONGEST_LINE):
            if len(line) == _LONGEST_LINE:
                raise ValueError(path)
            yield line


def _clean_log(path: Path, out: BinaryIO) -> None:
    lines = (line.decode(errors="replace").removesuffix("\n") for line in _bounded_lines(path))
    out.writelines(f"{line}\n".encode() for line in lines_without_secrets(lines))


def _public_scenario(text: str) -> str:
    """Return a scenario with placeholders for the options of access, and without its link to traces."""

    def replace(line: re.Match[str]) -> str:
        return f'{line[1]} = "{_PLACEHOLDERS[line[1]]}"' if line[1] in _PLACEHOLDERS else ""

    return without_secrets(_ACCESS_IN_SCENARIO.sub(replace, text))


def _clean_scenario(path: Path, out: BinaryIO) -> None:
    out.write(_public_scenario(b"".join(_bounded_lines(path)).decode()).encode())


def _clean_shrunk(path: Path, out: BinaryIO) -> None:
    """Write the result of ``shrink`` without the user's paths and commands, and without the messages of crashes."""
    content = msgspec.json.decode(read_regular(path))
    for variant in (content["best"], *content["tried"]):
        variant["folders"] = []
    content |= {"finding": "", "other_findings": {}, "scenario": _public_scenario(content["scenario"])}
    content["repeat"] = f"quorumquake run --scenario {SHRUNK_SCENARIO}"
    _write_indented(content, out)


def _copy_unchanged(path: Path, out: BinaryIO) -> None:
    """Copy a trace, a record of messages or a program. They have no keys or values of a user's cluster."""
    with open_regular(path) as file:
        shutil.copyfileobj(file, out)
