"""How a run planned its load."""

from quorumquake.checkers.run.planned_starts import Lane, Pace
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.load_rate import LoadRate
from quorumquake.workloads.parts.fixed_rate import WRITES_PER_READ, is_reader


def pace_of(spec: RunSpec) -> Pace:
    """Return the planned rate of a run. ``--rate auto`` is only a ceiling, and written operations have no rate."""
    threads = range(spec.concurrency)
    rate = LoadRate(spec.first_rate, spec.rates)
    if spec.operations is not None or (spec.has_auto_rate and not spec.payments):
        return Pace(spec.time_limit_ns)
    if not spec.payments:
        return Pace(spec.time_limit_ns, rate, [Lane(threads)])
    writers, readers = ([thread for thread in threads if is_reader(thread) == reads] for reads in (False, True))
    return Pace(spec.time_limit_ns, rate, [Lane(writers), Lane(readers, 1 / WRITES_PER_READ)])
