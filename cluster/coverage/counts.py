"""Computes how often the changed lines ran from the file that a server has written."""

from collections.abc import Mapping

import numpy as np

from quorumquake.harness.records.changed_code import ChangedCode, LineCounts, place


def add_counts(counts: LineCounts, code: ChangedCode, content: bytes) -> None:
    """Add the counters of one store to those of its round. Raises ValueError if its file is cut short."""
    assert code.file is not None
    counters = np.frombuffer(content, "<u8", code.file.count, code.file.at)

    def value(terms: Mapping[int, int]) -> int:
        return sum(factor * int(counters[counter]) for counter, factor in terms.items())

    def note(totals: dict[str, int], key: str, times: int) -> None:
        if times > 0:  # a function that a kill has interrupted can leave a negative difference
            totals[key] = totals.get(key, 0) + times

    for function in code.functions:
        note(counts.calls, place(function.path, function.line), value(function.calls))
        for line in function.lines:
            note(counts.lines, place(function.path, line.number), max(map(value, line.sums)))
    counts.stores += 1
