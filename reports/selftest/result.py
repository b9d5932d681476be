"""How the search for one planted bug has ended, as in the JSON of ``selftest``."""

import msgspec

from quorumquake.harness.core.text import count, listed


class PlantedBugRow(msgspec.Struct):
    """A planted bug.

    Attributes:
        name: the value of ``--bug``.
        seen_in: the public issue.
        command: the run that found it.
        anomaly: the expected anomaly that was found; empty if there was none.
        runs: how many runs it took.
        cpu_s: how much CPU time these runs took.
        sound: whether the same run without the bug has no anomaly.
        faults: the kinds of the faults in the shortest run.
        operations: how many operations the shortest run has; None if the workload draws them.
    """

    name: str
    summary: str
    seen_in: str
    command: str
    anomaly: str = ""
    runs: int = 0
    cpu_s: float = 0.0
    sound: bool = True
    faults: list[str] = []
    operations: int | None = None

    def headline(self) -> str:
        """Return the result in one line."""
        if not self.anomaly:
            return f"{self.name}: not found in {count(self.runs, 'run')}"
        if not self.sound:
            return f"{self.name}: FALSE ALARM, the same run has an anomaly without the bug, too"
        return f"{self.name}: {self.anomaly} in run {self.runs}, after {self.cpu_s:.0f} s of CPU; {self.shortest()}"

    def shortest(self) -> str:
        """Describe the shortest run that shows the bug: its faults by kind, and its number of operations."""
        faults = {kind: self.faults.count(kind) for kind in self.faults}
        words = listed([count(number, kind, kind) for kind, number in faults.items()]) or "no fault"
        return words if self.operations is None else f"{words}, {count(self.operations, 'operation')}"
