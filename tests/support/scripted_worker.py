"""A machine for searches that needs no servers."""

from concurrent.futures import BrokenExecutor, Future

from quorumquake.harness.campaigns.workers import Worker
from quorumquake.harness.core.errors import EnvironmentFailure


class Scripted(Worker):
    """A machine that answers each task at once, by a function of the test."""

    def __init__(self, answer):
        super().__init__(None)
        self.answer = answer
        self.tasks = 0

    def submit(self, task):
        self.tasks += 1
        future = Future()
        try:
            future.set_result(self.answer(*task.args))
        except (BrokenExecutor, EnvironmentFailure) as error:
            future.set_exception(error)
        return future
