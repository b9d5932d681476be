"""Carries out the runs of a command in the process of the test. A worker process needs a second for its imports."""

from concurrent.futures import Executor, Future


class Inline(Executor):
    """Replaces ``processes``, and carries out each task where it is submitted."""

    def __init__(self, **_):
        pass

    def submit(self, function, /, *arguments):
        future = Future()
        future.set_result(function(*arguments))
        return future
