"""Compares what two builds, or two runs of one build, have answered to the same program."""

import itertools
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final, NamedTuple

from quorumquake.harness.records.fuzz.requests import UNKNOWN_FIELD, Message, Sent
from quorumquake.harness.records.fuzz.steps import StepOutcome

_WORDING: Final = ("retryable", "abort", "error")  # for a text in these fields, only its presence counts
_IGNORED: Final = (
    "ttl",  # of a raw key, which counts down; that of a lock record is compared
    "deadlock",  # only a waiting lock request can get it
    "store",  # the address of the store that is restarted
)
_TEXT: Final = "…"
_MISSING: Final = "absent"


class Difference(NamedTuple):
    """The first field in which two answers differ.

    Attributes:
        path: the names that lead to the field, without list indexes.
        old: its value in the first answer, or None if it is absent; ``new`` is that of the second answer.
    """

    step: int
    call: str
    path: str
    old: Any
    new: Any

    @property
    def about(self) -> str:
        """The call, the field and the kind of change. It has no key or timestamp, so equal changes get equal texts."""
        return f"{self.call} {self.path}: {_kind_of_change(self.old, self.new)}"


class Comparison(NamedTuple):
    """The differences of one program.

    Attributes:
        has_diverged: whether the answers have led the clients to different requests, which ended the comparison.
        ignored: the call and the path of each field that differs, but that one build may lack.
    """

    differences: list[Difference]
    has_diverged: bool
    ignored: set[str]


def compare(old: Sequence[StepOutcome], new: Sequence[StepOutcome], lacking: Collection[str] = ()) -> Comparison:
    """Compare the answers as long as the requests are the same, and until time or a safe point may decide one."""
    found: list[Difference] = []
    ignored: set[str] = set()
    for step, (first, second) in enumerate(zip(old, new, strict=True), start=1):
        for one, other in zip(first.sent, second.sent, strict=False):
            if (one.call, one.request) != (other.call, other.request):
                return Comparison(found, has_diverged=True, ignored=ignored)
            if _ends_comparison(one) or _ends_comparison(other):
                return Comparison(found, has_diverged=False, ignored=ignored)
            if one.answer != other.answer:
                fields = _differing_fields(meaning(one, lacking), meaning(other, lacking), "")
                found += [Difference(step, one.call, *field) for field in itertools.islice(fields, 1)]
                paths = (path for path, _, _ in _differing_fields(meaning(one), meaning(other), "")) if lacking else ()
                ignored |= {f"{one.call} {path}" for path in paths if _may_lack(path.rpartition(".")[2], lacking)}
        if len(first.sent) != len(second.sent) or first.status != second.status:
            return Comparison(found, has_diverged=True, ignored=ignored)
    return Comparison(found, has_diverged=False, ignored=ignored)


def _ends_comparison(sent: Sent) -> bool:
    """Return whether later answers depend on timing: on a waiting lock, on the collection, or on a slow feed."""
    return sent.call == "safe-point" or "waiting" in sent.answer or "stalled" in sent.answer


def meaning(sent: Sent, lacking: Collection[str] = ()) -> Message:
    """Return the part of an answer that two builds must agree on.

    It omits the texts of errors and the ``lacking`` fields, and sorts the rows of the change feed.
    """
    kept = {name: value for name, value in sent.answer.items() if name not in _IGNORED and not _may_lack(name, lacking)}
    answer = {name: _normalized(name, value, lacking) for name, value in kept.items()}
    if answer.get("key") == "?":  # the answer is about a key of another program, which differs from run to run
        return {"key": "?"}
    if "events" in answer:
        rows = [
            {"error": _TEXT} if "error" in event else event for event in answer.pop("events") if "resolved" not in event
        ]
        rows.sort(key=lambda row: (row.get("key", ""), row.get("start_ts", 0), row.get("type", "")))
        return answer | ({"rows": rows} if rows else {})
    return answer


def _may_lack(name: str, lacking: Collection[str]) -> bool:
    return (UNKNOWN_FIELD if name.startswith(UNKNOWN_FIELD) else name) in lacking


def _rank(name: str) -> tuple[bool, bool, str]:
    """Order the fields: errors first, and unknown ones last, so that a signature prefers a named field."""
    return name not in ("error", "errors"), name.startswith(UNKNOWN_FIELD), name


def _normalized(name: str, value: Any, lacking: Collection[str]) -> Any:
    if isinstance(value, dict):
        fields = {key: _normalized(key, field, lacking) for key, field in value.items() if not _may_lack(key, lacking)}
        if "conflict" in fields or "commit_ts_expired" in fields:  # a text beside these only repeats them
            fields.pop("retryable", None)
        return fields
    if isinstance(value, list):
        items = [_normalized(name, element, lacking) for element in value]
        return sorted(items, key=lambda lock: lock.get("lock_version", 0)) if name == "shared_lock_infos" else items
    is_foreign = isinstance(value, str) and value.startswith("?")  # such as a key with its prefix and a real timestamp
    return _TEXT if name in _WORDING else "?" if is_foreign else value


def _differing_fields(old: Any, new: Any, path: str) -> Iterator[tuple[str, Any, Any]]:
    if isinstance(old, dict) and isinstance(new, dict):
        for name in sorted(old.keys() | new.keys(), key=_rank):
            yield from _differing_fields(old.get(name), new.get(name), f"{path}.{name}".removeprefix("."))
    elif isinstance(old, list) and isinstance(new, list) and len(old) == len(new):
        for one, other in zip(old, new, strict=True):
            yield from _differing_fields(one, other, path)
    elif old != new:
        yield path, old, new


def _kind_of_change(old: Any, new: Any) -> str:
    if isinstance(old, list) and isinstance(new, list):
        more, fewer = (new, old) if len(new) > len(old) else (old, new)
        extra = next((element for element in more if element not in fewer), more[-1])
        return f"{'more' if more is new else 'fewer'} ({_kind_of_value(extra)})"
    if type(old) is type(new) is int:
        return "higher" if new > old else "lower"
    before, after = _kind_of_value(old), _kind_of_value(new)
    return "other" if before == after else f"{before} to {after}"


def _kind_of_value(value: Any) -> str:
    """Return the name of an enum or of an error, or else only whether there is a value."""
    if isinstance(value, list):
        return _kind_of_value(value[0])
    if isinstance(value, dict):
        errors = [name for name, field in value.items() if isinstance(field, dict) or field == _TEXT]
        return value.get("type") or min(errors, key=lambda name: name.startswith(UNKNOWN_FIELD), default="set")
    if isinstance(value, str) and value[:1].isupper():
        return value
    return _MISSING if value is None else "set"
