"""The faults of a scenario as the tables of its file, and back."""

import re
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

from msgspec.structs import replace

from quorumquake.harness.config.option_types import MOMENT, whole_number
from quorumquake.harness.core.errors import UsageError, require_names, unknown_name
from quorumquake.harness.core.planned import STATES, Order, PlannedFault, Wait, WrittenPlan
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.fault import LastingFault
from quorumquake.nemesis.registry import FAULTS
from quorumquake.nemesis.steps import in_order

ORDER_KEYS: Final = {"name", "after", "with", "repeat", "every", "wait_for"}
_NAME: Final = re.compile(r"[A-Za-z][A-Za-z0-9_-]{0,39}")
_ROUNDS: Final = whole_number(1, 1000)
_MOST_REPETITIONS: Final = 10_000  # in a file
_ENDLESS: Final = -1  # the duration of a lasting fault without ``for``, until its start is known


def time_text(ns: float) -> str:
    """Return a time as a scenario has it, without loss."""
    seconds, rest = divmod(round(ns), SECOND)
    return f"{seconds}.{rest:09}".rstrip("0").rstrip(".") + "s"


def fault_tables(faults: Sequence[PlannedFault]) -> Iterator[dict[str, Any]]:
    """Yield a table for each step. Nodes that were drawn at random become the value of ``on``."""
    rounds = Counter(fault.order.step for fault in faults if fault.order)
    for fault in faults:
        order = fault.order or Order(0)
        if order.round > 1:
            continue
        plan = dict(fault.plan)
        if plan.get("on") in ("one", "some"):
            nodes = plan.pop("nodes")
            plan["on"] = nodes[0] if len(nodes) == 1 else nodes
        elif "shape" in plan and plan["on"] == plan["shape"]:
            del plan["on"]
        keys = {
            "name": order.name,
            "after": order.after,
            "with": order.beside,
            "at": order.at and time_text(order.at) if order.follows else time_text(fault.start),
            "wait_for": order.wait and _wait_table(order.wait),
            "for": fault.duration and time_text(fault.duration),
            "repeat": rounds[order.step] > 1 and rounds[order.step],
            "every": order.every and time_text(order.every),
        }
        yield {**{key: value for key, value in keys.items() if value}, "kind": fault.kind, **plan}


def _wait_table(wait: Wait) -> dict[str, Any]:
    return {"state": wait.state, **({"on": wait.on} if wait.on else {}), "limit": time_text(wait.limit)}


def read_faults(
    tables: Sequence[Mapping[str, Any]], places: Sequence[str], limit_ns: int | None
) -> tuple[PlannedFault, ...]:
    """Return a fault for each round of each table.

    Args:
        tables: the faults of the file.
        places: the file and the line of each table.
        limit_ns: when a lasting fault without ``for`` ends; None if the run has no fixed end.

    Raises:
        UsageError: a value is wrong, or the steps have no order.
    """
    faults: list[PlannedFault] = []
    for number, (table, place) in enumerate(zip(tables, places, strict=True), start=1):
        with UsageError.at(f"{place}: fault {number}"):
            faults += _read_step(number, WrittenPlan(table, place), has_end=limit_ns is not None)
        if len(faults) - number > _MOST_REPETITIONS:
            raise UsageError(f"{place}: fault {number}: the file has more than {_MOST_REPETITIONS} repetitions")
    ordered = in_order(faults)
    followers = {fault.order.after: fault for fault in reversed(ordered) if fault.order and fault.order.after}
    for fault in [fault for fault in ordered if fault.duration == _ENDLESS]:
        assert limit_ns is not None
        if follower := followers.get(fault.name):
            raise follower.refusal(f"it cannot follow the end of {fault.name!r}, which has no `for`")
        ordered[fault.id - 1] = replace(fault, duration=limit_ns - fault.start)
    return tuple(ordered)


def _read_step(number: int, plan: WrittenPlan, *, has_end: bool) -> list[PlannedFault]:
    """Take the kind, the times and the order out of a table; the rest is the plan of each round."""
    if (kind := plan.pop("kind", None)) is None:
        raise UsageError("kind is missing")
    if not isinstance(kind, str) or kind not in FAULTS:
        raise unknown_name("kind", str(kind), FAULTS)
    start = MOMENT.read(plan.pop("at", 0), "at")
    rounds = _ROUNDS.read(plan.get("repeat", 1), "repeat")
    order = _read_order(number, start, plan) if rounds > 1 or plan.keys() & ORDER_KEYS - {"repeat"} else None
    plan.pop("repeat", None)
    is_endless = "for" not in plan and isinstance(FAULTS[kind], LastingFault)
    duration = _ENDLESS if is_endless else MOMENT.read(plan.pop("for", 0), "for")
    if is_endless and (not has_end or rounds > 1):
        raise UsageError('for is missing, such as `for = "30s"`')
    if order is None:
        return [PlannedFault(number, kind, start, duration, plan)]
    if 0 < order.every < duration:
        raise UsageError("every counts from start to start, so it cannot be shorter than for")
    orders = (replace(order, round=round_) for round_ in range(1, rounds + 1))
    return [PlannedFault(number, kind, start, duration, plan, of_round) for of_round in orders]


def _read_order(number: int, at: int, table: dict[str, Any]) -> Order:
    name, after, beside = (_name(table, key) for key in ("name", "after", "with"))
    if after and beside:
        raise UsageError("a step follows only one other: omit after or with")
    if "every" in table and "repeat" not in table:
        raise UsageError("every needs repeat, the number of rounds")
    every = MOMENT.read(table.pop("every", 0), "every")
    wait = read_wait(table.pop("wait_for")) if "wait_for" in table else None
    return Order(number, name, after, beside, at if after or beside else 0, 1, every, wait)


def _name(table: dict[str, Any], key: str) -> str:
    if key not in table:
        return ""
    if not isinstance(name := table.pop(key), str) or not _NAME.fullmatch(name):
        raise UsageError(f'{key} must be a word of at most 40 letters, digits, - and _, such as "first", not {name!r}')
    return name


def read_wait(given: Any) -> Wait:
    """Read the value of ``wait_for``. Raises UsageError."""
    table = given if isinstance(given, dict) else {"state": given}
    require_names("key", table, ("state", "on", "limit"), "wait_for: ")
    if "state" not in table:
        raise UsageError("wait_for: state is missing")
    if not isinstance(state := table["state"], str) or state not in STATES:
        raise unknown_name("state", str(state), STATES)
    limit = MOMENT.read(table.get("limit", STATES[state].limit_s), "wait_for: limit")
    if not limit:
        raise UsageError("wait_for: limit must be above 0")
    on = table.get("on", "")
    names = on if isinstance(on, list) else [on]
    if "on" in table and not (names and all(name and isinstance(name, str) for name in names)):
        raise UsageError('wait_for: on must name a target, such as "kv1", or several in a list')
    return Wait(state, limit, ",".join(names))
