"""One feature in a run that has nothing else."""

from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.feature import Features, Run, RunState
from quorumquake.harness.run import tasks
from quorumquake.harness.run.plan import make_spec


def alone(kind, spec=None, *, cluster=None, workload=None, schedule=None, folder=None, say=None, beside=(), **state):
    """Return the feature after it has joined. It may ask those ``beside`` it. ``state`` goes to ``RunState``."""
    features, watcher = Features(spec or make_spec("bank"), [*beside, kind]), Watcher()
    watcher.say = say or watcher.say
    run = Run(features, cluster, workload, schedule, folder, watcher, None, RunState(**state))
    assert features.get(kind) in features.join(run)
    return features.get(kind)


def unjoined(kind, spec, beside=()):
    """Return the feature without a run, whether or not it applies."""
    return kind(Features(spec, beside))


def during_run(feature, clock=None, origin_ns=0):
    """Return the context in which its tasks run."""
    return tasks.during_run([feature], start_clock=lambda: (clock, origin_ns))
