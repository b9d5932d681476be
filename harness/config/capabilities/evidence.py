"""Evidence: a real run saves the MVCC records of the keys in its anomalies."""

from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration

DECLARATION: Final = Declaration(
    features=("harness.evidence.feature:MvccEvidence",),
)
