"""Finds what each field of an entry means: by its name, or by ``--columns``.

The fields that are not read stay in ``ext``, and the result names them. One that may say something else than the fields
that are read raises a doubt.
"""

import math
from collections import Counter
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.op import INVOKE, OK
from quorumquake.harness.history.format import FIELDS
from quorumquake.harness.history.importers import words
from quorumquake.harness.history.importers.names import (
    AGAINST_BOTH,
    AGAINST_INVALID,
    AGAINST_VALID,
    KEYS,
    Given,
    doubted_by_key,
    role_of,
    unit_in,
)
from quorumquake.harness.history.importers.records import UNDERSTOOD
from quorumquake.harness.history.importers.spreadsheet.dates import instant_of
from quorumquake.harness.history.importers.translation import Doubt, Doubts

_STANDARD: Final = frozendict({"operation": "f", "value": "value", "key": "key", "time": "time", "error": "error"})
_SHAPES: Final = 1000  # sets of names whose meaning is remembered
_WATCHED: Final = 256  # fields whose values are compared


class FieldRoles(NamedTuple):
    """The roles of the fields in all entries that have one set of field names.

    Attributes:
        named: the field of each role that has one.
        types: the fields that may have the type; the first that has one counts.
        clients: the fields that together name the process.
        others: the fields that are not read, without those that mean nothing.
    """

    named: dict[str, str]
    types: list[str]
    clients: list[str]
    others: list[str]

    def cells(self, record: Mapping[str, Any]) -> dict[str, Any]:
        """Return the values of an entry by their roles."""
        return {role: record[name] for role, name in self.named.items()}


def moment_of(name: str, value: Any) -> tuple[str, float] | None:
    """Parse a field's value as a time, and return ``(scale, time)``; None if it is no time.

    For a number, the scale is the unit in ``name``, if any. For a date it is ``zoned`` or ``local``, and the time is in
    ns since 1970. Only times on one scale can be compared.
    """
    if isinstance(value, str):
        try:
            value = int(value) if value.isdigit() else float(value)
        except ValueError:
            return instant_of(value)
    return (unit_in(name), value) if type(value) is int or (type(value) is float and math.isfinite(value)) else None


class Fields:
    """Assigns roles to the fields of one file, and watches the unread fields for reasons to doubt a verdict.

    Attributes:
        unread: the clients' fields that are not read, in the order of their appearance.
        renamed: for each role, the fields that are read although they do not have Jepsen's name.
        clocks: the fields that have given a start or an end.
    """

    def __init__(self, given: Given, doubts: Doubts) -> None:
        self._given = given
        self._doubts = doubts
        self._ignored = UNDERSTOOD.union(given.ignored)
        self._layouts: dict[tuple[str, ...], FieldRoles] = {}
        self._unseen = {name: role for role, (name, _) in given.fields.items() if name}
        self.unread: dict[str, None] = {}
        self.renamed: dict[str, dict[str, None]] = {}
        self.clocks: dict[str, None] = {}
        self._values: dict[str, set[Any]] = {}  # of each field at the beginning of operations
        self._counts = Counter[str]()  # of these operations
        self._changing: set[str] = set()  # fields that differ between an invocation and its completion
        self._answers: dict[str, str] = {}  # fields that may have a result or an outcome, with that role
        self._of_others: set[str] = set()  # fields of entries that return nothing
        self._operations = 0
        self._has_results = False

    def layout(self, names: tuple[str, ...]) -> FieldRoles:
        """Return which of an entry's field ``names`` has which role, such as process or value. The result is cached."""
        if (layout := self._layouts.get(names)) is None:
            if len(self._layouts) > _SHAPES:
                self._layouts.clear()
            layout = self._layouts[names] = self._assign(names)
        return layout

    def _assign(self, names: tuple[str, ...]) -> FieldRoles:
        given = self._given.fields
        named = {role: name for role, (name, _) in given.items() if name in names}
        self._unseen = {name: role for name, role in self._unseen.items() if name not in names}
        free = [name for name in names if name not in self._ignored and name not in named.values()]
        named |= {role: name for role, name in _STANDARD.items() if role not in given and name in free}

        def others(role: str) -> list[str]:
            return [name for name in free if role_of(name) == role and name not in FIELDS and role not in given]

        for role in _roles_to_find(names, named):
            if found := others(role):
                named.setdefault(role, found[0])
        if "start" in named and "return" in free:
            named.setdefault("end", "return")  # as in Porcupine
        types = ["type"] if "type" in free else others("outcome")
        has_process = "process" in named or ("process" in names and "process" not in given)
        clients = [named.get("process", "process")] if has_process else sorted(others("process"))
        read = {*named.values(), *clients, *types, "ext"} - {named.get(role) for role in ("start", "end")}
        for role, name in [*named.items(), *(("process", name) for name in clients)]:
            if name in read and name not in FIELDS:
                self.renamed.setdefault(role, {})[name] = None
        if named.get("outcome"):
            types.append(named["outcome"])
        return FieldRoles(named, types, clients, [name for name in free if name not in read])

    def moment(self, record: Mapping[str, Any], layout: FieldRoles, role: str) -> tuple[str, float] | None:
        """Return a record's ``start``, ``end`` or ``time`` (the ``role``) as ``(scale, time)``; None if it has none.

        The scale is a number's unit, or ``zoned`` or ``local`` for a date. For ``time``, only fields that the importer
        otherwise ignores count, such as ``timestamp``.
        """
        if role == "time":
            names = [name for name in layout.others if role_of(name) == role]
        else:
            names = [layout.named[role]] if role in layout.named else []
        for name in names:
            if (moment := moment_of(name, record[name])) is not None:
                self.clocks[name] = None
                return moment
        return None

    def note(self, record: Mapping[str, Any], layout: FieldRoles, asked: Mapping[str, Any] | None) -> None:
        """Collect the values of a client entry's fields that the import ignores; note which differ from its invocation.

        ``asked`` is the record of that invocation; None if the entry is not the completion of one.
        """
        if asked is None:
            self._operations += 1
        for name in layout.others:
            if (value := record[name]) is None:
                continue
            self.unread[name] = None
            if asked is not None and (name in asked or role_of(name) not in KEYS):
                if value != asked.get(name):
                    self._changing.add(name)
            elif type(value) in (bool, int, float, str, list) and (
                name in self._values or len(self._values) < _WATCHED
            ):
                self._values.setdefault(name, set()).add(str(value) if type(value) is list else value)
                self._counts[name] += 1

    def compare(
        self, record: Mapping[str, Any], layout: FieldRoles, entry_type: str, word: str | None, own: Any
    ) -> None:
        """Remember which ignored fields of a record may hold the real result, value or outcome of its operation.

        Args:
            record: the fields of the entry.
            layout: their roles.
            entry_type: ``invoke``, ``ok``, ``fail`` or ``info``.
            word: the standard name of the operation, if it has one.
            own: the value that was read for the entry, without its key.
        """
        is_answer = entry_type == OK and (word in words.RETURNS or word in words.IDS)
        self._has_results |= is_answer and own is not None
        if not is_answer:
            self._of_others.update(layout.others)
        if entry_type not in (INVOKE, OK):
            return
        for name in layout.others:
            value = record[name]
            role = role_of(name).rstrip("?")
            is_same = any(type(value) is type(it) and value == it for it in (None, own, record.get("value")))
            if is_same or name in self.clocks:
                continue
            said = words.type_of(value)
            may_be_outcome = role == "outcome" or (role == "output" and not is_answer)
            is_no = word in ("cas", "acquire") and (value is False or (value == 0 and may_be_outcome))
            if entry_type == OK and ((may_be_outcome and said not in (OK, None)) or (is_no and role != "remark")):
                self._answers.setdefault(name, "outcome")
            elif said == OK and type(value) is not int:
                continue
            elif is_answer and role in ("output", "value", ""):
                if own is None or (role == "output" and not isinstance(value, dict)):
                    self._answers.setdefault(name, "output")
            elif own is None and role in ("output", "value", "") and word in ("write", "cas", "add", "enqueue"):
                self._answers.setdefault(name, "output" if entry_type == OK else "value")

    def add_doubts(self, *, keyed: bool, transactional: bool, has_processes: bool) -> None:
        """Record an ambiguity for each ignored field that may be a key, client, transaction, result or outcome.

        Args:
            keyed: whether the operations have keys already.
            transactional: whether some operations are transactions.
            has_processes: whether the file needs no further field to tell its clients apart.

        Raises:
            UsageError: ``--columns`` names a field that the file does not have.
        """
        if self._unseen:
            name, role = next(iter(self._unseen.items()))
            raise UsageError(f"--columns {role}={name}: no entry has a field {name!r}")
        self._doubt_answers()
        doubts = self._doubts
        given = self._given.fields
        keys: dict[str, Doubt] = {}
        for name, values in self._values.items():
            role = role_of(name)
            count = self._counts[name]
            lacks = [None] if count < self._operations and role in KEYS else []
            if role == "transaction" and len(values) < count and not transactional:
                doubts.append(Doubt(_unread([name], "which operations form a transaction: record one txn"), None))
            elif not has_processes and not role and len(values) < count and bool not in map(type, values):
                doubts.append(Doubt(_unread([name], f"the client: say --columns process={name}"), None, AGAINST_VALID))
            if name in self._changing or float in map(type, values) or (transactional and not role):
                continue
            if against := doubted_by_key(name, [*values, *lacks], count):
                keys[name] = Doubt(_unread([name], "which key is meant: say {}"), None, against)
                if role == "key" and not keyed:
                    doubts.append(
                        Doubt(keys[name].question.replace("{}", f"--columns key={name}"), None, AGAINST_VALID)
                    )
        if (role := "namespace" if keyed else "key") not in given:
            doubts.of_keys(keys, role)

    def _doubt_answers(self) -> None:
        for name, role in self._answers.items():
            if role not in self._given.fields:
                question = _unread([name], f"the {role}: say --columns {role}={name}")
                named = role_of(name)
                is_only_result = role == "output" and not self._has_results and name not in self._of_others
                if named in ("output", "value", "outcome") or is_only_result:
                    self._doubts.append(Doubt(question, None, AGAINST_VALID))
                self._doubts.append(Doubt(question, {role: name}, AGAINST_BOTH if named else AGAINST_INVALID))

    def doubt_of_times(self, *, has_time: bool) -> Doubt | None:
        """Return a question for the user if ignored fields may say when operations ran; else None.

        It is for a file without invocations, and puts a valid verdict in doubt.
        """
        times = [name for name in self.unread if role_of(name) in ("start", "duration") or name in self.clocks]
        numbers = [
            name
            for name, values in self._values.items()
            if role_of(name) in ("", "time", "remark") and len(values) > 1
            if all(moment_of("", value) for value in values)
        ]
        if any(role_of(name) != "end" for name in times) or (times and has_time) or len(times + numbers) > 1:
            meaning = "when operations ran: record start and end in one unit, without overlaps in a process"
            return Doubt(_unread(list(dict.fromkeys(times + numbers)), meaning), None, AGAINST_VALID)
        return None


def _roles_to_find(names: tuple[str, ...], named: Mapping[str, str]) -> list[str]:
    """Return the roles that a synonym may fill, given an entry's field ``names`` and the roles ``named`` so far."""
    roles = ["operation", "expected", "start", "end"]
    if "key" in named:
        roles.append("namespace")
    if "value" not in named:
        roles += ["value", "amount", "from", "to"]
    if "type" not in names:
        roles.append("error")
    return roles


def _unread(names: list[str], meaning: str) -> str:
    fields = f"the fields {words.first_few(names)} are" if names[1:] else f"the field {names[0]} is"
    return f"{fields} not read, but may say {meaning}, or use --ignore-fields {','.join(names)}"
