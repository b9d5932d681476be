"""Removes private keys and passwords from text and JSON, and what a user's cluster reveals of itself."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Any, Final

from quorumquake.checkers.run.server_exits import CRASH, UNREADABLE

REMOVED: Final = "REMOVED"
HIDDEN_CRASH: Final = "A server ended by itself. Its message is left out."

_SENSITIVE: Final = (
    r"(?:pass(?:word|wd|phrase)|secret|token|credentials?|authorization|(?:access|api|private|secret|shared)[-_]?key)"
)
_SENSITIVE_FIELD: Final = re.compile(f"{_SENSITIVE}$", re.IGNORECASE)
# A log quotes a server's configuration as JSON within a string, so the quotes of a value may have backslashes.
_VALUE: Final = r"""(?:(?P<quote>\\*["']).*?(?:(?<!\\)(?P=quote)|$)|(?:Bearer |Basic )?[^\s\]]+)"""
_NAMED_SECRET: Final = re.compile(
    rf"""(?P<name>{_SENSITIVE}\\*["']? *[=:] *(?:Some\()?|--[\w-]{{0,40}}{_SENSITIVE} +){_VALUE}""",
    re.IGNORECASE | re.MULTILINE,
)
_IN_URL: Final = re.compile(r"(://[^\s/:@]{0,200}:)[^\s/]{1,500}@")
_HINTS: Final = re.compile("pass|secret|token|credential|authorization|access|api|private|shared|@")
_KEY_BEGIN: Final = re.compile(r"-----BEGIN [A-Z0-9 ]{0,30}PRIVATE KEY")
_KEY_END: Final = re.compile(r"-----END [A-Z0-9 ]{0,30}PRIVATE KEY-*")
_KEY_LINES: Final = 120  # a key whose end is missing is no longer than this

_BOUNDS: Final = re.compile(r"(?:start|end)[ _-]?key.*|(?<=not in region).+", re.IGNORECASE | re.DOTALL)
_ERROR_WORD: Final = re.compile(r"[a-z-]{1,40}")
# The fields in the files of a run that quote a cluster: its logs, its errors, its commands, the bounds of its regions.
_QUOTING: Final = frozenset(("lines", "start_key", "end_key", "client_said", "warnings", "failure", "note", "details"))
_PUBLIC_MEASUREMENTS: Final = ("counts", "afterwards", "region")  # of a fault: our own requests, and an id


def lines_without_secrets(lines: Iterable[str]) -> Iterator[str]:
    """Yield the lines without private keys in PEM, passwords in URLs, and the values of names such as ``password``."""
    key_lines_left = 0
    for line in lines:
        if key_lines_left:
            key_lines_left = 0 if _KEY_END.search(line) else key_lines_left - 1
            yield REMOVED
        elif begin := _KEY_BEGIN.search(line):
            key_lines_left = 0 if _KEY_END.search(line) else _KEY_LINES
            yield _without_passwords(line[: begin.start()]) + REMOVED
        else:
            yield _without_passwords(line)


def _without_passwords(line: str) -> str:
    if not _HINTS.search(line.lower()):  # much faster than the patterns
        return line
    return _NAMED_SECRET.sub(rf"\g<name>\g<quote>{REMOVED}\g<quote>", _IN_URL.sub(rf"\1{REMOVED}@", line))


def without_secrets(value: Any) -> Any:
    """Return a text, or a copy of any JSON value, without the secrets that ``lines_without_secrets`` removes."""
    if isinstance(value, str):
        return "\n".join(lines_without_secrets(value.split("\n")))
    if isinstance(value, list):
        are_lines = all(isinstance(each, str) for each in value)
        return list(lines_without_secrets(value) if are_lines else map(without_secrets, value))
    if isinstance(value, dict):
        return {
            name: REMOVED if isinstance(each, str) and _SENSITIVE_FIELD.search(name) else without_secrets(each)
            for name, each in value.items()
        }
    return value


def without_cluster_details(value: Any) -> Any:
    """Return a copy of a JSON value of a run folder without the servers' messages and the bounds of regions."""
    if isinstance(value, str):
        return _BOUNDS.sub(f" {REMOVED}", value)
    if isinstance(value, list):
        return [without_cluster_details(each) for each in value]
    if not isinstance(value, dict):
        return value
    kept = {name: without_cluster_details(each) for name, each in value.items() if name not in _QUOTING}
    if error := kept.get("error"):
        word = str(error[0] if isinstance(error, list) else error)
        kept["error"] = word if _ERROR_WORD.fullmatch(word) else REMOVED
    if isinstance(measured := kept.get("measured"), dict):
        kept["measured"] = {name: measured[name] for name in _PUBLIC_MEASUREMENTS if name in measured}
    if _is_about_crash(kept):
        kept.pop("facts", None)
        kept |= {name: HIDDEN_CRASH for name in ("explanation", "sentence", "text") if name in kept}
    return kept


def _is_about_crash(table: dict[str, Any]) -> bool:
    """Return whether an anomaly, an incident or an entry of ``--known`` may quote the last message of a server."""
    names = table.get("anomalies")
    names = [table.get("name"), table.get("anomaly"), *(names if isinstance(names, list) else ())]
    return CRASH in names or UNREADABLE in names
