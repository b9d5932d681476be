"""The names that people and programs use for the columns of a table and the fields of JSON or EDN.

``--columns`` and ``--ignore-fields`` say what the names of one file mean.
"""

import functools
import re
from collections.abc import Collection, Mapping
from typing import Final

from quorumquake.harness.core.errors import UsageError, unknown_name
from quorumquake.harness.history.importers.words import OPERATIONS, operation_of, plain

# The usual names of each field, without spaces and punctuation. The first one is what ``--columns`` calls it.
_NAMES: Final = frozendict({
    "process": "process proc processid pid client clientid clientname worker workerid workername thread threadid "
    "threadname tid session sessionid connection conn actor goroutine",
    "operation": "operation op f function func action command cmd method verb optype operationtype operationname",
    "key": "key k register object obj item keyname",
    "namespace": "namespace table tablename keyspace tenant",
    "transaction": "transaction transactionid txn txnid tx txid trx trxid xid",
    "value": "value val v argument arg args input newvalue new written element payload data",
    "output": "output out returnvalue returnedvalue readvalue valueread observed balances",
    "expected": "expected expect old oldvalue expectedvalue compare previous",
    "outcome": "outcome status state ok success succeeded successful code resultcode responsecode statuscode "
    "httpstatus httpcode",
    "error": "error err errormessage errormsg exception",
    "start": "start started begin began beginning invoke invoked invocation issued sent called t0",
    "end": "end ended finish stop stopped completion t1",
    "duration": "duration latency elapsed took taken rtt runtime",
    "from": "fromaccount source sender",
    "to": "toaccount target receiver",
    "amount": "amount delta",
    "date": "",
    "node": "node server host replica region",
})
ROLES: Final = tuple(_NAMES)
_ROLE_OF: Final = frozendict({name: role for role, names in _NAMES.items() for name in names.split()})
_INSTANT: Final = ("start", "end")
# Names with several meanings. A column gets the first one that no other column has, and that its cells allow.
_EITHER: Final = frozendict({
    **dict.fromkeys(("type", "event"), ("operation", "outcome")),
    **dict.fromkeys(("request", "call"), ("operation", "start")),
    **dict.fromkeys(("response", "return", "returned", "ret"), ("end", "outcome", "output")),
    **dict.fromkeys(("done", "complete", "completed", "finished"), ("end", "outcome")),
    "result": ("outcome", "output"),
    "responsetime": ("end", "duration"),
    "from": ("from", "start"),
    "to": ("to", "end"),
    **dict.fromkeys(("time", "timestamp", "ts", "date", "datetime", "at", "when", "t", "clock"), _INSTANT),
})
# What ``--columns`` takes besides names of fields and of operations.
SETTINGS: Final[frozendict[str, tuple[str, ...]]] = frozendict({
    "order": ("times", "rows"), "missing": ("fail", "absent"), "unclear": ("info", "ok"),
    "values": ("numbers", "text"), "writes": ("plain", "cas"), "commit": ("later", "last-row"),
    "sums": ("ignored",), "written": ("invocation", "completion"),
})  # fmt: skip
_UNITS: Final = frozendict({
    "s": "s sec secs second seconds",
    "ms": "ms msec msecs milli millis millisecond milliseconds",
    "us": "us µs μs usec micro micros microsecond microseconds",
    "ns": "ns nsec nano nanos nanosecond nanoseconds",
})
UNIT_OF: Final = frozendict({name: unit for unit, names in _UNITS.items() for name in names.split()})
_OF_TIMES: Final = {"t", "time", "timestamp", "ts", "at", "date", "datetime", "utc", "epoch", "unix", "in", "since"}
_WORD: Final = re.compile(r"[A-Z]+(?![a-z])|[A-Z]?[a-zµμ]+|\d+")
# Words in the names of fields that are not read. The last such word says what a field is about.
_HINTS: Final = frozendict({
    "key": "key doc document entity resource path var variable reg queue counter set lock account topic bucket "
    "collection coll database db schema ns namespace space table tenant object obj item register record",
    "output": "answer reply retval got res resp response result output returned",
    "outcome": "applied committed swapped acquired granted acked success succeeded status",
    "remark": "node server host hostname replica peer endpoint addr address ip port leader coordinator gateway member "
    "instance pod dc datacenter zone az site via latency duration dur elapsed took rtt timeout deadline attempt "
    "attempts try tries retry retries trace span request req seq sequence index idx line log level debug "
    "note comment remark exception error err final phase stage mode consistency isolation term epoch revision rev "
    "version bytes size client thread worker process session conn connection op operation call invocation "
    "correlation rid reqid requestid traceid nonce row retried cached",
})
_HINT_OF: Final = frozendict({word: hint for hint, words in _HINTS.items() for word in words.split()})
_REMARK: Final = re.compile(r"(?i)(n|node|server|host|replica|req|request)[-_]?\d+|[\w.:/-]+:\d{2,5}|\d+(\.\d+){3}")
KEYS: Final = ("key", "key?", "namespace")  # the roles of fields that say which object is meant
SKIP: Final = "skip"  # in ``--columns``: operations that are left out

# The verdicts that a doubt calls into question, as values of ``Results.valid``.
AGAINST_VALID: Final = (True,)
AGAINST_INVALID: Final = (False,)
AGAINST_BOTH: Final = AGAINST_VALID + AGAINST_INVALID


@functools.lru_cache(maxsize=1024)
def meanings(name: str) -> tuple[str, ...]:
    """Return the roles that a field with this name may have, such as ``start`` or ``output``; empty if unknown."""
    words = _words(name)
    without_unit = [word for word in words if word not in UNIT_OF]
    for kept in (words, [word for word in without_unit if word not in _OF_TIMES], without_unit):
        if (joined := "".join(kept)) in _ROLE_OF or joined in _EITHER:
            return _EITHER.get(joined) or (_ROLE_OF[joined],)
    return ()


@functools.lru_cache(maxsize=1024)
def unit_in(name: str) -> str:
    """Return the unit that a name states, as in ``start_ms`` or ``Start (ms)``."""
    words = _words(name)
    return next((UNIT_OF[word] for word in reversed(words[1:]) if word in UNIT_OF), "")


def _words(name: str) -> list[str]:
    return [word.lower() for word in _WORD.findall(name)]


@functools.lru_cache(maxsize=1024)
def role_of(name: str) -> str:
    """Guess from its name what a field of a history entry holds, such as ``key``, ``outcome`` or ``time``.

    The result is one of ``ROLES``, ``time``, or ``remark`` for a field that does not matter. A name that only resembles
    a usual one gets a question mark, as ``key?``. The result is empty if the name says nothing.
    """
    found = meanings(name)
    words = _words(name)
    is_timely = bool(_OF_TIMES.intersection(words)) or bool(unit_in(name))
    if found == _INSTANT:
        return "time"
    if "end" in found and "output" in found:
        return "end" if is_timely else "output"
    if found:
        return {"type": "outcome", "event": "outcome", "result": "output", "call": "start"}.get(plain(name), found[0])
    hint = "remark" if is_timely else next(filter(None, map(_HINT_OF.get, reversed(words))), "")
    hint = "key" if words == ["name"] else hint
    return hint if hint in ("", "remark") else f"{hint}?"


def doubted_by_key(name: str, values: Collection[object], count: int) -> tuple[bool, ...]:
    """Return the verdicts (True: valid, False: invalid) that are in doubt if an unread field is a part of the key.

    The result is empty if the field ``name`` cannot be one. ``count`` operations have these different ``values``. If
    none repeats, no two operations would share a key. That may excuse an anomaly, but it would put every history with
    an id for each request in doubt, so a valid verdict stands.
    """
    role = role_of(name)
    is_open = role in ("", "from", "to") and not all(_REMARK.fullmatch(str(value)) for value in values)
    if len(values) < 2 or not (is_open or role in KEYS):
        return ()
    return AGAINST_INVALID if is_open and len(values) >= count else AGAINST_BOTH


class Given:
    """What the user says about a file.

    Attributes:
        columns: the value of ``--columns``.
        ignored: the value of ``--ignore-fields``.
        is_literal: whether the entries keep the names of their operations and their values, as for ``convert``.
        fields: the name and the unit of the field for each role in ``columns``. An empty name says that there is none.
        nemeses: the processes that are no clients.
    """

    def __init__(
        self, columns: Mapping[str, str] | None = None, ignored: Collection[str] = (), *, is_literal: bool = False
    ) -> None:
        """Parse ``--columns`` into fields, operations and settings. Raise a UsageError for an unknown word."""
        self.columns = columns or {}
        self.ignored = ignored
        self.is_literal = is_literal
        self.fields: dict[str, tuple[str, str]] = {}
        self.nemeses = self.columns.get("nemesis", "").split("+")
        self._operations: dict[str, str] = {}
        for meaning, name in self.columns.items():
            if meaning in SETTINGS:
                if name not in SETTINGS[meaning] and not name.isdecimal():  # a process, see ``EventOrder``
                    raise UsageError(f"--columns {meaning}={name}: {meaning} takes {' or '.join(SETTINGS[meaning])}")
            elif meaning in (*OPERATIONS, SKIP) and not meanings(meaning):
                self._operations |= dict.fromkeys(map(plain, name.split("+")), meaning)
            elif meaning != "nemesis":
                role = meaning if meaning in (*ROLES, "time") else next(iter(meanings(meaning)), "")
                if not role:
                    raise unknown_name("column in --columns", meaning, [*ROLES, *SETTINGS, "read", "write", SKIP])
                self.fields[role] = name.strip(), unit_in(meaning)

    def operation(self, name: str) -> str | None:
        """Return what the name of an operation means: one of ``OPERATIONS``, ``SKIP``, or None."""
        return self._operations.get(plain(name)) or operation_of(name)
