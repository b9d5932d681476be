"""The section of a lab in the report of its run: the costs, the notes and rates, and how to repeat it."""

from typing import Final

from quorumquake.harness.core.command_text import command_text
from quorumquake.harness.core.interfaces import Section
from quorumquake.harness.core.text import count, instant
from quorumquake.harness.core.verdict import code_of
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.costs import Costs, costs_of
from quorumquake.harness.records.drill.table import Table
from quorumquake.harness.records.results import Results
from quorumquake.reports.drill.gist import coverage_sentence, loss_sentence, outage_sentence
from quorumquake.reports.drill.result import Repeat
from quorumquake.reports.drill.screen import SIMULATION
from quorumquake.reports.drill.table import shown_lines
from quorumquake.reports.lab.words import cost_lines, sentence
from quorumquake.reports.timeline.orders import read_marks

_PLOTS: Final = 20  # each takes a tenth of a second
_TEMPLATE: Final = """
{% import "drill/parts.html.j2" as drill %}
{% for remark in remarks %}<div class="note"><b>Note.</b> {{ remark }}</div>{% endfor %}
{% if table.lines %}
<style>{% include "drill/style.css" %}</style>
{{ drill.table(table) }}
<p class="caption">A row lasts from its first fault until the cluster has recovered. A fault that begins before that
joins the row.</p>
<details><summary>What the columns mean</summary>{{ drill.meanings(table) }}</details>
{{ drill.appendix(table) }}
{% endif %}
{% if marks %}<h3>Notes and rates</h3>
<dl class="pairs">{% for when, text in marks %}<dt>{{ when }}</dt><dd>{{ text }}</dd>{% endfor %}</dl>
{% endif %}
{% if commands %}<h3>How to repeat it</h3>
<p>The scenario is <code>{{ scenario }}</code>.</p>
{% for what, command in commands %}<p class="caption">{{ what }}</p><pre>{{ command }}</pre>{% endfor %}
{% endif %}
"""


def lab_sections(results: Results, folder: RunFolder) -> list[Section]:
    """Return the section, if the run was a lab."""
    costs = costs_of(results)
    if costs is None:
        return []
    repeats = [Repeat(0, "", code_of(results.valid), "", "", table=Table(0, [], lost=costs.lost))]
    lines = cost_lines(costs.groups)
    gist = f"{loss_sentence(repeats)} {outage_sentence(lines)} {coverage_sentence(lines)}".rstrip()
    if not lines:
        gist = f"Unknown. {sentence(costs.why_unknown)}" if costs.why_unknown else "The lab had no fault."
    scenario = folder.scenario
    values = {
        "table": shown_lines(lines, repeats, plots=_PLOTS),
        "remarks": _remarks(costs, results),
        "marks": [(instant(mark.time), mark.words) for mark in read_marks(folder)],
        "scenario": str(scenario),
        "commands": _commands(str(scenario), costs) if scenario.is_file() else [],
    }
    return [Section("lab", "What each fault has cost", gist, _TEMPLATE, values, "after anomalies", is_open=True)]


def _remarks(costs: Costs, results: Results) -> list[str]:
    found = [SIMULATION] if costs.groups and results.cluster == "sim" else []
    in_rows = sum(group.row.lost.count for group in costs.groups if group.row.lost)
    if costs.lost and costs.lost.count > in_rows:
        found.append(f"No row has {costs.lost.count - in_rows:,} of the {count(costs.lost.count, 'lost transfer')}.")
    return found


def _commands(scenario: str, costs: Costs) -> list[tuple[str, str]]:
    commands = [("As a run:", command_text("run", "--scenario", scenario))]
    if costs.groups:
        how = "As one row of a drill, with all faults and at the first rate:"
        commands.append((how, command_text("drill", "--scenario", scenario)))
    return commands
