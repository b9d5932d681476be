"""Executors of a schedule without a nemesis, for a real cluster unless a test says otherwise."""

from quorumquake.nemesis.executor.drawn import Drawn
from quorumquake.nemesis.executor.executor import Executor


def executor_of(schedule, policy=Drawn, *, real=True, one_at_a_time=False, **of_policy) -> Executor:
    """Return an executor with a new policy of this class."""
    return Executor(schedule, policy(schedule, real=real, **of_policy), one_at_a_time=one_at_a_time)
