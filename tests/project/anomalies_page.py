"""Writes ``docs/reference/anomalies.md`` from ``checkers/anomalies.py``. Run it after each change of that table."""

from collections.abc import Mapping
from pathlib import Path

from quorumquake.checkers.anomalies import GROUPS, Description

PAGE = Path(__file__).parents[2] / "docs/reference/anomalies.md"

BEGINNING = """\
# Anomalies

An anomaly is a broken promise, with the operations that prove it. This page lists all that quorumquake reports;
`quorumquake list anomalies` prints the same. [Verdicts](../explanation/verdicts.md) explains the checkers, the
consistency models, and the cycles `G0` to `G2-item`, whose names follow Adya (1999) and Elle. Bouajjani and others
(2017) gave the names with capitals to anomalies of registers. In the workload `levels`, the checkers of registers have
the names of its reads, such as `copy-read`.
"""


def page() -> str:
    """Return the text of the page."""
    return "\n".join([BEGINNING, *(section(title, table) for title, table in GROUPS.items())])


def section(title: str, table: Mapping[str, Description]) -> str:
    """Return a heading and a table. It has the column of models only if an anomaly rules out one."""
    models = any(entry.breaks for entry in table.values())
    head = ["name", "meaning", *(["rules out"] if models else []), "checkers"]
    rows = [
        [f"`{name}`", entry.sentence, *([entry.breaks or ""] if models else []), entry.checkers]
        for name, entry in table.items()
    ]
    lines = [head, ["---"] * len(head), *rows]
    return f"## {title}\n\n" + "".join(f"| {' | '.join(cells)} |\n" for cells in lines)


if __name__ == "__main__":
    PAGE.write_text(page())
