"""The checker ``storm``, which reads ``storm.jsonl``. The checker of stalls judges the ranges that did not heal."""

import re
from collections import Counter
from collections.abc import Sequence
from typing import Any, Final

from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.invariants import MEASURED
from quorumquake.checkers.stalls.checker import add_difference, comparable
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.input_limits import open_regular
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import SETTLE, STORM
from quorumquake.harness.core.text import count, printable
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.storm.entries import STORM_RECORD, RangeProgram, read_storm

# For each event, its words in the log and the fields that identify it. All replicas log it, and again after a restart.
_LOGGED: Final = frozendict({
    "merges": (b'["execute CommitMerge"]', (b"region_id", b"index")),
    "rollbacks": (b"cmd_type: RollbackMerge", (b"region_id", b"index")),
    "destroyed": (b'["peer destroy itself"]', (b"peer_id",)),
})
_FIELD: Final = re.compile(rb"\[(\w+)=(\d+)\]")


class StormChecker:
    """Reports replicas that differ, or serve after their removal. It is unknown if the programs showed too little."""

    name = STORM

    def __init__(self, folder: RunFolder | None) -> None:
        self._folder = folder

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Judge the record, and count what the storm has reached."""
        del context
        if self._folder is None:
            return Verdict(STORM, "unknown", note=f"the history was given without its {STORM_RECORD.name}")
        programs, failure = read_storm(self._folder)
        found = FoundAnomalies()
        for comparison in (comparison for program in programs for comparison in program.comparisons):
            add_difference(found, comparison)
        for replica in (served for program in programs for served in program.serving):
            text = (
                f"the replica of region {replica.region} on {printable(replica.store)} served a read at a new "
                f"timestamp, although its range had taken a write after the removal of that peer {replica.peer}."
            )
            facts = Facts(nodes=(replica.store,), regions=(replica.region,))
            found.add_timed("serving-removed-replica", text, replica.time, replica.time, facts=facts)
        details = _totals(programs) | _logged_events(self._folder)
        details[MEASURED] = _summary(details)
        doubt = failure or _why_unhealed(details, history)
        lack = _why_too_little(details)
        return found.verdict(STORM, doubt or lack, details=details, shortfall=bool(lack) and not doubt)


def _totals(programs: Sequence[RangeProgram]) -> dict[str, Any]:
    steps = [step for program in programs for step in program.steps]
    return {
        "programs": len(programs),
        "outcomes": dict(Counter(program.outcome for program in programs)),
        "suspects": sum(bool(program.obstacles) for program in programs),
        "steps": len(steps),
        "steps_done": sum(not step.failure for step in steps),
        "disturbed": sum(program.disturbed for program in programs),
        "removed": sum(program.removed for program in programs),
        "compared": sum(any(comparable(comparison)) for program in programs for comparison in program.comparisons),
    }


def _why_unhealed(totals: dict[str, Any], history: History) -> str:
    outcomes = totals["outcomes"]
    has_settled = any(op.f == SETTLE and op.value and not op.value.get("unsettled") for op in history.nemesis_ops())
    if (open_ranges := outcomes.get("parked", 0) + outcomes.get("unfinished", 0)) and not has_settled:
        return f"nothing shows that {count(open_ranges, 'range')} healed after the storm"
    return ""


def _why_too_little(totals: dict[str, Any]) -> str:
    if not totals["outcomes"].get("healed"):
        return "no range healed after a program without a restart of a store: raise --time-limit"
    return "" if totals["steps_done"] else "no step of a program had its effect"


def _logged_events(folder: RunFolder) -> dict[str, int]:
    """Count the events of ``_LOGGED`` in the stores' logs. The counts decide no verdict.

    The result is empty if a log is unreadable, or if no log has such an event, as with another log level.
    """
    events: set[tuple[Any, ...]] = set()
    for path in folder.logs.glob("kv*.log"):
        try:
            with open_regular(path) as file:
                for line in file:
                    for name, (words, fields) in _LOGGED.items():
                        if words in line and None not in (ids := [*map(dict(_FIELD.findall(line)).get, fields)]):
                            events.add((name, *ids))
        except OSError:
            return {}
    return {name: sum(event[0] == name for event in events) for name in _LOGGED} if events else {}


def _summary(totals: dict[str, Any]) -> str:
    programs = (
        f"{count(totals['programs'], 'program')}, {totals['outcomes'].get('healed', 0):,} healed without a restart"
    )
    if "merges" not in totals:
        return programs
    merges = f"{count(totals['merges'], 'merge')}, {totals['rollbacks']:,} more rolled back"
    return f"{programs}; {merges}, {count(totals['destroyed'], 'replica')} destroyed"
