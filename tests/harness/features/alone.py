"""One feature in a run that has nothing else."""

from quorumquake.harness.core.interfaces import Watcher
from quorumquake.harness.feature import Features, Run
from quorumquake.harness.run import tasks
from quorumquake.harness.run.plan import make_spec


def alone(kind, spec=None, *, cluster=None, workload=None, schedule=None, folder=None, say=None, **fields):
    """Return the feature after it has joined. ``fields`` are those of the run."""
    features, watcher = Features(spec or make_spec("bank"), [kind]), Watcher()
    watcher.say = say or watcher.say
    run = Run(features, cluster, workload, schedule, folder, watcher, write_spec=None, workers=None)
    vars(run).update(fields)
    [feature] = features.join(run)
    return feature


def beside(feature):
    """Return the context in which its tasks run."""
    return tasks.beside(feature.run, [feature], start_clock=lambda: None)
