"""Shows the progress of many runs on standard error."""

import threading
from typing import Final, Self

from rich.table import Table
from rich.text import Text

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.text import count, length, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.live import Progress
from quorumquake.harness.system import machine_clock
from quorumquake.reports.campaigns.trial import RunOutcome, verdict_counts
from quorumquake.reports.terminal.pace import Pace
from quorumquake.reports.terminal.progress import LiveDisplay

_TICK_S: Final = 1.0
_STYLES: Final = frozendict(
    {"valid": "green", "anomaly": "bold red", "broken limit": "bold red"}
    | dict.fromkeys(("unknown", "failed", "interrupted"), "yellow")
)


class LiveRuns(LiveDisplay):
    """Shows how many runs have ended, by verdict, and how much time has passed.

    Without a terminal, it prints these numbers every 30 s. ``details`` adds a line for each run. Unless
    ``is_shown``, only the live page gets them.
    """

    def __init__(self, runs: int, *, details: bool = False, is_shown: bool = True) -> None:
        super().__init__(is_shown=is_shown)
        self._details = details
        self._begun = machine_clock.monotonic()
        self._pace = Pace()
        self._runs = runs
        self._ended: dict[str, list[str]] = {verdict: [] for verdict in _STYLES}
        self._lock = threading.Lock()
        self._closed = threading.Event()
        self._ticker = threading.Thread(target=self._keep_ticking, daemon=True)

    def __enter__(self) -> Self:
        """Show the progress, and keep updating it while no run ends."""
        super().__enter__()
        Progress(0, self._runs).announce()
        self._ticker.start()
        return self

    def __exit__(self, *error: object) -> None:
        """Stop updating the progress."""
        self._closed.set()
        self._ticker.join()
        super().__exit__(*error)

    def end(self, name: str, outcome: RunOutcome) -> None:
        """Record a finished run under its verdict, and update the display."""
        with self._lock:
            self._ended[outcome.verdict].append(name)
            ended = sum(map(len, self._ended.values()))
            left_s = (machine_clock.monotonic() - self._begun) / ended * (self._runs - ended)
            Progress(ended, self._runs, machine_clock.time() + left_s).announce()
            if outcome.code == ExitCode.INTERRUPTED:
                self._show("")
            elif self._details:
                self._pace.restart()
                self._show(f"{outcome.verdict:<8} {printable(name)}")
            else:
                self._show(self._due_line())

    def _keep_ticking(self) -> None:
        while not self._closed.wait(_TICK_S):
            with self._lock:
                self._show(self._due_line())

    def _due_line(self) -> str:
        if not self._pace.is_due():
            return ""
        ended = {verdict: len(names) for verdict, names in self._ended.items() if names}
        line = f"{sum(ended.values()):,} of {count(self._runs, 'run')} ended in {self._passed()}"
        return f"{line}: {verdict_counts(ended)}" if ended else line

    def _passed(self) -> str:
        return length(int(machine_clock.monotonic() - self._begun) * SECOND)

    def _table(self) -> Table:
        table = Table("", "runs", "last", box=None, padding=(0, 2, 0, 0))
        for verdict, names in self._ended.items():
            if names:
                table.add_row(Text(verdict, _STYLES[verdict]), str(len(names)), Text(printable(names[-1])))
        left = self._runs - sum(map(len, self._ended.values()))
        table.add_row(Text("left", "dim"), str(left), Text(f"after {self._passed()}", "dim"))
        return table
