"""The assertion of users' tests that a history keeps the promised consistency."""

from collections.abc import Sequence
from pathlib import Path
from typing import Any

from msgspec import UNSET

from quorumquake.harness.check.files import judge_file
from quorumquake.harness.records.results import Results
from quorumquake.reports.run.file_document import file_text
from quorumquake.reports.run.html import write_file_report


def assert_valid(
    path: str | Path,
    kind: str | None = None,
    models: Sequence[str] = (),
    *,
    total: int | None = None,
    initial: Any = UNSET,
) -> Results:
    """Check a history file, for example one of ``record``. Write a report next to it if it is not valid.

    Args:
        path: the file.
        kind: the kind of the history, one of ``KINDS``; None: detect it from the operations.
        models: the consistency models that must hold. Empty: the default of the kind.
        total: the money in all accounts of a bank; None: what most reads show.
        initial: the value of registers before the first write, None for nil; by default what the first reads show.

    Raises:
        AssertionError: the history has an anomaly, or does not show whether it is valid.
        UsageError: the file is not a history of this kind.
    """
    __tracebackhide__ = True  # pytest shows the line of the test
    results, history = judge_file(path, kind, models, total=total, initial=initial)
    if results.valid is not True:
        page = write_file_report(Path(path), results, history)
        raise AssertionError(f"{file_text(str(path), results)}\nreport: {page}")
    return results
