"""Shows progress on standard error: a live line for a run, or a table for many. Without a terminal it prints lines."""

import sys
from abc import ABC, abstractmethod
from collections import Counter
from typing import Final, Self, TextIO

from rich.console import Console
from rich.live import Live
from rich.table import Table
from rich.text import Text

from quorumquake.harness.config.epoch_sizes import LONG_S
from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.core.op import EPOCH, FAIL, HEAL_ALL, INFO, INVOKE, NEMESIS, OK, READBACK, REQUESTS, STORM, Op
from quorumquake.harness.core.text import WarningText, count, escaped, length, printable
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.system import machine_clock
from quorumquake.reports.terminal.pace import PLAIN_EVERY_S, Pace

_LIVE_EVERY: Final = 0.1  # seconds between two updates of the live line
_PLAIN_LINES: Final = 20  # after so many plain lines, one a minute is enough for the log of a long run
_PLAIN_LATER: Final = 60.0


class LiveLine(Watcher):
    """Counts the operations of a run and shows the numbers, with the active faults and the time left.

    Before and after the operations it shows what the harness does. Without a terminal it prints at most one line in
    30 s; ``details`` adds a line for the start of each activity, and one at the end.

    Always ``close`` it: the terminal hides its cursor until then.
    """

    def __init__(self, time_limit_ns: int, stream: TextIO | None = None, *, details: bool = False) -> None:
        """Start the line. The limit is by the clock of the run; the machine's clock paces the updates."""
        self.counts: dict[str, int] = dict.fromkeys((INVOKE, OK, FAIL, INFO), 0)
        self._limit = time_limit_ns
        self._time = 0
        self._faults: Counter[str] = Counter()
        self._injected = self._judged = self._lines = 0
        self._pending: set[str] = set()
        self._healed = self._final = self._extended = False
        self._step = ""
        self._step_since = 0.0
        self._console = console = Console(file=stream or sys.stderr, highlight=False)
        self._live: Live | None = None
        if console.is_terminal and not console.is_dumb_terminal:
            self._live = Live(console=console, auto_refresh=False, transient=True, redirect_stdout=False)
            self._live.start()
        self._details = details
        self._is_closed = False
        self._pace = Pace(_LIVE_EVERY if self._live else PLAIN_EVERY_S)

    def observe(self, op: Op) -> None:
        """Count an invocation or a completion, and update the line if it is time to."""
        self._step = ""
        if op.process == NEMESIS:
            self._observe_nemesis(op)
        elif not op.is_between_epochs and not op.is_uncounted:
            self.counts[op.type] += 1
            if op.type == INVOKE:  # the main phase may go on after healing, and after its time limit
                is_last = op.is_final or op.f == READBACK
                self._final = is_last and (op.time >= self._limit or self._healed or EPOCH not in (op.ext or ()))
                self._extended = not self._final and op.time > self._limit + SECOND
        self._time = op.time
        self.tick()

    def _observe_nemesis(self, op: Op) -> None:
        """Update the counts of active and injected faults from a nemesis operation, once it completes.

        The first entry with an operation name and id is the invocation, the second the completion.
        """
        identity = op.value.get("id") if isinstance(op.value, dict) else None
        key = f"{op.f} {identity}"
        if op.f == STORM:  # its faults are in force while the operation runs
            self._faults[STORM] = int(key not in self._pending)
        if key not in self._pending:
            self._pending.add(key)
            return
        self._pending.discard(key)
        if op.f == HEAL_ALL:
            self._faults.clear()
            self._healed = self._final = True
        elif op.error is None:
            verb, _, kind = op.f.partition("-")
            change = {"start": 1, "stop": -1}.get(verb, 0)
            if change >= 0 and op.f not in REQUESTS:
                self._injected += 1
            self._faults[kind] = max(self._faults[kind] + change, 0)

    def judged(self, operations: int) -> None:
        """Show how many operations have been judged so far."""
        self._judged = max(self._judged, operations)

    def tick(self) -> None:
        """Update the line if it is time to."""
        if not self._is_closed and self._pace.is_due():
            self.refresh()

    def refresh(self) -> None:
        """Update the line now."""
        self._pace.restart()
        if self._live is not None:
            self._live.update(self.line(), refresh=True)
        else:
            self._console.print(self.line(), soft_wrap=True)
            self._lines += 1
            self._pace.every_s = PLAIN_EVERY_S if self._lines < _PLAIN_LINES else _PLAIN_LATER

    def step(self, what: str) -> None:
        """Show the activity ``what`` on the progress line, until the next activity or an operation begins."""
        if isinstance(what, WarningText):
            self.say(what)
            return
        self._step = what
        self._step_since = machine_clock.monotonic()
        if self._live or self._details:
            self.refresh()
        else:
            self.tick()

    def say(self, sentence: str) -> None:
        """Print a sentence above the line."""
        self._console.print(Text(printable(sentence, 2000)), soft_wrap=True)

    def line(self) -> Text:
        """Return the line as it is now."""
        counts = self.counts
        if self._step:
            passed = int(machine_clock.monotonic() - self._step_since)
            return Text(printable(self._step)).append(f"  {passed} s" if passed else " ...", style="dim")
        text = Text(no_wrap=True, overflow="ellipsis")
        text.append(f"{counts[INVOKE]:,} operations", style="bold")
        is_long = bool(self._judged)  # only a run with epochs is judged in parts
        for outcome, style in () if is_long and self._live else ((OK, "green"), (FAIL, "yellow"), (INFO, "magenta")):
            text.append("  ")
            text.append(f"{counts[outcome]:,} {outcome}", style=style)
        if is_long:  # 80 columns have no room for the outcomes, too
            text.append(f"  {min(100 * self._judged // max(counts[INVOKE], 1), 100)}% judged", style="green")
            text.append(f"  |  {self._phase()}  |  {count(self._injected, 'fault')}")
        names = [
            printable(kind, 20) + (f" x{number}" if number > 1 else "") for kind, number in (+self._faults).items()
        ]
        if is_long:
            return text.append(f", now {', '.join(names)}" if names else "", style="red")
        text.append("  |  ")
        text.append(", ".join(names) or ("healed" if self._healed else "no fault"), style="red" if names else "dim")
        text.append("  |  ")
        return text.append(self._phase())

    def _phase(self) -> str:
        if self._final:
            return "final phase"
        if self._extended:
            return f"{(self._time - self._limit) // SECOND} s over the time limit"
        left = max(-((self._time - self._limit) // SECOND), 0)
        if left >= LONG_S:
            return f"{length(left * SECOND)} left"
        return f"{left} s left" if left or not +self._faults else "ending the faults"

    def close(self) -> None:
        """Remove the live line, or with ``details`` print the last plain one. A second call does nothing."""
        self._step = ""
        if self._live is not None:
            self._live.stop()
            self._live = None
        elif self._details and not self._is_closed and self.counts[INVOKE]:
            self.refresh()
        self._is_closed = True


class LiveDisplay(ABC):
    """Shows the table while the block runs. Without a terminal it prints lines. Unless ``is_shown``, it is silent."""

    def __init__(self, *, is_shown: bool = True) -> None:
        self._console = Console(
            stderr=True, highlight=False, quiet=not is_shown, force_terminal=None if is_shown else False
        )
        self._live = Live(console=self._console, auto_refresh=False, transient=True)

    def __enter__(self) -> Self:
        """Show the table."""
        if self._console.is_terminal:
            self._live.update(self._table())
            self._live.start(refresh=True)
        return self

    def __exit__(self, *_: object) -> None:
        """Stop updating the table."""
        self._live.stop()

    def _show(self, line: str) -> None:
        """On a terminal, redraw the table. Otherwise print ``line``, unless it is empty."""
        if self._console.is_terminal:
            self._live.update(self._table(), refresh=True)
        elif line:
            self._console.print(Text(escaped(line)), soft_wrap=True)

    @abstractmethod
    def _table(self) -> Table:
        """Return the table as it is now."""
