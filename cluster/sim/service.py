"""Runs an ASGI application in the simulation: in this process, on virtual time, above a simulated cluster.

It behaves like an application behind a server such as uvicorn. Each request has a task of its own, which goes on if the
client gives up. The response arrives when it is sent, not when the background tasks have ended. The process can be
killed: then all its tasks, connections and modules are gone, and a new one starts.
"""

import asyncio
import contextlib
import importlib
import random
import sys
import sysconfig
import traceback
from collections.abc import Callable, Coroutine
from contextvars import Context, copy_context
from pathlib import Path
from typing import Any, Final
from urllib.parse import unquote

import httpx

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.connections.proxy import Proxy
from quorumquake.cluster.http.service import BROKEN, REFUSED, NoAnswer, Request, Response
from quorumquake.cluster.sim.client import SimStore
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.sim.machine import MACHINE, ServiceMachine, simulated_machines
from quorumquake.cluster.sim.network import LATENCY_NS
from quorumquake.cluster.tikv.clients.library import SIMULATED
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.rng import Stream, Streams
from quorumquake.harness.core.time import SECOND, Clock

Application = Callable[..., Coroutine[Any, Any, None]]
Message = dict[str, Any]

RESTART_S: Final = 1.0  # from the end of a process to the start of the next one
START_LIMIT_S: Final = 30.0
STOP_LIMIT_S: Final = 10.0

# Encodes the requests, and sends none.
_CLIENT: Final = httpx.AsyncClient(base_url="http://service", transport=httpx.AsyncBaseTransport(), trust_env=False)


class SimService:
    """Runs an ASGI application inside the simulation. Implements ``cluster.http.service.Service``.

    Args:
        path: ``MODULE:APP``.
        cluster: the cluster that the application connects to.
        streams: the randomness of the service and of the network between it and its clients.
    """

    can_be_killed = True
    proxy: Proxy | None = None

    def __init__(self, path: str, cluster: SimCluster, streams: Streams) -> None:
        self._path = path
        self._cluster = cluster
        self._streams = streams
        self._machines = contextlib.ExitStack()
        self._processes = 0
        self._process: Process | None = None
        self._restart: asyncio.Task[None] | None = None
        self._log: list[str] = []

    async def start(self) -> None:
        """Start the first process.

        Raises:
            UsageError: the application cannot be imported, or does not start.
        """
        self._machines.callback(_restore_modules, dict(sys.modules))
        self._machines.enter_context(simulated_machines())
        self._cluster.clock.set_task_factory(self._make_task)
        self._process = process = self._next_process()
        await process.start()

    async def stop(self) -> None:
        """Shut the application down."""
        if self._restart:
            self._restart.cancel()
        if self._process:
            await self._process.shut_down()
            self._process.kill()
        self._cluster.clock.set_task_factory(None)
        self._machines.close()

    def connect(self, client: str) -> SimConnection:
        """Return a new connection."""
        return SimConnection(self, self._cluster.clock, self._streams("link", client))

    async def kill(self) -> Evidence:
        """Kill the process with everything that it has in memory, and start another one soon."""
        if self._process is None:
            return Evidence(verified=False, measured={"state": "restarting"})
        lost = self._process.kill()
        self._process = None
        self._restart = asyncio.create_task(self._start_again())
        return Evidence(verified=True, measured={"lost_requests": lost, "restart_ms": round(RESTART_S * 1000)})

    def log(self) -> str:
        """Return the exceptions that the application did not handle."""
        return "".join(self._log)

    def serve(self, request: Request) -> asyncio.Future[Response]:
        """Let the application handle a request.

        Raises:
            NoAnswer: no process runs.
        """
        if self._process is None:
            raise NoAnswer(REFUSED, definite=True)
        return self._process.serve(request)

    def _next_process(self) -> Process:
        self._processes += 1
        return Process(self._path, f"service-{self._processes}", self._cluster, self._streams, self._report)

    async def _start_again(self) -> None:
        """Start processes until one of them starts up, as a supervisor does."""
        while True:
            await asyncio.sleep(RESTART_S)
            process = self._next_process()
            try:
                await process.start()
            except UsageError as error:
                self._report(str(error))
                process.kill()
            else:
                self._process = process
                return

    def _make_task(self, coro: Any, *, context: Context | None = None, **options: Any) -> asyncio.Task[Any]:
        """Make a task. One that the application starts belongs to its process."""
        task = asyncio.Task(coro, context=context, **options)
        machine = context.get(MACHINE) if context else MACHINE.get()
        if isinstance(machine, Process):
            machine.add(task)
        return task

    def _report(self, text: str) -> None:
        seconds = self._cluster.clock.now() / SECOND
        self._log.append(f"{seconds:.6f} s: {text.rstrip()}\n")


class Process(ServiceMachine):
    """A process of the application, from its start to its end."""

    def __init__(
        self, path: str, name: str, cluster: SimCluster, streams: Streams, report: Callable[[str], None]
    ) -> None:
        super().__init__(path, cluster.clock, streams(name))
        self._path = path
        self._name = name
        self._cluster = cluster
        self._report = report
        self._streams = streams
        self._seed = streams(name, "random").bits(64)
        self._context = copy_context()
        self._context.run(MACHINE.set, self)
        self._context.run(SIMULATED.set, self._connect)
        self._tasks: dict[asyncio.Task[Any], None] = {}
        self._stores: list[str] = []
        self._answers: dict[asyncio.Future[Response], None] = {}  # that clients wait for
        self._app: Application | None = None
        self._state: dict[str, Any] = {}
        self._lifespan = Lifespan(report)

    async def start(self) -> None:
        """Import the application and let it start up.

        Raises:
            UsageError: one of both fails.
        """
        if self._path not in _LOADED:  # libraries draw random numbers when they are imported for the first time
            self._context.run(load_application, self._path)
            _LOADED.add(self._path)
        random.seed(self._seed)
        self.restart_randomness(self._streams(self._name))
        self._app = self._context.run(load_application, self._path)
        scope = {"type": "lifespan", "asgi": {"version": "3.0", "spec_version": "2.0"}, "state": self._state}
        task = self._run(self._app(scope, self._lifespan.receive, self._lifespan.send))
        task.add_done_callback(lambda _: self._lifespan.end())
        if error := await self._lifespan.step("startup", START_LIMIT_S):
            raise UsageError(f"{self._path} does not start: {error}")

    async def shut_down(self) -> None:
        """Let the application shut down."""
        await self._lifespan.step("shutdown", STOP_LIMIT_S)

    def kill(self) -> int:
        """End everything at once; return how many requests got no answer. What was sent to the cluster arrives."""
        for store in self._stores:
            self._cluster.disconnect(store)
        for task in list(self._tasks):
            task.cancel()
        lost = [answer for answer in self._answers if not answer.done()]
        for answer in lost:
            answer.set_exception(NoAnswer(BROKEN))
        return len(lost)

    def add(self, task: asyncio.Task[Any]) -> None:
        """Remember a task of this process."""
        self._tasks[task] = None
        task.add_done_callback(self._ended)

    def serve(self, request: Request) -> asyncio.Future[Response]:
        """Let the application handle a request in a task of its own."""
        answer = self._cluster.clock.create_future()
        self._answers[answer] = None
        answer.add_done_callback(self._answers.pop)
        self._run(self._handle(Exchange(request, answer)))
        return answer

    async def _handle(self, exchange: Exchange) -> None:
        assert self._app
        try:
            await self._app(exchange.scope(dict(self._state)), exchange.receive, exchange.send)
        except Exception:  # noqa: BLE001 (a server goes on, too)
            self._report(traceback.format_exc())
        exchange.fail()

    def _run(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        """Start and return a task that runs ``work`` with this simulated process's clock and randomness.

        Each task gets its own copy of the context variables.
        """
        return self._cluster.clock.create_task(work, context=self._context.copy())

    def _ended(self, task: asyncio.Task[Any]) -> None:
        del self._tasks[task]
        if not task.cancelled() and (error := task.exception()):
            self._report("".join(traceback.format_exception(error)))

    def _connect(self) -> SimStore:
        name = f"{self._name}-{len(self._stores) + 1}"
        self._stores.append(name)
        return self._cluster.store(name)


class Lifespan:
    """The channel through which a server tells the application to start up and to shut down."""

    def __init__(self, report: Callable[[str], None]) -> None:
        self._report = report
        self._requests: asyncio.Queue[str] = asyncio.Queue()
        self._answer: asyncio.Future[str] | None = None
        self._is_over = False

    async def step(self, name: str, limit_s: float) -> str:
        """Send the ASGI lifespan event ``startup`` or ``shutdown``, and wait up to ``limit_s`` for the answer.

        Return why it failed; empty if it succeeded, or the application does not handle such events.
        """
        if self._is_over:
            return ""
        self._answer = asyncio.get_running_loop().create_future()
        self._requests.put_nowait(f"lifespan.{name}")
        try:
            async with asyncio.timeout(limit_s):
                return await self._answer
        except TimeoutError:
            return f"its {name} takes longer than {limit_s:.0f} s"

    async def receive(self) -> Message:
        """Wait for the next lifespan event, startup or shutdown, and return it: the application's ASGI ``receive``."""
        return {"type": await self._requests.get()}

    async def send(self, message: Message) -> None:
        """Record whether the application's startup or shutdown has succeeded: the application's ASGI ``send``."""
        if not message["type"].endswith("failed"):
            self._reply("")
            return
        text = str(message.get("message", "")).strip()
        if "\n" in text:  # with a traceback
            self._report(text)
        self._reply(text.rpartition("\n")[2] or "no reason given")

    def end(self) -> None:
        """Note that the application's ASGI lifespan handler has ended; a pending startup or shutdown then succeeds."""
        self._is_over = True
        self._reply("")

    def _reply(self, text: str) -> None:
        if self._answer and not self._answer.done():
            self._answer.set_result(text)


class Exchange:
    """A request and its response, as ASGI messages."""

    def __init__(self, request: Request, answer: asyncio.Future[Response]) -> None:
        self._request = request.encode(_CLIENT)
        self._answer = answer
        self._received = False
        self._status = 0
        self._headers: list[tuple[bytes, bytes]] = []
        self._parts: list[bytes] = []
        self._gone = asyncio.Event()  # the response has ended, or the client no longer waits for it
        answer.add_done_callback(lambda _: self._gone.set())

    def scope(self, state: dict[str, Any]) -> dict[str, Any]:
        """Return the ASGI scope of this HTTP request, as uvicorn builds it."""
        path, _, query = self._request.url.raw_path.partition(b"?")
        return {
            "type": "http",
            "asgi": {"version": "3.0", "spec_version": "2.3"},
            "http_version": "1.1",
            "method": self._request.method,
            "scheme": "http",
            "path": unquote(path.decode("ascii")),
            "raw_path": path,
            "query_string": query,
            "root_path": "",
            "headers": [(name.lower(), value) for name, value in self._request.headers.raw],
            "client": ("127.0.0.1", 50_000),
            "server": ("127.0.0.1", 80),
            "state": state,
        }

    async def receive(self) -> Message:
        """Return the request body as an ASGI message; on later calls, wait for the disconnect and return that."""
        if not self._received:
            self._received = True
            return {"type": "http.request", "body": self._request.content, "more_body": False}
        await self._gone.wait()
        return {"type": "http.disconnect"}

    async def send(self, message: Message) -> None:
        """Collect an ASGI response message from the application; after the last one, deliver the whole response."""
        if message["type"] == "http.response.start":
            self._status = message["status"]
            self._headers = [(bytes(name), bytes(value)) for name, value in message.get("headers", ())]
        elif message["type"] == "http.response.body":
            self._parts.append(message.get("body", b""))
            if not message.get("more_body") and not self._answer.done():
                response = httpx.Response(
                    self._status, headers=self._headers, stream=httpx.ByteStream(b"".join(self._parts))
                )
                self._answer.set_result(Response(self._status, response.read()))  # perhaps it is compressed

    def fail(self) -> None:
        """End an unfinished response: with status 500 if it has not begun, else with a ``NoAnswer`` error."""
        if self._answer.done():
            return
        if self._status:
            self._answer.set_exception(NoAnswer(BROKEN))
        else:
            self._answer.set_result(Response(500, b"Internal Server Error"))


class SimConnection:
    """A client's connection to the service. Requests and responses take as long as other messages in the simulation."""

    def __init__(self, service: SimService, clock: Clock, latencies: Stream) -> None:
        self.clock = clock
        self._service = service
        self._latencies = latencies

    async def send(self, request: Request) -> Response:
        """Send a request and return the answer."""
        await self._travel()
        answer = await self._service.serve(request)
        await self._travel()
        return answer

    async def close(self) -> None:
        """Do nothing."""

    async def _travel(self) -> None:
        await self.clock.sleep_until(self.clock.now() + LATENCY_NS[self._latencies.bits(6)])


def load_application(path: str) -> Application:
    """Import ``MODULE:APP`` with new copies of the application's own modules, as a new process does.

    Raises:
        UsageError: it cannot be imported.
    """
    module_name, _, name = path.partition(":")
    if str(Path.cwd()) not in sys.path:
        sys.path.append(str(Path.cwd()))  # at the end, so that it cannot hide a library
    package = module_name.partition(".")[0]
    for known in list(sys.modules):
        if known.partition(".")[0] == package or known in _SIBLINGS:
            del sys.modules[known]
    before = set(sys.modules)
    try:
        app = getattr(importlib.import_module(module_name), name)
    except UsageError:
        raise
    except (Exception, SystemExit) as error:  # noqa: BLE001 (the user's module may raise anything)
        raise UsageError(f"cannot import the application {path}: {type(error).__name__}: {error}") from None
    _SIBLINGS.update(module for module in sys.modules.keys() - before if _is_own(module))
    return app


_LOADED: Final[set[str]] = set()  # paths of applications
_SIBLINGS: Final[set[str]] = set()  # modules that applications have imported from beside their own
_INSTALLED: Final = tuple(sysconfig.get_path(name) for name in ("stdlib", "platstdlib", "purelib", "platlib"))


def _restore_modules(modules: dict[str, Any]) -> None:
    """Put back the modules that the harness or its tests had imported before the application was loaded."""
    sys.modules.update({name: module for name, module in modules.items() if sys.modules.get(name) is not module})


def _is_own(module: str) -> bool:
    """Whether a module belongs to the application and not to an installed package."""
    file = getattr(sys.modules[module], "__file__", None)
    return bool(file) and not str(file).startswith(_INSTALLED) and module.partition(".")[0] != "quorumquake"
