"""Detects the format of a file, and translates the files that are not plain."""

import contextlib
import itertools
import re
from collections.abc import Callable, Mapping
from typing import Final

from quorumquake.harness.core.encoding import UTF_16, decode
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import INVOKE
from quorumquake.harness.history.format import Format, Malformed, history_error
from quorumquake.harness.history.importers.entries import Entries
from quorumquake.harness.history.importers.jepsen import Edn
from quorumquake.harness.history.importers.json_file import JsonFile
from quorumquake.harness.history.importers.names import Given, meanings, role_of
from quorumquake.harness.history.importers.records import Plain, Syntax, Unusual, as_map
from quorumquake.harness.history.importers.spreadsheet.reader import Spreadsheet
from quorumquake.harness.history.importers.spreadsheet.rows import Table, find_table, read_rows, rows_of_records
from quorumquake.harness.history.importers.text_log import TextLog
from quorumquake.harness.history.importers.translation import TranslatedLines, Translation
from quorumquake.harness.history.importers.words import type_of
from quorumquake.harness.history.source import Source
from quorumquake.harness.system.tuning import no_garbage_collection

_SAMPLE: Final = 1 << 16  # bytes from which the format is detected
_FIRST: Final = 100  # records that show whether they are the rows of a table
# A comment, a map with a keyword, a list of maps, a tag, or an element discarded by #_.
_EDN: Final = re.compile(
    rb"[\s,]*+(?:;|\{[\s,]*+:|#[A-Za-z_:]|[\[(][\s,]*+(?:;|\{[\s,]*+(?::|\Z)|#[A-Za-z_:]|[\])]|\Z))"
)
_JSON: Final = re.compile(rb"\s*(?:\[\s*)?\{")
_WORKBOOK: Final = (b"[Content_Types].xml", b"opendocument.spreadsheet", b"xl/workbook")
_OLD_WORKBOOK: Final = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1"


def with_meaning[T](work: Callable[[Source], T], source: Source, given: Given) -> T:
    """Return ``work(source)``; if the file is not in Jepsen's words, translate it and pass the translation.

    ``work`` may run twice, because it can raise ``Unusual`` in the middle of the file.
    """
    if isinstance(source, Translation):
        return work(source)
    source.ignored_fields = given.ignored
    source.is_literal = given.is_literal
    if not given.columns and _table_in(source, given) is None:
        with contextlib.suppress(Unusual):
            return work(source)
    translation = _translate(source, given)
    source.warnings[:] = dict.fromkeys(source.warnings)  # both have read the end of the file
    return work(translation)


def other_reading(source: Translation, columns: Mapping[str, str]) -> Translation:
    """Import the original file again with ``columns`` added to ``--columns``, to try another interpretation.

    Return the new conversion to our JSON lines, with its list of ambiguities cleared.
    """
    again = Source(source.original, source.name, [])
    other = _translate(again, Given({**source.given.columns, **columns}, source.given.ignored))
    other.doubts = []
    other.timing = None
    return other


def format_of(source: Source) -> Format:
    """Return the ``Format`` that parses a history file, original or converted. Raise a UsageError if it is unknown."""
    if isinstance(source, Translation):
        return TranslatedLines(source)
    syntax = _syntax_of(source)
    return Plain(syntax, source, foreign=not isinstance(syntax, JsonFile))


def _translate(source: Source, given: Given) -> Translation:
    try:
        with no_garbage_collection():
            if (table := _table_in(source, given)) is not None:
                return Spreadsheet(source, lambda: read_rows(source, table), given, "spreadsheet")
            syntax = _syntax_of(source)
            if _has_rows(source, syntax, given):
                return Spreadsheet(source, lambda: rows_of_records(source, syntax), given, syntax.title)
            return Entries(source, syntax, given)
    except Malformed as error:
        raise history_error(source, error.at, str(error)) from None


def _table_in(source: Source, given: Given) -> Table | None:
    sample = source.read(0, _SAMPLE)
    if sample.startswith(_OLD_WORKBOOK) or (sample.startswith(b"PK") and any(name in sample for name in _WORKBOOK)):
        raise UsageError(f"{source.name} is a workbook of a spreadsheet program: save the sheet as CSV")
    return find_table(decode(sample).text, [name for name, _ in given.fields.values() if name])


def _syntax_of(source: Source) -> Syntax:
    sample = source.read(0, _SAMPLE)
    if TextLog.matches(sample):
        return TextLog()
    if _EDN.match(sample):
        return Edn()
    text = sample.lstrip()
    if not text or _JSON.match(text):
        return JsonFile()
    reason = "neither JSON nor EDN nor another known format"
    if text.startswith(b"JEPSEN"):
        reason = "this is Jepsen's binary file; use the history.edn next to it"
    elif decode(sample).encoding == UTF_16:
        reason = "it is in UTF-16, as some Windows programs write it; save it as UTF-8"
    raise history_error(source, len(sample) - len(text), reason)


def _has_rows(source: Source, syntax: Syntax, given: Given) -> bool:
    """Whether a JSON or EDN file is really a table: one record for each operation, with its start and end."""
    head = Source(source, source.name, [])
    records = itertools.islice((each for block in syntax.records(head) for each in block.values), _FIRST)
    try:
        maps = list(map(as_map, records))
    except ValueError:
        return False
    clocks = {name for each in maps for name in each if {"start", "end", "duration"}.intersection(meanings(name))}
    clocks |= {name for role, (name, _) in given.fields.items() if role in ("start", "end", "duration")}
    types = (each[name] for each in maps for name in each if role_of(name) not in ("error", "value", "output", "key"))
    has_invocations = INVOKE in map(type_of, types)
    has_types = any(type_of(each.get("type")) for each in maps) and "duration" not in given.fields
    return len(clocks) > 1 and not has_invocations and not has_types
