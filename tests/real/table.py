"""The table of ``make test-real``, in Markdown."""

from dataclasses import dataclass

PASSED, GONE, NOT_RUN, FAILED = "", "no longer shows", "not run", "FAILED"


@dataclass
class Row:
    """The outcome of a trial. ``operations`` are the successful ones."""

    trial: str
    state: str
    words: str
    operations: int | None = None
    seconds: float | None = None

    @property
    def verdict(self):
        return ": ".join(filter(None, (self.state, " ".join(self.words.split()).replace("|", "/"))))


def failed(name, code, output):
    return Row(name, FAILED, f"{(output.strip().splitlines() or ['no output'])[-1][:200]} ({code})")


def _time(seconds):
    return "" if seconds is None else f"{round(seconds) // 60}:{round(seconds) % 60:02}"


def table(rows, versions):
    """Return it; ``versions`` has those of each trial. A long reason does not widen the other rows."""
    lines = [("versions", "trial", "verdict", "operations", "time")]
    for row in rows:
        operations = "" if row.operations is None else f"{row.operations:,}"
        lines.append((versions[row.trial], row.trial, row.verdict, operations, _time(row.seconds)))
    lines.append(("", "all", "", "", _time(sum(row.seconds or 0 for row in rows))))
    widths = [max(len(cell) for cell in column if len(cell) < 25) for column in zip(*lines, strict=True)]
    lines.insert(1, tuple("-" * width for width in widths))
    pads = (str.ljust, str.ljust, str.ljust, str.rjust, str.rjust)
    return "".join(
        f"| {' | '.join(pad(cell, width) for pad, cell, width in zip(pads, line, widths, strict=True))} |\n"
        for line in lines
    )
