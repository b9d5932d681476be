"""The fields of JSON and EDN that ``Op`` does not have.

Under their usual names, the client and the times of an operation are read. All other fields stay in ``ext`` and are
named in the result. If one of them seems to say something else than the fields that are read, it raises a doubt.
"""

from __future__ import annotations

import functools
import math
import re
from collections.abc import Collection, Iterator, Mapping
from datetime import UTC, datetime
from typing import Any, Final, Literal, NamedTuple

from quorumquake.harness.core.op import FINAL, INVOKE, OK, Op

Role = Literal["client", "start", "end", "time", "duration", "result", "value", "outcome", "key", "transaction", ""]

_NAMES: Final[Mapping[Role, str]] = {
    "client": "client proc process pid session thread tid worker",
    "start": "start started begin began begun call called invoke invoked invocation sent send issued request req t0",
    "end": "end ended finish finished complete completed completion done stop received recv response resp t1",
    "time": "time timestamp ts t at when datetime date clock",
    "duration": "duration dur latency elapsed took rtt",
    "result": "result output out ret retval return returned answer reply got",
    "value": "value val v input arg args argument data payload amount delta element",
    "outcome": "status outcome success succeeded ok applied committed swapped code statuscode httpstatus",
    "key": "key k register reg object obj variable var resource path row table queue counter set lock account",
    "transaction": "txn tx transaction txid txnid xid",
}
_ROLES: Final[Mapping[str, Role]] = {name: role for role, names in _NAMES.items() for name in names.split()}
_TIMELY: Final = frozenset(("time", "timestamp", "ts", "t", "at", "utc"))
_UNITS: Final = frozenset(("s", "sec", "secs", "seconds", "ms", "millis", "us", "micros", "ns", "nanos"))
_FILLERS: Final = _TIMELY | _UNITS | {"id", "name", "no", "num", "number"}
_WORD: Final = re.compile(r"[A-Z]?[a-z0-9]+|[A-Z]+(?![a-z])")
_FAILURE: Final = re.compile(r"fail|err|abort|time.?d?.?out|unknown|reject|refus|conflict|roll|false|^no$|^[45]\d\d$")
_UNDERSTOOD: Final = frozenset(("index", "process", "node", FINAL, "final?"))
_READS: Final = frozenset(("read", "get", "dequeue", "drain"))
_WITHOUT_VALUE: Final = frozenset(("acquire", "release"))
_SCALARS: Final = (int, float, str)


class Doubt(NamedTuple):
    """A field that may change the verdict.

    Attributes:
        names: the fields.
        meaning: what they seem to say, and how to say it instead.
        excuses: whether they may also explain anomalies away; otherwise they can only show more.
    """

    names: tuple[str, ...]
    meaning: str
    excuses: bool


class Moment(NamedTuple):
    """A point in time. Only those on the same ``scale`` can be compared."""

    scale: str
    at: float


def _words(name: str) -> list[str]:
    return [word.lower() for word in _WORD.findall(name)]


@functools.lru_cache(maxsize=1024)
def role_of(name: str) -> Role:
    """Return what a field of this name usually means: ``startedAt`` and ``begin_ns`` are starts."""
    words = _words(name)
    core = "".join(word for word in words if word not in _FILLERS)
    if not core:
        return "time" if _TIMELY.intersection(words) else ""
    role = _ROLES.get(core.removesuffix("time")) or _ROLES.get(core.removesuffix("id"), "")
    is_time, is_id = bool((_TIMELY | _UNITS).intersection(words)), words[-1] == "id" or core.endswith("id")
    if core in ("return", "returned") and is_time:
        return "end"
    if role in ("start", "end", "time"):
        return "" if is_id or (core in ("request", "req", "response", "resp") and not is_time) else role
    return "" if is_time and role != "duration" else role


def moment_of(name: str, value: Any) -> Moment | None:
    """Return the time in a field: a number, or a date with a time as in ISO 8601."""
    if isinstance(value, str):
        try:
            value = int(value) if value.isdigit() else float(value)
        except ValueError:
            try:
                date = datetime.fromisoformat(value)
            except ValueError:
                return None
            return Moment("zoned" if date.tzinfo else "local", date.replace(tzinfo=date.tzinfo or UTC).timestamp())
    if type(value) is int or (type(value) is float and math.isfinite(value)):
        return Moment(_unit(name), value)
    return None


@functools.lru_cache(maxsize=1024)
def _unit(name: str) -> str:
    return next((word for word in _words(name) if word in _UNITS), "")


class OtherFields:
    """Collects what the other fields of the clients' entries say.

    Attributes:
        names: all of them, in the order of their appearance.
        clients: those that are read as the process.
        clocks: those that have the time of an entry.
        moments: the times that they give, by the position of the entry.
    """

    def __init__(self, ignored: Collection[str] = (), *, alone: bool = False) -> None:
        self._ignored = _UNDERSTOOD.union(ignored)
        self._alone = alone
        self._has_time = False
        self.names: dict[str, None] = {}
        self.clients: dict[str, None] = {}
        self.clocks: dict[str, None] = {}
        self.moments: dict[int, Moment] = {}
        self._doubts: dict[str, Doubt] = {}
        self._values: dict[str, set[Any]] = {}  # of some fields
        self._repeated: dict[str, None] = {}  # fields that had a value twice

    def ignores(self, name: str) -> bool:
        """Whether a field of this name means nothing here."""
        return name in self._ignored

    def client_in(self, ext: Mapping[str, Any]) -> int | str | None:
        """Return the client of an entry without a process. A client with several threads has several processes."""
        found = {
            name: value
            for name, value in sorted(ext.items())
            if role_of(name) == "client" and name not in self._ignored and type(value) in (int, str)
        }
        self.clients |= dict.fromkeys(found)
        return "/".join(map(str, found.values())) if len(found) > 1 else next(iter(found.values()), None)

    def note(self, op: Op, *, has_time: bool) -> None:
        """Look at the other fields of a client's entry."""
        ext = {name: it for name, it in (op.ext or {}).items() if name not in self._ignored and it is not None}
        roles: dict[str, Role] = {name: role_of(name) for name in ext}
        if "return" in roles and "start" in roles.values():
            roles["return"] = "end"  # as in Porcupine
        for name, value in ext.items():
            self.names[name] = None
            role = roles[name]
            if role in ("result", "value", "outcome") and name not in self._doubts:
                self._compare(name, role, value, op)
            elif type(value) in _SCALARS and _is_counted(role, op, alone=self._alone):
                values = self._values.setdefault(name, set())
                if value in values:
                    self._repeated[name] = None
                values.add(value)
        if self._alone:
            self._has_time |= has_time
            self._time(op.index - 1, ext, roles, "start")
            self._time(op.index, ext, roles, "end")
        elif not has_time:
            self._time(op.index, ext, roles, "time")
            self._time(op.index, ext, roles, "start" if op.type == INVOKE else "end")

    def _time(self, position: int, ext: Mapping[str, Any], roles: Mapping[str, Role], role: Role) -> None:
        for name in ext:
            if roles[name] == role and (moment := moment_of(name, ext[name])) is not None:
                self.moments[position] = moment
                self.clocks[name] = None
                return

    def _compare(self, name: str, role: Role, value: Any, op: Op) -> None:
        """Raise a doubt if the field has a value or an outcome that the entry itself does not have."""
        own = op.value[1] if isinstance(op.value, list) and len(op.value) == 2 else op.value
        if op.type not in (INVOKE, OK) or any(type(value) is type(it) and value == it for it in (op.value, own)):
            return
        if op.type == OK and (role == "outcome" or (role == "result" and op.f not in _READS)) and _is_failure(value):
            self._doubts[name] = Doubt((name,), "that an operation was not ok: correct its type", excuses=True)
        elif role != "outcome" and value is not True and str(value).lower() != OK and op.f not in _WITHOUT_VALUE:
            is_answer = op.type == OK and op.f in _READS
            is_read_as_nil = own is None and (is_answer or op.f not in _READS)
            if is_read_as_nil or (role == "result" and is_answer and not isinstance(value, dict)):
                self._doubts[name] = Doubt((name,), "what was read or written: rename it to value", excuses=True)

    def doubts(self, *, has_processes: bool, has_invocations: bool) -> Iterator[Doubt]:
        """Yield the doubts about the whole file."""
        yield from self._doubts.values()
        unread = {name: values for name, values in self._values.items() if name not in self.clients}
        for name, values in unread.items():
            if role_of(name) == "key" and len(values) > 1:
                yield Doubt((name,), "which key is meant: rename it to key", excuses=True)
            elif role_of(name) == "transaction" and name in self._repeated:
                yield Doubt((name,), "which operations form a transaction: record them as one txn", excuses=True)
            elif not has_processes and not role_of(name) and name in self._repeated:
                yield Doubt((name,), "which client ran an operation: rename it to process", excuses=False)
        if not has_invocations:
            times = [name for name in self.names if role_of(name) in ("start", "duration") or name in self.clocks]
            numbers = [name for name, values in unread.items() if role_of(name) in ("", "time") and _is_clock(values)]
            has_start = any(role_of(name) != "end" for name in times) or (times and self._has_time)
            if has_start or len(times + numbers) > 1:
                meaning = "when operations ran: record start and end in one unit, without overlaps in a process"
                yield Doubt(tuple(dict.fromkeys(times + numbers)), meaning, excuses=False)


def _is_counted(role: Role, op: Op, *, alone: bool) -> bool:
    """Whether the values of a field with this role say something."""
    if role == "key":
        is_pair = op.f == "cas" and isinstance(op.value, list) and not any(isinstance(it, list) for it in op.value)
        is_asked = op.type == INVOKE and op.f in _READS  # its value says nothing yet
        return not is_asked and (is_pair or not isinstance(op.value, (list, dict)))
    if role == "transaction":
        return op.type == OK and op.f != "txn" and not isinstance(op.value, dict)
    return alone and role in ("", "time")


def _is_failure(value: Any) -> bool:
    return type(value) in (bool, int, str) and _FAILURE.search(str(value).lower()) is not None


def _is_clock(values: Collection[Any]) -> bool:
    return len(values) > 1 and all(moment_of("", value) is not None for value in values)
