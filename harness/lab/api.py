"""A lab for notebooks and tests.

The lab has a process of its own, because a run needs a main thread and an event loop. It ends in order as soon as its
socket to this process closes, so also if this process is killed.
"""

import contextlib
import os
import pickle
import signal
import socket
import threading
import traceback
from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import Any, Final

from quorumquake.harness.check.parts import history_of
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.config.given_options import read_options
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, QuorumquakeError, UsageError, describe
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.lab import client
from quorumquake.harness.lab.options import LAB_PAGE, OF_LAB
from quorumquake.harness.lab.order_queue import ORDER_QUEUE, OrderQueue
from quorumquake.harness.lab.plan import lab_spec
from quorumquake.harness.records.live import Snapshot
from quorumquake.harness.records.orders import Address, Answer, End, Heal, Inject, LabOrder, SetRate, WaitFor, WriteNote
from quorumquake.harness.run.plan import Plan
from quorumquake.harness.run.run import Finished, run
from quorumquake.harness.run.stored import check_of
from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.children import Child, frame
lazy from quorumquake.harness.lab.command import run_lab

_POLL_S: Final = 0.5


class Lab:
    """A running lab, which ``lab`` gives you. Each order returns when it is carried out.

    An order raises UsageError if the lab refuses it, OrderFailed if the lab has tried in vain, and EnvironmentFailure
    if the lab does not answer.

    Attributes:
        url: the address of the page. It has the token, so keep it out of logs and shared notebooks.
    """

    def __init__(self, address: Address) -> None:
        self.url = address.url
        self._address = address
        self._finished: Finished | None = None

    @property
    def finished(self) -> Finished:
        """The run with its results, after the ``with`` block. Raises UsageError before."""
        if self._finished is None:
            raise UsageError("a lab has no results before its `with` block has ended")
        return self._finished

    @property
    def pd(self) -> list[str]:
        """The addresses of PD, for your own application; empty on the simulated cluster."""
        return self.view().pd

    def view(self) -> Snapshot:
        """Return what the page shows now: the servers, faults, load, costs and findings. It may be a second old."""
        if running := client.view_of(self._address).running:
            return running[0]
        raise UsageError("the lab has ended")

    def inject(self, kind: str, *, confirmed: bool = False, **keys: Any) -> int:
        """Start a fault, and return its ID.

        Args:
            kind: the kind of the fault, such as ``kill``.
            confirmed: agree that the fault takes a majority away.
            keys: those of a scenario's step, such as ``on="kv1"``. Without ``for_="30s"``, it lasts until it is healed.
        """
        fault = {"kind": kind} | {name.removesuffix("_"): value for name, value in keys.items() if value is not None}
        answer = self._send(Inject(fault=fault, confirmed=confirmed))
        if answer.outcome == "confirm":
            raise UsageError(f"{answer.text} Give confirmed=True to agree.")
        assert answer.id is not None
        return answer.id

    @contextlib.contextmanager
    def fault(self, kind: str, *, confirmed: bool = False, **keys: Any) -> Iterator[int]:
        """Keep a fault in force during a block, and give its ID. The arguments are those of ``inject``."""
        fault_id = self.inject(kind, confirmed=confirmed, **keys)
        try:
            yield fault_id
        except BaseException:
            with contextlib.suppress(QuorumquakeError):  # that must not hide this error; the lab heals all at its end
                self.heal(fault_id)
            raise
        with contextlib.suppress(UsageError):  # the lab is ending, and heals it
            self.heal(fault_id)

    def heal(self, fault_id: int | None = None) -> None:
        """End the fault with this ID, or else all faults."""
        self._send(Heal(id=fault_id))

    def rate(self, rate: float) -> None:
        """Change the operations per second, up to the lab's ``max_rate``."""
        self._send(SetRate(rate=rate))

    def note(self, text: str) -> None:
        """Put a text on the timeline."""
        self._send(WriteNote(text=text))

    def wait_for(self, state: str, *, on: str | None = None, limit: str | float | None = None) -> None:
        """Wait until the servers show a state, such as ``leaders-left``, as the ``wait_for`` of a scenario does."""
        wait = {"state": state, "on": on, "limit": limit}
        self._send(WaitFor(wait={name: value for name, value in wait.items() if value is not None}))

    def _send(self, order: LabOrder) -> Answer:
        if self._finished is not None:  # its port may belong to another program by now
            raise UsageError("the lab has ended")
        return client.send(self._address, order)


@contextlib.contextmanager
def lab(
    workload: str | None = None, workload_options: Mapping[str, Any] | None = None, **options: Any
) -> Iterator[Lab]:
    """Run a lab during a block, which begins when the lab takes orders. Its end heals, audits and checks.

    Args:
        workload: the name of the workload, by default ``payments``. Name your own as ``module:Class``.
        workload_options: options of the workload.
        options: options of ``quorumquake lab``, with underscores as for ``make_spec``: ``cluster="docker", seed=7``.

    Raises:
        UsageError: a name or a value is wrong.
        EnvironmentFailure: the cluster does not start, or the lab's process was killed.
    """
    typed = read_options(options, OF_LAB | LAB_PAGE)
    typed["workload-opt"] = {**typed.get("workload-opt", {}), **(workload_options or {})}
    with closing(_LabProcess(workload, typed)) as process:
        address: Address = process.receive()
        running = Lab(address)
        try:
            client.wait_until_open(address)
        except EnvironmentFailure:
            process.finish()  # it raises the reason
            raise
        try:
            yield running
        except BaseException:
            with contextlib.suppress(QuorumquakeError):
                running._finished = process.finish()  # noqa: SLF001
            raise
        running._finished = process.finish()  # noqa: SLF001


class _LabProcess:
    """The process of a lab. It sends the address and then the end of the run, or else an error."""

    def __init__(self, workload: str | None, typed: Mapping[str, Any]) -> None:
        task = pickle.dumps((workload, typed))
        self._child = Child.spawn(_serve, start_new_session=True)  # Ctrl-C reaches only this process
        self._messages: list[bytearray] = []
        self._child.connection.sendall(task)

    def receive(self) -> Any:
        try:
            while not self._messages:
                self._messages = self._child.receive(_POLL_S)
        except EOFError:
            problem = "the lab's process has ended without a result; `quorumquake cluster clean` removes what it left"
            raise EnvironmentFailure(problem) from None
        message = pickle.loads(self._messages.pop(0))  # noqa: S301 (from our own child)
        if isinstance(message, QuorumquakeError):
            raise message
        return message

    def finish(self) -> Finished:
        self._ask_to_end()
        path, results, *outcome = self.receive()
        folder = RunFolder(path)
        return Finished(folder, results, history_of(check_of(read_spec(folder, is_own=True)), folder), *outcome)

    def close(self) -> None:
        """Wait for the end of the process. If this is interrupted, the lab still goes on healing."""
        self._ask_to_end()
        with closing(self._child.connection):
            with contextlib.suppress(EOFError):
                while True:
                    self._child.receive(_POLL_S)
            self._child.wait()

    def _ask_to_end(self) -> None:
        with contextlib.suppress(OSError):
            self._child.connection.shutdown(socket.SHUT_WR)


def _serve(connection: socket.socket) -> None:
    """Carry out the lab that the socket asks for. This is the program of the lab's process."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)

    def reply(message: object) -> None:
        with contextlib.suppress(OSError):  # the caller was killed
            connection.sendall(frame(pickle.dumps(message)))

    def carry_out(plan: Plan, address: Address) -> ExitCode:
        threading.Thread(target=_end_with_caller, args=(connection, ORDER_QUEUE.get()), daemon=True).start()
        reply(address)
        done = run(plan)
        reply((done.folder.path.absolute(), done.results, done.code, done.failure, done.got_signal))
        return done.code

    try:
        with connection.makefile("rb") as task:
            workload, typed = pickle.load(task)  # noqa: S301 (from the program that started this process)
        page = {name: typed.pop(name) for name in LAB_PAGE if name in typed}
        run_lab(lab_spec(workload, typed, {}), carry_out, **page)
    except BaseException as error:  # noqa: BLE001 (the caller raises it)
        sentence, code = describe(error)
        failure = {ExitCode.USAGE: UsageError, ExitCode.INTERNAL: QuorumquakeError}.get(code, EnvironmentFailure)(
            sentence
        )
        if code == ExitCode.INTERNAL:
            failure.add_note(f"in the lab's process:\n{traceback.format_exc()}")
        reply(failure)


def _end_with_caller(connection: socket.socket, queue: OrderQueue) -> None:
    """Wait until the caller shuts the socket down or dies. Then end the lab, or its start."""
    with contextlib.suppress(OSError):
        connection.recv(1)
    if queue.menu is None:
        os.kill(os.getpid(), signal.SIGTERM)
    while queue.menu is None:
        machine_clock.sleep(_POLL_S)
    queue.submit(End())
