"""The faults in histories of Jepsen and other tools, whose nemesis says by names alone what it did.

``start-partition`` and ``stop-partition`` belong together, and so do ``kill`` and ``start``, ``pause`` and ``resume``,
``bump-clock`` and ``reset-clock``, ``shuffle-leader`` and ``del-shuffle-leader``. What ``start`` means depends on the
other names: it ends a ``kill``, but it begins what ``stop`` ends. If a history has all three, the names do not say
which is which. Then, and after operations with other names, it is unclear which faults are in force.
"""

import itertools
import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, Literal, NamedTuple

from quorumquake.harness.core.op import Op

_KILLS: Final = ("kill", "crash", "terminate", "shutdown")
_CUTS: Final = ("partition", "isolate", "cut", "split", "disconnect", "drop")
_SKEWS: Final = ("bump", "strobe", "skew", "scramble", "jump")

# The first word of operations that end faults, with those of the ones that begin them.
_ENDS: Final[Mapping[str, tuple[str, ...]]] = frozendict({
    "start": (*_KILLS, "stop"),
    "restart": (*_KILLS, "stop"),
    "stop": ("start", "begin"),
    "end": ("start", "begin"),
    "resume": ("pause", "freeze", "suspend"),
    "unpause": ("pause",),
    "heal": (*_CUTS, "start"),
    "recover": (*_CUTS, *_KILLS),
    "reconnect": _CUTS,
    "reset": (*_SKEWS, "slow", "flaky"),
    "fast": ("slow", "flaky"),
})
_OF_ONE_THING: Final = ("start", "restart", "stop", "end")  # ``start-pd`` does not end ``kill-kv``
_UNDO: Final = ("del", "delete", "remove", "undo", "clear", "stop", "end", "heal", "reset")  # ``del-X`` ends ``X``
_BEGINS: Final = (*_KILLS, *_CUTS, *_SKEWS, "begin", "pause", "freeze", "suspend", "slow", "flaky")
_HARMLESS: Final = ("check", "noop", "log", "sleep", "status", "wait")
# ``start-X`` begins these, but it ends that a server X is down.
_FAULTS: Final = frozenset((
    *_BEGINS,
    "packet",
    "packets",
    "latency",
    "loss",
    "delay",
    "clock",
    "drift",
    "ring",
    "halves",
))

# What a fault is, if its name is only ``start``, by words in the values.
_KINDS_IN_VALUES: Final = frozendict({
    "isolated": "partition", "cut off": "partition", "partition": "partition", "healed": "partition",
    "fully connected": "partition", "killed": "kill", "paused": "pause", "resumed": "pause", "latency": "latency",
    "clock": "clock", "skew": "clock",
})  # fmt: skip
_OF_DATA: Final = ("reset", "drop", "begin", "end", "bump", "split", "recover")  # clients do these, too
_UNNAMED: Final = "unnamed fault"
_MOST: Final = 200  # names; no nemesis has so many


class _Name(NamedTuple):
    verb: str
    rest: tuple[str, ...]

    @staticmethod
    def of(f: str) -> _Name:
        words = tuple(re.findall(r"[a-z]+|\d+", f.lower()))
        for verbs in (("start", "stop", "restart"), (*_ENDS, *_UNDO), (*_BEGINS, *_HARMLESS)):
            for at, word in enumerate(words):
                if word in verbs:
                    return _Name(word, words[:at] + words[at + 1 :])
        return _Name("", words)

    @property
    def words(self) -> tuple[str, ...]:
        return (self.verb, *self.rest) if self.verb else self.rest

    def ends(self, other: _Name) -> bool:
        """Whether this operation's name undoes the ``other`` name, as ``resume`` undoes ``pause``."""
        if self.verb in _UNDO and self.rest == other.words:
            return True
        same = self.rest == other.rest or (self.verb not in _OF_ONE_THING and not (self.rest and other.rest))
        return same and other.verb in _ENDS.get(self.verb, ())


def is_of_fault(f: str) -> bool:
    """Whether an operation's name suggests that it begins or ends a fault."""
    name = _Name.of(f)
    return f not in _OF_DATA and (name.verb in _ENDS or any(word in _FAULTS for word in name.words))


class NemesisEvent(NamedTuple):
    """An operation of the nemesis: its invocation, and its completion if there is one."""

    invocation: Op
    completion: Op | None

    @property
    def kind(self) -> str:
        """The kind of fault that words in the operation's values suggest, such as ``partition``; else empty."""
        text = f"{self.invocation.value} {self.completion and self.completion.value}".lower()
        return next((kind for word, kind in _KINDS_IN_VALUES.items() if word in text), "")


class Span(NamedTuple):
    """A fault in another tool's history, from the operation that began it to the one that ended it.

    Attributes:
        kind: what it is called.
        targets: the names of the nodes, if they are known.
        begin: the operation that began it.
        end: the operation that ended it; None if there is none.
    """

    kind: str
    targets: list[str]
    begin: NemesisEvent
    end: NemesisEvent | None = None


class ForeignFaults(NamedTuple):
    """The faults of a history.

    Attributes:
        spans: in the order of their beginning. An operation whose meaning is unclear begins and ends its own.
        unclear_ns: when the first of these began. From then on, others may be in force.
    """

    spans: list[Span]
    unclear_ns: int | None


Meaning = Literal["begin", "end", "nothing", "unclear"]


def meanings(names: Sequence[str]) -> dict[str, Meaning]:
    """Classify each name of a nemesis operation: it begins a fault, ends one, does nothing, or is unclear.

    ``names`` must be in the order of their first appearance.
    """
    if len(names) > _MOST:
        return dict.fromkeys(names, "unclear")
    known = [_Name.of(f) for f in names]
    return {f: _meaning(name, known) for f, name in zip(names, known, strict=True)}


def _meaning(name: _Name, known: list[_Name]) -> Meaning:
    if name.verb in _HARMLESS:
        return "nothing"
    if name.verb in ("start", "stop"):
        return _start_or_stop(name, known)
    if name.verb in _BEGINS or any(other.ends(name) for other in known if other.verb in _UNDO):
        return "begin"
    return "end" if any(name.ends(other) for other in known) else "unclear"


def _start_or_stop(name: _Name, known: list[_Name]) -> Meaning:
    same = [other.verb for other in known if other.rest == name.rest]
    kills = any(verb in _KILLS for verb in same)
    if kills and "start" in same and "stop" in same and not name.rest:
        return "unclear"
    of_server = kills or "restart" in same or (same[0] == "stop" and "start" in same)
    if of_server and not name.rest and not kills and "restart" not in same:
        return "unclear"  # the history may begin in the middle of a fault
    if of_server and not _FAULTS.intersection(name.rest):
        return "end" if name.verb == "start" else "begin"
    return "begin" if name.verb == "start" else "end"


def events_of(ops: Sequence[Op]) -> Iterator[NemesisEvent]:
    """Join each invocation with its completion, which is the next operation and has the same name."""
    for _, run in itertools.groupby(ops, lambda op: op.f):
        for invocation, *completion in itertools.batched(run, 2, strict=False):
            yield NemesisEvent(invocation, completion[0] if completion else None)


def spans_of(ops: Sequence[Op]) -> ForeignFaults:
    """Return the faults that these operations of a nemesis began and ended."""
    events = [*events_of(ops)]
    times = Counter(event.invocation.f for event in events)
    means = meanings([*times])
    names = {f: _Name.of(f) for f in times}
    for f, meaning in means.items():
        if meaning == "begin" and times[f] > 1 and not any(other.ends(names[f]) for other in names.values()):
            means[f] = "unclear"  # it may end by itself
    usual = next((event.kind for event in events if event.kind), _UNNAMED)
    found: list[Span] = []
    active: list[int] = []  # places in ``found``
    unclear = None
    for event in events:
        f = event.invocation.f
        if means[f] in ("end", "unclear"):
            over = [at for at in active if _ends(event, found[at], names)]
            for at in over:
                found[at] = found[at]._replace(end=event)
            active = [at for at in active if at not in over]
        if means[f] == "begin":
            active.append(len(found))
            kind = _kind(names[f], f, event.kind or usual)
            found.append(Span(kind, _targets(event), event))
        elif means[f] == "unclear":
            found.append(Span(f, _targets(event), event, event))
            unclear = event.invocation.time if unclear is None else unclear
    return ForeignFaults(found, unclear)


def _ends(event: NemesisEvent, span: Span, names: Mapping[str, _Name]) -> bool:
    healed = _targets(event)
    all_of_them = not healed or set(span.targets) <= set(healed)
    return all_of_them and names[event.invocation.f].ends(names[span.begin.invocation.f])


def _kind(name: _Name, f: str, in_values: str) -> str:
    """Return the kind of fault that the operation ``f`` begins: ``partition`` for ``start-partition``.

    If a ``start`` names no known fault, return ``in_values``, the kind that the values suggest.
    """
    if name.verb not in ("start", "begin"):
        return f
    return "-".join(name.rest) if _FAULTS.intersection(name.rest) else in_values


def _targets(event: NemesisEvent) -> list[str]:
    """Return the nodes, if the completion has a map with their names: ``{"n1": "killed"}``."""
    value: Any = event.completion and event.completion.value
    if isinstance(value, list) and len(value) == 2 and value[0] == "isolated":
        value = value[1]
    names = [*value] if isinstance(value, dict) else []
    return sorted(names) if all(any(map(str.isdigit, name)) for name in names) else []
