"""The files of ``--placement-rules`` and ``--pd-priorities``, in PD's own JSON, and what a run stores of them."""

import itertools
import re
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Annotated, Any, Final, Literal

import msgspec
from msgspec.structs import replace

from quorumquake.harness.config.option_types import FILE
from quorumquake.harness.core.encoding import decode
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.text import listed, printable
lazy from quorumquake.harness.core.input_limits import YAML_SIZE, read_bytes

Role = Literal["leader", "voter", "follower", "learner"]

_MOST_REPLICAS: Final = 50  # a cluster in Docker has no more stores
_LOAD: Final = "pd-ctl config placement-rules rule-bundle load"


class Constraint(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A condition on one label of a store."""

    key: str
    op: Literal["in", "notIn", "exists", "notExists"]
    values: list[str] | None = None

    def admits(self, labels: Mapping[str, str]) -> bool:
        """Return whether a store with these labels meets it. Like PD, ignore the case of the name."""
        value = next((value for name, value in labels.items() if name.lower() == self.key.lower()), "")
        is_met = bool(value) and (self.op in ("exists", "notExists") or value in (self.values or ()))
        return is_met == (self.op in ("in", "exists"))

    def __str__(self) -> str:
        """The condition in words."""
        verb = {"in": "is", "notIn": "is not", "exists": "is set", "notExists": "is not set"}[self.op]
        return f"{self.key} {verb} {' or '.join(self.values or ())}".rstrip()


class Rule(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A placement rule, with the fields that PD has."""

    id: Annotated[str, msgspec.Meta(min_length=1)]
    role: Role
    count: Annotated[int, msgspec.Meta(ge=1, le=_MOST_REPLICAS)]
    label_constraints: list[Constraint] | None = None
    location_labels: list[str] | None = None
    isolation_level: str = ""
    group_id: str = ""
    index: int = 0
    override: bool = False
    start_key: str = ""
    end_key: str = ""
    is_witness: bool = False
    version: int = 0
    create_timestamp: int = 0

    def admits(self, labels: Mapping[str, str]) -> bool:
        """Return whether a store with these labels may have a replica of this rule."""
        return all(constraint.admits(labels) for constraint in self.label_constraints or ())


class _Bundle(msgspec.Struct, forbid_unknown_fields=True):
    group_id: str
    rules: list[Rule] | None
    group_index: int = 0
    group_override: bool = False


class PlacementRules(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """The rules in the user's ``file`` that PD would apply to all keys, and the names of those for TiFlash."""

    file: str
    rules: Annotated[list[Rule], msgspec.Meta(min_length=1, max_length=_MOST_REPLICAS)]
    left_out: list[str] = []

    def __str__(self) -> str:
        """The value of the option on a command line."""
        return self.file

    @property
    def voters(self) -> int:
        """The replicas of a region that vote."""
        return sum(rule.count for rule in self.rules if rule.role != "learner")

    @property
    def replicas(self) -> int:
        """The replicas of a region, with its learners."""
        return sum(rule.count for rule in self.rules)


class Priorities(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The priorities of ``pd1``, ``pd2`` and so on. It omits the names in the ``file``, which may have hosts."""

    file: str
    values: list[int]

    def __str__(self) -> str:
        """The value of the option on a command line."""
        return self.file

    def by_member(self) -> dict[str, int]:
        """Return the priority of each node."""
        return {f"pd{number}": value for number, value in enumerate(self.values, start=1)}


class _Member(msgspec.Struct):
    name: str
    leader_priority: Annotated[int, msgspec.Meta(ge=-(2**31), lt=2**31)] = 0  # PD omits a 0


class _Members(msgspec.Struct):
    members: list[_Member]


def _rules_in(file: str, content: Any) -> PlacementRules:
    entries = content if isinstance(content, list) else [content]
    if any(isinstance(entry, dict) and "rules" in entry for entry in entries):
        bundles = msgspec.convert(entries, list[_Bundle])
    else:
        found = sorted(msgspec.convert(entries, list[Rule]), key=lambda rule: rule.group_id)
        bundles = [_Bundle(group, list(own)) for group, own in itertools.groupby(found, lambda rule: rule.group_id)]
        _require_one_group(found)
    applied: list[Rule] = []
    left_out = []
    for bundle in sorted(bundles, key=lambda bundle: (bundle.group_index, bundle.group_id)):
        own: list[Rule] = []
        for rule in sorted(bundle.rules or (), key=lambda rule: (rule.index, rule.id)):
            name = f"{bundle.group_id}/{rule.id}".removeprefix("/")
            if _is_for_tiflash(rule):
                left_out.append(name)
            else:
                own = [*(() if rule.override else own), _for_all_keys(rule, name)]
        applied = own if own and bundle.group_override else applied + own
    _require_leader(applied)
    return PlacementRules(file, applied, left_out)


def _is_for_tiflash(rule: Rule) -> bool:
    return Constraint("engine", "in", ["tiflash"]) in (rule.label_constraints or ())


def _require_one_group(rules: list[Rule]) -> None:
    """Refuse a plain list of rules if it matters whether one of their groups overrides another."""
    groups = {rule.group_id for rule in rules if not (_is_for_tiflash(rule) or rule.start_key or rule.end_key)}
    if len(groups) > 1:
        raise UsageError(
            f"it does not say whether one of the groups {printable(listed(sorted(groups)))} overrides another, "
            f"which decides the replicas: give the file of `{_LOAD} --out=rules.json`"
        )


def _for_all_keys(rule: Rule, name: str) -> Rule:
    """Return the rule under this name, without its place among the others."""
    if rule.start_key or rule.end_key:
        raise UsageError(
            f"the rule {printable(name)} is for a range of your cluster's keys, which a test does not use: "
            "remove the rule, or empty its start_key and end_key so that it covers all keys"
        )
    if rule.is_witness:
        raise UsageError(f"the rule {printable(name)} has witnesses, which the checks would report as lost data")
    if rule.isolation_level not in ("", *(rule.location_labels or ())):
        raise UsageError(f"the isolation_level of the rule {printable(name)} is not among its location_labels")
    return replace(rule, id=name, group_id="", index=0, override=False, version=0, create_timestamp=0)


def _require_leader(rules: list[Rule]) -> None:
    if len({rule.id for rule in rules}) < len(rules):
        raise UsageError("two rules of a group have the same id, so PD would keep only one of them")
    if not any(rule.role in ("leader", "voter") for rule in rules):
        raise UsageError("PD needs a rule for all keys with the role voter or leader")
    if sum(rule.count for rule in rules if rule.role == "leader") > 1:
        raise UsageError("PD allows only one replica with the role leader")


def _priorities_in(file: str, content: Any) -> Priorities:
    def with_numbers(member: _Member) -> str:
        return re.sub(r"\d+", lambda digits: digits[0].zfill(20), member.name.strip())

    members = sorted(msgspec.convert(content, _Members).members, key=with_numbers)  # PD lists them by their random ids
    if len({member.leader_priority for member in members}) < 2:
        raise UsageError("its members do not differ in their leader_priority, so it would have no effect")
    return Priorities(file, [member.leader_priority for member in members])


def _read[T](kind: type[T], parse: Callable[[str, Any], T], command: str, value: Any) -> T:
    """Accept the path of a file with the output of ``command``, or the table in which a run has stored its content."""
    if isinstance(value, kind):
        return value
    file = "the stored table" if isinstance(value, Mapping) else FILE.convert(value)
    if not file:
        raise ValueError
    text = "" if isinstance(value, Mapping) else decode(read_bytes(Path(file), YAML_SIZE)).text
    try:
        return msgspec.convert(value, kind) if isinstance(value, Mapping) else parse(file, msgspec.json.decode(text))
    except (msgspec.MsgspecError, RecursionError) as error:
        raise UsageError(f"{file} is not what `{command}` prints: {printable(str(error))}") from None
    except UsageError as error:
        raise UsageError(f"{file}: {error}") from None


RULES: Final = FILE._replace(convert=partial(_read, PlacementRules, _rules_in, _LOAD))
PRIORITIES: Final = FILE._replace(convert=partial(_read, Priorities, _priorities_in, "pd-ctl member"))
