"""Words for faults: what was planned, what was measured, how fast the clients recovered.

Measurements are any JSON object. Keys named ``before``, ``during`` or ``after`` (also within a name, as in
``wall_before_ms``) say when a value was measured, at any depth.
"""

from collections.abc import Mapping, Sequence
from typing import Any, Final

from quorumquake.checkers.outages.writes import WriteOutage
from quorumquake.checkers.run.stats import NOTABLE_NS, Outage, with_causes
from quorumquake.checkers.run.write_outages import write_outage_in
from quorumquake.harness.core.text import abridged, count, duration, listed, period, printable
from quorumquake.harness.core.time import MICROSECOND, MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Anomaly, FaultSpan
from quorumquake.harness.history.faults import InjectedFault, ThreadRecovery
from quorumquake.harness.records.costs import costs_of
from quorumquake.harness.records.drill.table import Down, table_of
from quorumquake.harness.records.results import Results

_LIMIT: Final = 200  # characters of a plan
_ITEMS: Final = 8  # values of a list
_NAMES: Final = 3  # faults or nodes that are named
_LINKS: Final = 60  # characters; a fault on more links is named by its targets
_AT_ONCE_NS: Final = 200 * MILLISECOND  # an outage is dated from the last success, which precedes its fault
_DEPTH: Final = 12  # levels of nested measurements
_HUGE: Final = 1e15  # numbers from here on are not durations
_PARTS_PER_PERCENT: Final = 10_000  # ppm
_UNITS: Final = frozendict({"ns": 1, "us": MICROSECOND, "ms": MILLISECOND, "s": SECOND})
_PHASES: Final = ("before", "during", "after")


def in_force_words(anomaly: Anomaly) -> str:
    """Say when the anomaly happened and under which faults; empty if the history records no faults."""
    if anomaly.faults is None or anomaly.start_ns is None or anomaly.end_ns is None:
        return ""
    faults = fault_names(anomaly.faults) or ("requests" if anomaly.requests else "none")  # a round that was cut short
    when = f" ({period(anomaly.start_ns, anomaly.end_ns)})" if anomaly.end_ns else ""  # 0: the history has no times
    requests = [printable(sentence, 2 * _LIMIT) for sentence in anomaly.requests or ()]
    return " ".join([f"Faults in force at that time{when}: {faults}.", *requests])


def outage_faults(outage: Outage) -> str:
    """Name the faults of an outage: the faults at its start, or else the last one before; then later faults."""
    first = fault_names([fault for fault in outage.faults if fault.start_ns <= outage.begin])
    coming = [fault for fault in outage.faults if fault.start_ns > outage.begin]
    began = f"under {first}" if first else "without a fault"
    if not first and coming and (gap_ns := coming[0].start_ns - outage.begin) <= _AT_ONCE_NS:
        began = f"with {fault_names(coming[:1])}, {duration(gap_ns)} after the last success"
        coming = coming[1:]
    elif outage.last is not None:
        began = f"{duration(outage.begin - outage.last.end_ns)} after {fault_names([outage.last])} had ended"
    return f"it began {began}" + (f"; later came {fault_names(coming)}" if coming else "")


def write_outage_words(outage: WriteOutage | None, faults: Sequence[InjectedFault]) -> str:
    """Describe the longest outage of writes, with the faults at that time; empty if there was none."""
    if outage is None:
        return ""
    (found,) = with_causes([(outage.begin_ns, outage.end_ns)], faults)
    cause = f"under {fault_names(found.faults)}" if found.faults else "without a fault"
    if not found.faults and found.last is not None:
        cause = f"{duration(found.begin - found.last.end_ns)} after {fault_names([found.last])} had ended"
    where = "all writes" if outage.key is None else f"writes to the region of key {printable(str(outage.key), 40)}"
    return f"{duration(outage.length)} {cause}: {where} failed or waited ({period(found.begin, found.end)})"


def untabled_outage(results: Results) -> WriteOutage | None:
    """Return the longest outage of writes, unless the table of a drill or a lab has it or a longer one.

    That table counts from the fault and gives bounds, so a second figure would only seem to contradict it.
    """
    outage = write_outage_in(results)
    lengths = [down.seconds.most * SECOND for down in _tabled_downs(results)]
    return None if outage and any(outage.length <= length + NOTABLE_NS for length in lengths) else outage


def has_tabled_outage(results: Results) -> bool:
    """Whether the table of a drill or a lab shows an outage of writes."""
    return any(down.state != "none" for down in _tabled_downs(results))


def _tabled_downs(results: Results) -> list[Down]:
    table, costs = table_of(results), costs_of(results)
    rows = [*(table.rows if table else ()), *(group.row for group in (costs.groups if costs else ()))]
    return [row.down for row in rows if row.down]


def has_other_length(outage: Outage, results: Results) -> bool:
    """Whether the line or the table on the outages of writes covers this time without any success."""
    writes = write_outage_in(results)
    if writes is None:
        return False
    return untabled_outage(results) is None or (writes.begin_ns < outage.end and outage.begin < writes.end_ns)


def earlier_outage_words(results: Results) -> str:
    """Return a note if the longest outage of writes began before a disaster, from which the drill's table counts."""
    outage, table = write_outage_in(results), table_of(results)
    starts = [row.aftermath.start_ns for row in table.rows if row.aftermath] if table else []
    if not outage or not starts or not outage.begin_ns + NOTABLE_NS < starts[0] < outage.end_ns:
        return ""
    before, whole = duration(starts[0] - outage.begin_ns), duration(outage.length)
    earlier = f"Writes were already down for {before} before the disaster, and for {whole} in all."
    return f"{earlier} The table counts from the disaster."


def fault_names(faults: Sequence[InjectedFault | FaultSpan]) -> str:
    """List faults with their targets: ``kill of kv1 and partition of 8 nodes``; empty without faults."""
    names = list(dict.fromkeys(_fault_name(fault) for fault in faults))
    return listed(abridged(names, _NAMES))


def _fault_name(fault: InjectedFault | FaultSpan) -> str:
    if 0 < len(links := fault.links) <= _LINKS:
        return f"{printable(fault.kind, 40)} of {printable(links)}"
    targets = [printable(target, 40) for target in fault.targets]
    nodes = listed(targets) if len(targets) <= _NAMES else f"{len(targets)} nodes"
    return f"{printable(fault.kind, 40)} of {nodes}" if targets else printable(fault.kind, 40)


def plan_words(fault: InjectedFault) -> str:
    """Describe the options of a fault, and the number of attempts if it took several."""
    plan = {key: value for key, value in fault.plan.items() if not (key == "nodes" and value == fault.targets)}
    if fault.attempts > 1:
        plan["attempts"] = fault.attempts
    return printable(_mapping(plan), _LIMIT)


def measurement_words(fault: InjectedFault) -> list[tuple[str, str]]:
    """Return what was measured to verify a fault, as (phase, text) pairs with phases such as ``before``."""
    found = _by_phase(fault.measured)
    if not fault.lasting:
        parts = [("before", found["before"]), ("done", _joined(found[""], found["during"])), ("after", found["after"])]
    else:
        removal = _by_phase(fault.removal)
        parts = [
            ("before", found["before"]),
            ("in force", _joined(_joined(found[""], found["during"]), found["after"])),
            ("at its end", _joined(removal["before"], removal["during"])),
            ("after", _joined(removal[""], removal["after"])),
        ]
    return [(when, printable(words, _LIMIT * 2)) for when, facts in parts if (words := _mapping(facts))]


def recovery_words(recovery: ThreadRecovery) -> str:
    """Say how fast the clients recovered: ``12 threads: the first after 10 ms, half of them after 62 ms, ...``."""
    if None in (recovery.first_ns, recovery.median_ns, recovery.last_ns):
        return ""
    first, middle, last = (duration(time or 0) for time in (recovery.first_ns, recovery.median_ns, recovery.last_ns))
    times = [f"the first after {first}"]
    if recovery.recovered > 2:
        times.append(f"half of them after {middle}")
    if recovery.recovered > 1:
        times.append(f"the last (number {recovery.last_thread}) after {last}")
    failed = f"; {count(recovery.failed, 'thread')} not at all" if recovery.failed else ""
    return f"{count(recovery.recovered, 'thread')}: {', '.join(times)}{failed}"


def _by_phase(facts: Mapping[Any, Any], depth: int = _DEPTH) -> dict[str, dict[str, Any]]:
    """Group a fault's measurements by the phase in their keys, such as ``before``; "" holds those without one.

    Nested dicts keep their nesting, and are split down to ``depth`` levels.
    """
    parts: dict[str, dict[str, Any]] = {phase: {} for phase in ("", *_PHASES)}
    for key, value in facts.items():
        phase, rest = _phase_of(key)
        if phase:
            inner = value if isinstance(value, dict) and not rest else {rest: value}
            parts[phase] = _joined(parts[phase], inner)
        elif isinstance(value, dict) and value and depth:
            for name, inner in _by_phase(value, depth - 1).items():
                if inner:
                    parts[name] = _joined(parts[name], {key: inner})
        else:
            parts[""] = _joined(parts[""], {key: value})
    return parts


def _phase_of(key: str) -> tuple[str, str]:
    """Split a key into its phase and the rest: ``wall_before_ms`` into ``before`` and ``wall_ms``."""
    words = key.split("_")
    found = [word for word in words if word in _PHASES]
    if len(found) != 1 or (len(words) > 1 and words[-1] not in (*_UNITS, "ppm")):
        return "", key
    return found[0], "_".join(word for word in words if word not in _PHASES)


def _joined(first: Mapping[str, Any], second: Mapping[str, Any], depth: int = _DEPTH) -> dict[str, Any]:
    """Return two dicts merged, down to ``depth`` levels. A conflicting second value gets the key ``then KEY``."""
    result = dict(first)
    for key, value in second.items():
        there = result.get(key)
        if isinstance(there, dict) and isinstance(value, dict) and depth:
            result[key] = _joined(there, value, depth - 1)
        elif key in result and there != value:
            result[f"then {key}".rstrip()] = value
        else:
            result[key] = value
    return result


def _mapping(facts: Mapping[Any, Any], depth: int = _DEPTH) -> str:
    """Describe a nested dict in words, keys with equal contents together: ``pd1 and kv1 (state dead)``.

    Below ``depth`` levels, dicts are printed as they are.
    """
    if not depth:
        return printable(facts)
    groups: dict[str, list[str]] = {}
    for key, value in facts.items():
        if isinstance(value, dict) and value:
            groups.setdefault(f" ({_mapping(value, depth - 1)})", []).append(_name(printable(key, 40)))
        elif value not in ([], {}, None):
            groups.setdefault(f"\n{key!r}", []).append(_fact(printable(key, 40), value))
    return ", ".join(_several(names) + words.partition("\n")[0] for words, names in groups.items())


def _fact(key: str, value: Any) -> str:
    """Word a key and its value; the end of the key gives the unit: ``offset_ms``."""
    base, _, unit = key.rpartition("_")
    items = value if isinstance(value, list) else [value]
    numbers = bool(items) and all(type(item) in (int, float) and abs(item) < _HUGE for item in items)
    if numbers and unit in _UNITS:
        return f"{_name(base)} {_several([duration(round(item * _UNITS[unit])) for item in items])}".strip()
    if numbers and unit == "ppm":
        return f"{_name(base)} {_several([f'{item / _PARTS_PER_PERCENT:g} %' for item in items])}".strip()
    return f"{_name(key)} {_value(value)}".strip()


def _value(value: Any) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list) and not any(isinstance(item, list | dict) for item in value):
        return _several([printable(_value(item), 40) for item in value])
    if type(value) is float:
        return f"{value:.6g}"
    return printable(value, _LIMIT)


def _several(words: list[str]) -> str:
    """List the words, at most ``_ITEMS`` of them."""
    return listed(abridged(words, _ITEMS))


def _name(key: str) -> str:
    return key.replace("_", " ")
