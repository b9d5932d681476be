"""The workload ``table``: reads the bank through the coprocessor, as TiDB does."""

from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration

DECLARATION: Final = Declaration(
    features=("harness.table.feature:TableReads",),
    sections=("reports.table.section:table_sections",),
    stories=("reports.table.story:tell_select",),
    rounds=("harness.table.rounds:Tables",),
)
