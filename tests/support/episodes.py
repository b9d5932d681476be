"""Episodes that were recorded on a real TiDB v8.5.8, and a way to plant a mistake in one."""

import gzip
from functools import cache
from pathlib import Path

import msgspec

from quorumquake.checkers.schema.checker import SchemaChecker
from quorumquake.harness.records.schema.entries import SCHEMA_RECORD, Statement

FOLDER = Path(__file__).parents[1] / "checkers" / "schema" / "episodes"


@cache
def recorded(name):
    return tuple(SCHEMA_RECORD.parse(gzip.decompress((FOLDER / f"{name}.jsonl.gz").read_bytes()).splitlines(True)))


def lines_of(entries):
    return [msgspec.json.encode(entry) + b"\n" for entry in entries]


def judge(entries, faults=(), named=()):
    return SchemaChecker(SCHEMA_RECORD.parse(lines_of(entries)), named).judge(faults)


def statements(entries, intent):
    """The statements with this class of intent, by their end."""
    return [entry for entry in entries if isinstance(entry, Statement) and isinstance(entry.intent, intent)]


def with_answer(entries, statement, **changes):
    """The entries, with other values in one of them."""
    return [msgspec.structs.replace(entry, **changes) if entry is statement else entry for entry in entries]
