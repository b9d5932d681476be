"""Runs two computations at the same time, one of them in a copy of this process."""

import contextlib
import pickle
from collections.abc import Callable
from typing import Final

from quorumquake.harness.system.children import Child, frame

_POLL_S: Final = 1.0


def compute_both[First, Second](
    first: Callable[[], First], second: Callable[[], Second], *, in_parallel: bool
) -> tuple[First, Second]:
    """Return the results of both functions. If ``in_parallel``, a child process calls ``second``.

    So ``second`` must have no side effects, and must take no lock that another thread may hold. If the child fails,
    this process calls ``second`` itself, and so raises its errors.
    """
    child = None
    if in_parallel:
        with contextlib.suppress(OSError):  # a limit on processes or memory
            child = Child.fork(lambda connection: connection.sendall(frame(pickle.dumps(second()))))
    if child is None:
        return first(), second()
    messages: list[bytearray] = []
    try:
        result = first()
        with contextlib.suppress(EOFError):  # the child has ended without a message
            while not messages:
                messages = child.receive(_POLL_S)
    finally:
        child.kill()
    return result, pickle.loads(messages[0]) if messages else second()  # noqa: S301 (from our own child)
