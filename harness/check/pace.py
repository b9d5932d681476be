"""How a run planned its load, and how that load went."""

import numpy as np

from quorumquake.checkers.run.latencies import Timing, timing_of
from quorumquake.checkers.run.outline import LongHistory, rounded
from quorumquake.checkers.run.planned_starts import Lane, Pace, load_of, spans_of
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.harness.history.history import History
from quorumquake.workloads.parts.fixed_rate import WRITES_PER_READ, is_reader


def pace_of(spec: RunSpec) -> Pace:
    """Return the planned rate of a run. ``--rate auto`` is only a ceiling, and written operations have no rate."""
    threads = range(spec.concurrency)
    rate = LoadRate(spec.first_rate, spec.rates)
    if spec.first_rate is None or spec.operations is not None or (spec.has_auto_rate and not spec.payments):
        return Pace(spec.time_limit_ns)
    if not spec.payments:
        return Pace(spec.time_limit_ns, rate, [Lane(threads)])
    writers, readers = ([thread for thread in threads if is_reader(thread) == reads] for reads in (False, True))
    lanes = [Lane(writers, is_even=True), Lane(readers, 1 / WRITES_PER_READ, is_even=True)]
    return Pace(spec.time_limit_ns, rate, lanes)


def timing_in(history: History, pace: Pace) -> Timing:
    """Return the latencies and the throughput of a run. That reads the epochs of a long run, one at a time."""
    if not isinstance(history, LongHistory):
        return timing_of(history, load_of(history, pace), pace.limit_ns)
    rows = history.outline.rows
    total = Timing()
    spans = history.outline.common_spans
    for row, end in zip(rows, [*(row.begin_ns for row in rows[1:]), pace.limit_ns], strict=False):
        part = history.part(row.number)
        spans = np.concatenate((spans[spans[:, 1] >= row.begin_ns], spans_of(part)))  # earlier ones keep clients busy
        load = load_of(part, pace._replace(begin_ns=row.begin_ns, limit_ns=end), spans)
        total += timing_of(part, load, pace.limit_ns, rounded)
    return total
