"""The interface through which a run reports its progress."""

from __future__ import annotations

from quorumquake.harness.core.op import Op


class Watcher:
    """Receives the progress of a run. This one ignores it."""

    def say(self, sentence: str) -> None:
        """Report what happens now."""

    def step(self, what: str) -> None:
        """Receive the next step before or after the operations, such as ``creating the containers``."""

    def observe(self, op: Op) -> None:
        """Receive each invocation and completion."""

    def tick(self) -> None:
        """Called about ten times a second of the cluster's time, even if no operation completes."""

    def judged(self, operations: int) -> None:
        """Receive how many operations of a long run have been judged so far."""
