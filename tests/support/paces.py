"""Changes of a run's pace, which let a test wait for an event instead of a time that suits the slowest machine.

Give one as ``prepare`` to ``tests.support.forked.quorumquake``. It then changes only the process of that command.
"""

from quorumquake.harness.core.generators import time_limit
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.features import extension
from quorumquake.harness.run.asked import AskedRun
from quorumquake.harness.upgrade import feature, steps

PATIENCE_NS = 60 * SECOND


def until_enough(operations=0):
    """Let the main phase go on after its time limit until it suffices for a verdict, and so many operations are ok."""
    measure = extension.main_phase_coverage

    def coverage(check, folder):
        verdict = measure(check, folder)
        if verdict.valid is True and verdict.details["ok_main"] < operations:
            verdict.valid = "unknown"
        return verdict

    AskedRun.may_extend = True
    extension.main_phase_coverage = coverage
    extension.CHECK_NS = 2 * SECOND
    extension.limited = lambda generator, limit_ns: time_limit(generator, max(limit_ns, PATIENCE_NS))


def quick_upgrade():
    """Shorten the pauses of a rolling upgrade, so that it needs a time limit of 4 s for each node, and 4 s more."""
    feature.STEP_NS = feature.BETWEEN_NS = steps.BETWEEN_NS = 2 * SECOND
