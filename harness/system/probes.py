"""Lets the plans of a suite share what they find out about this machine. A probe may need a process or a container."""

import contextlib
from collections.abc import Callable, Hashable, Iterator
from contextvars import ContextVar
from typing import Any, Final

_ANSWERS: Final[ContextVar[dict[Hashable, Any] | None]] = ContextVar("answers of probes", default=None)


@contextlib.contextmanager
def shared_probes() -> Iterator[None]:
    """Carry out each probe only once within this block. The clusters that it plans must never start."""
    with _ANSWERS.set({}):
        yield


def probed[T](question: Hashable, probe: Callable[[], T]) -> T:
    """Return the result of ``probe``; within ``shared_probes``, the first result for this question."""
    if (answers := _ANSWERS.get()) is None:
        return probe()
    if question not in answers:
        answers[question] = probe()
    return answers[question]
