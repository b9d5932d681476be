"""The table of a drill in the report of its run."""

from typing import Final

from quorumquake.harness.core.interfaces import Section
from quorumquake.harness.core.verdict import code_of
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.records.results import Results
from quorumquake.reports.drill.gist import coverage_sentence, loss_sentence, outage_sentence
from quorumquake.reports.drill.result import Repeat
from quorumquake.reports.drill.summary import summarise
from quorumquake.reports.drill.table import shown_table

_TEMPLATE: Final = """
{% import "drill/parts.html.j2" as drill %}
<style>{% include "drill/style.css" %}</style>
{% for remark in remarks %}<div class="note"><b>Note.</b> {{ remark }}</div>{% endfor %}
{{ drill.table(table) }}
{{ drill.disasters(table) }}
<h3>What the columns mean</h3>
{{ drill.meanings(table) }}
{{ drill.appendix(table) }}
"""


def drill_sections(results: Results, _folder: RunFolder | None = None) -> list[Section]:
    """Return the section, if the run was a drill."""
    table = table_of(results)
    if table is None:
        return []
    repeats = [Repeat(0, "", code_of(results.valid), "", "", table=table)]
    shown = shown_table(repeats, summarise(repeats))
    gist = f"{loss_sentence(repeats)} {outage_sentence(shown.lines)} {coverage_sentence(shown.lines)}".rstrip()
    values = {"table": shown, "remarks": table.remarks}
    return [Section("drill", "What each failure has cost", gist, _TEMPLATE, values, "after anomalies", is_open=True)]
