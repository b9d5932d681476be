"""The watcher, which asks the servers for their state during a run."""

from typing import Final

from quorumquake.harness.config.capabilities.declaration import Declaration

DECLARATION: Final = Declaration(
    features=("harness.watch.feature:Watching",),
)
