"""Serves the live page from a thread of the command, for a lab and for ``--watch``."""

import asyncio
import contextlib
import os
import socket
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, override

import uvicorn
from starlette.types import ASGIApp
from uvicorn.protocols.http.h11_impl import H11Protocol

from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, describe
from quorumquake.harness.live.server_board import Board
from quorumquake.harness.live.server_routes import Orders, Site
from quorumquake.harness.records.live import ANNOUNCEMENTS
from quorumquake.harness.records.orders import LOOPBACK, Address
from quorumquake.harness.system import machine_clock
from quorumquake.harness.system.signals import StopRequest
from quorumquake.reports.terminal.console import say

MOST_CONNECTIONS: Final = 100  # of each listener, so that the run keeps its file descriptors
_OPEN_S: Final = 5.0  # a page counts as open for so long after a poll
_LAST_POLL_S: Final = 1.5  # a browser lets a hidden page poll once a second
_READING_S: Final = 120  # for a person to open the report from the page
_SHUTDOWN_S: Final = 2  # for a slow reader


def with_page(
    command: Callable[[Address], ExitCode],
    out: Path,
    *,
    port: int = 0,
    metrics: tuple[str, int] | None = None,
    orders: Orders | None = None,
    idle_step: str = "no run is being recorded now; the terminal shows the progress",
) -> ExitCode:
    """Carry out a command while the page shows its runs, and return its exit code.

    Args:
        command: gets the address of the page.
        out: the folder with the earlier runs.
        port: of the page; 0 takes a free one.
        metrics: the host and the port for Prometheus.
        orders: those of a lab.
        idle_step: what the command does while no run is in progress.

    Raises:
        EnvironmentFailure: a port is not free.
    """
    with contextlib.ExitStack() as stack:
        board = Board(stack.enter_context(_announcements()), out, idle_step)
        site = Site(board, orders)
        listener = stack.enter_context(_listen(LOOPBACK, port, "--port"))
        if metrics:
            stack.enter_context(_serving(site.metrics_app(), stack.enter_context(_listen(*metrics, "--metrics"))))
        stack.enter_context(_serving(site.app(), listener))
        stack.callback(_wait_for_pages, site, board)
        try:
            code = command(Address(listener.getsockname()[1], site.token))
        except BaseException as error:
            sentence, code = describe(error)
            board.end.set_result((code, sentence))
            raise
        board.end.set_result((code, ""))
    return code


@contextlib.contextmanager
def _announcements() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="quorumquake-page-", ignore_cleanup_errors=True) as folder:
        os.environ[ANNOUNCEMENTS] = folder
        try:
            yield Path(folder)
        finally:
            del os.environ[ANNOUNCEMENTS]


def _listen(host: str, port: int, option: str) -> socket.socket:
    try:
        listener = socket.create_server((host, port), family=socket.AF_INET6 if ":" in host else socket.AF_INET)
    except OSError as error:
        reason = str(error.strerror).partition(" (while")[0]
        raise EnvironmentFailure(f"cannot listen on {host}:{port}: {reason}; give another {option}") from None
    # Connections inherit this. Without it, the body of an answer waits 40 ms for the acknowledgement of its headers.
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return listener


class _Connection(H11Protocol):
    """Drops a connection beyond the limit, and a slow one at the end. uvicorn's own limits would keep both open."""

    @override
    def connection_made(self, transport: asyncio.Transport) -> None:
        super().connection_made(transport)
        if len(self.connections) > MOST_CONNECTIONS:
            transport.abort()

    @override
    def shutdown(self) -> None:
        super().shutdown()
        self.loop.call_later(_SHUTDOWN_S, self.transport.abort)


@contextlib.contextmanager
def _serving(app: ASGIApp, listener: socket.socket) -> Iterator[None]:
    config = uvicorn.Config(
        app,
        loop="asyncio",
        http=_Connection,
        ws="none",
        lifespan="off",
        log_config=None,
        log_level="critical",  # the terminal belongs to the run
        access_log=False,
        proxy_headers=False,
        server_header=False,
    )
    config.load()  # in this thread, because a check may fork while another thread imports
    server = uvicorn.Server(config)
    thread = threading.Thread(target=server.run, args=([listener],), name="live page", daemon=True)
    thread.start()
    try:
        yield
    finally:
        server.should_exit = True
        with contextlib.suppress(KeyboardInterrupt):  # the verdict stands
            thread.join(2 * _SHUTDOWN_S)


def _wait_for_pages(site: Site, board: Board) -> None:
    """Let open pages get the verdict, and a person at the terminal open the report. A signal only ends the wait."""
    if machine_clock.monotonic() - site.polled_at > _OPEN_S:
        return
    stop = StopRequest(patient=True)
    with stop.on_signals():
        sys.stdout.flush()
        code, failure = board.end.result()
        stays = not failure and code != ExitCode.INTERRUPTED and _was_typed()
        if stays:
            say(f"the page can open the reports for {_READING_S // 60} more minutes; Ctrl-C ends that")
        end = machine_clock.monotonic() + (_READING_S if stays else _LAST_POLL_S)
        while machine_clock.monotonic() < end and not stop.requested:
            machine_clock.sleep(0.05)


def _was_typed() -> bool:
    """Return whether this process leads the foreground job of a terminal. A command in a script does not."""
    try:
        return os.tcgetpgrp(0) == os.getpid() and os.isatty(1)
    except OSError:
        return False
