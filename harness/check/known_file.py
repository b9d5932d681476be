"""Reads the file of accepted anomalies, and drafts its entries from a run."""

import datetime as dt
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.checkers.anomalies import anomaly_names, failing_option
from quorumquake.checkers.run.server_exits import CRASH, UNREADABLE
from quorumquake.harness.config.toml_file import read_toml
from quorumquake.harness.core.errors import UsageError, require_names, similar_name, unknown_name
from quorumquake.harness.core.known import KnownAnomaly, contains, without_numbers
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.records.results import Results
from quorumquake.reports.words.known import draft_entry
from quorumquake.reports.words.verdicts import describe_anomaly, split_explanation

_KEYS: Final = frozendict({
    "anomaly": 'the name of the anomaly, such as "server-crash"',
    "text": "a part of its explanation",
    "link": 'the bug report, such as "https://github.com/tikv/tikv/issues/12345"',
    "until": "the last day on which you accept it, such as 2027-03-31",
})
_ALIKE: Final = 0.8  # of two names, from 0 to 1: one of them is a typing error
_LONGEST: Final = 300  # characters of a drafted text

# Reading.


def read_known(path: Path) -> tuple[KnownAnomaly, ...]:
    """Read the accepted anomalies from a TOML file, and mark those whose last day has passed as expired.

    Raises:
        UsageError: the file cannot be read, or an entry is wrong or not complete.
    """
    content = read_toml(path)
    for name in content:
        if name != "known":
            raise UsageError(f"{path}: {unknown_name('key', name, ['known'])} Write each entry below a line [[known]]")
    tables = content.get("known", [])
    if not isinstance(tables, list) or not all(isinstance(table, dict) for table in tables):
        raise UsageError(f"{path}: write each entry below a line [[known]], with two brackets on each side")
    return renewed([_entry(table, f"{path}: entry {number}") for number, table in enumerate(tables, start=1)])


def renewed(entries: Sequence[KnownAnomaly]) -> tuple[KnownAnomaly, ...]:
    """Return the entries with ``expired`` set on each one whose last day is before today."""
    today = dt.date.today()  # noqa: DTZ011 (the date that people see on their calendar)
    return tuple(replace(entry, expired=dt.date.fromisoformat(entry.until) < today) for entry in entries)


def _entry(table: Mapping[str, Any], where: str) -> KnownAnomaly:
    require_names("key", table, _KEYS, f"{where}: ")
    if isinstance(table.get("anomaly"), str) and table["anomaly"]:
        where += f" ({table['anomaly']})"
    values = {name: table.get(name, "") for name in _KEYS}
    if isinstance(values["until"], dt.date):
        values["until"] = values["until"].isoformat()[:10]
    for name, value in values.items():
        if not isinstance(value, str):
            raise UsageError(f"{where}: {name} must be {_KEYS[name]}, not {value!r}")
        if not value.strip():
            raise UsageError(f"{where}: {name} is missing; write {_KEYS[name]}")
    _require_name(values["anomaly"], where)
    is_general = values["anomaly"] in _ANY_EXIT and contains(_ANY_EXIT[values["anomaly"]], _generalised(values["text"]))
    if is_general or not re.search(r"\w{3}", values["text"]):
        raise UsageError(f"{where}: the text {values['text']!r} would cover every such anomaly; write {_KEYS['text']}")
    try:
        dt.date.fromisoformat(values["until"])
    except ValueError:
        raise UsageError(f"{where}: until must be a date such as 2027-03-31, not {values['until']!r}") from None
    return KnownAnomaly(**values)


def _require_name(name: str, where: str) -> None:
    """Raise a UsageError for a misspelt name. Workloads of users can have anomalies of their own."""
    if describe_anomaly(name)[1]:
        return
    names = anomaly_names()
    near = similar_name(name, names, _ALIKE) or next((each for each in names if name in each), "")
    if near:
        raise UsageError(f"{where}: unknown anomaly {name!r}; did you mean {near!r}?")


# Drafting.


def draft_entries(results: Results) -> str:
    """Return draft TOML entries for ``--known`` that accept the anomalies in the results; empty if there are none.

    The user must add the link to the bug report and the expiry date.
    """
    entries: dict[tuple[str, str], bool] = {}
    for verdict in results.verdicts:
        for anomaly in verdict.anomalies if verdict.valid is not True else ():
            entries[anomaly.name, general_text(anomaly)] = verdict.rest is True
    entries |= {(each.name, general_text(each)): True for each in results.only_reported()}
    return "\n".join(draft_entry(name, text, finds_all=finds_all) for (name, text), finds_all in entries.items())


# What follows the sentence about a crash: the line of the log, here without its time, level and file.
_LOG_LINE: Final = re.compile(r"\(exit code [^)]*\)[^:]*: (?:.*?\[FATAL\] \[[^]]*\] )?(.+)", re.DOTALL)
_NO_PANIC: Final = re.compile(r"\[[\d/]+ [^]]+\] \[(?!FATAL)")  # the last lines of a log that does not say why
_ANY_EXIT: Final = frozendict({  # what the explanations of all such anomalies say
    CRASH: "the server kv* pd* crashed at * s before the first operation (exit code *) and was down until the end; it "
    "was started again at * s",
    UNREADABLE: "the server kv* pd* gave up * times while it started, first at * s (exit code *) and was down until "
    "the end",
})
_LOCATION: Final = re.compile(r"\[location=[^]]+\]")


def general_text(anomaly: Anomaly) -> str:
    """Return the explanation of an anomaly with ``*`` for everything that will be different in the next run.

    It is empty for a crash whose reason is not known: the text would cover every other crash.
    """
    if failing_option(anomaly.name):  # its first sentence has all that repeats
        return split_explanation(anomaly)[0].partition(". ")[0]
    if anomaly.name not in _ANY_EXIT:
        return _generalised(split_explanation(anomaly)[0].removeprefix(f"In epoch {anomaly.epoch}, "))
    line = _LOG_LINE.search(anomaly.explanation)
    if line is None or _NO_PANIC.match(line[1]):
        return ""  # any other crash would have the same text
    message, backtrace, _ = line[1].partition(" [backtrace=")
    location = _LOCATION.search(line[1]) if backtrace else None
    return _generalised(message) + (f" * {location[0]}" if location else "")


def _generalised(text: str) -> str:
    return without_numbers(text)[:_LONGEST].rstrip()
