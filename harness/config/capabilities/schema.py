"""The workload ``schema``: TiDB's tables change their schema while they serve a bank."""

from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration

DECLARATION: Final = Declaration(
    features=("harness.schema.feature:SchemaEpisodes",),
    proofs=("checkers.shipped.schema:PROOFS",),
    sections=("reports.schema.section:schema_sections",),
    stories=("reports.schema.story:tell_statement",),
    bands=("reports.schema.bands:job_bands",),
    rounds=("harness.schema.rounds:SchemaChanges",),
    shrinkers=("harness.schema.shrink:shrink_episodes",),
)
