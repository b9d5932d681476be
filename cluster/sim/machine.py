"""The machine that a service in the simulation sees: its time and its randomness follow from the seed.

The functions of Python that read the real clock or real randomness are replaced as long as a service runs, also where a
library has imported them by name. They recognise the tasks of the service by a context variable, so the harness itself
keeps the real ones. What cannot be simulated, such as threads and connections, ends the run with a sentence.
"""

import os
import random
import socket
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from contextvars import ContextVar
from typing import Any, Final, NoReturn

import anyio.to_thread
import time_machine

from quorumquake.cluster.sim.node import EPOCH_NS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.virtual_time import VirtualLoop


class ServiceMachine:
    """The clocks and the randomness that the tasks of a simulated service see.

    Args:
        name: of the service, for errors.
        loop: has the time.
        stream: has the randomness.
    """

    def __init__(self, name: str, loop: VirtualLoop, stream: Stream) -> None:
        self._name = name
        self._loop = loop
        self._stream = stream

    def restart_randomness(self, stream: Stream) -> None:
        """Take random bytes from this stream from now on."""
        self._stream = stream

    def monotonic_ns(self) -> int:
        """Return the nanoseconds since the start of the run."""
        return self._loop.now()

    def wall_ns(self) -> int:
        """Return the nanoseconds since 1970."""
        return EPOCH_NS + self._loop.now()

    def random_bytes(self, count: int) -> bytes:
        """Return random bytes."""
        return self._stream.bits(8 * count).to_bytes(count, "little") if count else b""

    def refuse(self, what: str, instead: str) -> NoReturn:
        """Raise a UsageError that the simulation cannot do ``what``, with the advice ``instead``.

        The run ends even if the service catches the error.
        """
        error = UsageError(f"{self._name} {what}, which is impossible in the simulation: {instead}")
        self._loop.call_exception_handler({"exception": error})
        raise error


MACHINE: Final[ContextVar[ServiceMachine | None]] = ContextVar("MACHINE", default=None)
"""The machine of the current task; None: the real one."""


@contextmanager
def simulated_machines() -> Iterator[None]:
    """Patch the standard library during the block, so that simulated services get virtual time and seeded randomness.

    Their tasks also cannot start threads, open connections or call ``time.sleep``.
    """
    state = random.getstate()
    with ExitStack() as stack:
        traveller = stack.enter_context(time_machine.travel(0, tick=False))  # covers datetime, time.time and uuid1
        traveller.time_ns = _wall_ns
        functions = {
            getattr(module, name): _replacement(getattr(module, name), read) for module, name, read in _FUNCTIONS
        }
        _replace_everywhere(functions)
        stack.callback(_replace_everywhere, {new: old for old, new in functions.items()})
        for owner, name, what, instead in _REFUSED:
            stack.callback(setattr, owner, name, getattr(owner, name))
            setattr(owner, name, _replacement(getattr(owner, name), _refusal(what, instead)))
        try:
            yield
        finally:
            random.setstate(state)


def _wall_ns() -> int:
    machine = MACHINE.get()
    return machine.wall_ns() if machine else time_machine.escape_hatch.time.time_ns()


def _replacement(real: Callable[..., Any], simulated: Callable[..., Any]) -> Callable[..., Any]:
    def call(*args: Any, **options: Any) -> Any:
        machine = MACHINE.get()
        return simulated(machine, *args, **options) if machine else real(*args, **options)

    return call


def _refusal(what: str, instead: str) -> Callable[..., NoReturn]:
    return lambda machine, *_args, **_options: machine.refuse(what, instead)


_FUNCTIONS: Final[tuple[tuple[Any, str, Callable[..., Any]], ...]] = (
    (time, "monotonic_ns", ServiceMachine.monotonic_ns),
    (time, "perf_counter_ns", ServiceMachine.monotonic_ns),
    (time, "monotonic", lambda machine: machine.monotonic_ns() / SECOND),
    (time, "perf_counter", lambda machine: machine.monotonic_ns() / SECOND),
    (os, "urandom", ServiceMachine.random_bytes),  # also of uuid4 and secrets
    (time, "sleep", _refusal("calls time.sleep", "use asyncio.sleep")),
)
_ASYNC: Final = "FastAPI runs handlers, dependencies and background tasks in threads unless they are `async def`"
_REFUSED: Final = (
    (threading.Thread, "start", "starts a thread", _ASYNC),
    (anyio.to_thread, "run_sync", "starts a thread", _ASYNC),  # it may reuse an idle thread, and so start none
    (socket.socket, "connect", "opens a connection", "it can only use the Store from `quorumquake.connect`"),
    (socket.socket, "connect_ex", "opens a connection", "it can only use the Store from `quorumquake.connect`"),
)


def _replace_everywhere(functions: Mapping[Callable[..., Any], Callable[..., Any]]) -> None:
    """Replace functions in every module that has them, since many libraries write ``from time import monotonic``."""
    by_id = {id(old): new for old, new in functions.items()}
    for module in list(sys.modules.values()):
        names = getattr(module, "__dict__", {})
        if by_id.keys().isdisjoint(map(id, list(names.values()))):
            continue  # nearly all modules, without a loop in Python
        for name, value in list(names.items()):
            if id(value) in by_id:
                names[name] = by_id[id(value)]
