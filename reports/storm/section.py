"""The report's section on a storm: its counts, and the programs after which a range was parked."""

from typing import Final

from quorumquake.checkers.invariants import MEASURED
from quorumquake.harness.core.interfaces import Section
from quorumquake.harness.core.op import STORM
from quorumquake.harness.core.text import instant
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.records.storm.entries import read_storm

_SHOWN: Final = 10  # suspects
_ROWS: Final = frozendict({
    "healed": "programs after which all replicas caught up",
    "restarted": "programs without a verdict, because a store restarted before all had caught up",
    "parked": "programs whose range stayed parked, and was left to the final probes",
    "unfinished": "programs that the end cut short, also left to the final probes",
    "steps": "steps taken",
    "steps_done": "steps that were neither refused nor late",
    "disturbed": "Raft messages lost or held",
    "compared": "comparisons of a region's replicas at the same applied index",
    "merges": "merges, by the stores' logs",
    "rollbacks": "merges that were rolled back",
    "destroyed": "replicas destroyed",
})
_TEMPLATE: Final = """
<table class="numeric"><tbody>
{% for number, words in rows %}<tr><td>{{ words }}</td><td>{{ number }}</td></tr>{% endfor %}
</tbody></table>
{% for program in suspects %}
<h3>Range {{ program.range }}, from {{ instant(program.start) }}:
{{ "stayed parked" if program.outcome == "parked" else "parked, and caught up later" }}</h3>
<p><code>{{ program.program }}</code></p>
<p>Its stores, from 1 on: {{ program.stores | join(", ") }}. When it was parked: {{
    program.obstacles | join("; ") }}.</p>
{% endfor %}
{% if hidden > 0 %}<p class="caption">storm.jsonl has {{ hidden }} more that were parked.</p>{% endif %}
"""


def storm_sections(results: Results, folder: RunFolder) -> list[Section]:
    """Return the section, if the run was a storm."""
    if MEASURED not in (details := results.details_of(STORM)):
        return []
    numbers = {**details, **details["outcomes"]}
    suspects = [program for program in read_storm(folder).programs if program.obstacles]
    suspects.sort(key=lambda program: program.outcome != "parked")
    values = {
        "rows": [(f"{numbers[name]:,}", words) for name, words in _ROWS.items() if name in numbers],
        "suspects": suspects[:_SHOWN],
        "hidden": len(suspects) - _SHOWN,
        "instant": instant,
    }
    return [Section(STORM, "Storm", f"{details[MEASURED]}.", _TEMPLATE, values, "before faults", "parked" in numbers)]
