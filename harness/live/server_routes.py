"""The answers of the live page's server, and its guards. The page can kill servers as root.

The token travels in a header, because a browser would send a cookie to every port of this machine.
"""

import asyncio
import hmac
import math
import re
import secrets
from collections.abc import Awaitable, Callable
from concurrent.futures import Future
from typing import Final, Protocol

import msgspec
from starlette.applications import Starlette
from starlette.datastructures import Headers, MutableHeaders
from starlette.requests import Request
from starlette.responses import FileResponse, HTMLResponse, PlainTextResponse, Response
from starlette.routing import Route
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from quorumquake.harness.core.errors import describe
from quorumquake.harness.core.text import printable
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.harness.live.metrics import CONTENT_TYPE, exposition
from quorumquake.harness.live.server_board import Board
from quorumquake.harness.records.live import View
from quorumquake.harness.records.orders import Answer, End, LabOrder, Menu
from quorumquake.harness.system import machine_clock
from quorumquake.reports.live.page import CONTENT_POLICY, live_page

LARGEST_BODY: Final = 1 << 16  # bytes

_LOOPBACK: Final = re.compile(r"(localhost|127\.0\.0\.1|\[::1\])(:[0-9]{1,5})?")  # `ssh -L` may use any port
_POLICY: Final = "Content-Security-Policy"
_ALWAYS: Final = frozendict({
    _POLICY: "frame-ancestors 'none'",  # a second policy only adds limits
    "X-Frame-Options": "DENY",
    "X-Content-Type-Options": "nosniff",
    "Cache-Control": "no-store",
    "Referrer-Policy": "same-origin",  # with no-referrer, a browser may send the origin as null
})
# Without allow-same-origin, a report has an origin of its own, and so cannot read the token of the page.
_SANDBOX: Final = "sandbox allow-scripts allow-downloads allow-popups; connect-src 'none'"
_ONLY_WATCHES: Final = Answer("refused", "This page only watches. `quorumquake lab` takes orders.")

type Endpoint = Callable[[Request], Awaitable[Response]]


class Orders(Protocol):
    """Takes the orders of a lab; see ``harness.lab.order_queue``."""

    menu: Menu | None

    @property
    def is_open(self) -> bool:
        """Whether the run takes orders."""
        ...

    def submit(self, order: LabOrder) -> Future[Answer]:
        """Give an order."""
        ...


class Site:
    """The live page of one command. Without ``orders``, it only watches.

    Attributes:
        polled_at: when a page last asked for the view, by ``machine_clock.monotonic``.
    """

    def __init__(self, board: Board, orders: Orders | None) -> None:
        self.token = secrets.token_urlsafe(24)
        self.polled_at = -math.inf
        self._board = board
        self._orders = orders

    def app(self) -> ASGIApp:
        """Return the application with the page, its data and the reports."""
        routes = [
            Route("/", self._page),
            Route("/api/view", self._with_token(self._view)),
            Route("/api/menu", self._with_token(self._menu)),
            Route("/api/order", self._with_token(self._order), methods=["POST"]),
            Route("/api/end", self._with_token(self._end), methods=["POST"]),
            Route(f"/reports/{{key}}/{REPORT}", self._report),
        ]
        handlers = {404: _not_found, Exception: _failure}
        return _guarded(Starlette(routes=routes, exception_handlers=handlers, max_body_size=LARGEST_BODY))

    def metrics_app(self) -> ASGIApp:
        """Return the application for Prometheus. It needs no token, so it has nothing else."""

        async def metrics(_: Request) -> Response:
            return Response(exposition(await asyncio.to_thread(self._board.snapshots)), media_type=CONTENT_TYPE)

        return Starlette(routes=[Route("/metrics", metrics)], max_body_size=0)

    def _with_token(self, endpoint: Endpoint) -> Endpoint:
        async def checked(request: Request) -> Response:
            given = request.headers.get("authorization", "")
            if hmac.compare_digest(given.encode(), f"Bearer {self.token}".encode()):
                return await endpoint(request)
            text = "The token is missing or wrong. Open the whole address that the command has printed."
            return PlainTextResponse(text, 401, {"WWW-Authenticate": "Bearer"})

        return checked

    async def _page(self, _: Request) -> Response:
        return HTMLResponse(live_page(), headers={_POLICY: CONTENT_POLICY})

    async def _view(self, request: Request) -> Response:
        if "once" not in request.query_params:  # a script, for which the end need not wait
            self.polled_at = machine_clock.monotonic()
        return _json(await self._current_view())

    async def _current_view(self) -> View:
        view = await asyncio.to_thread(self._board.view)  # it reads files, which an order must not wait for
        orders = self._orders
        return msgspec.structs.replace(view, is_lab=orders is not None, takes_orders=bool(orders and orders.is_open))

    async def _menu(self, _: Request) -> Response:
        if self._orders is None:
            return _json(_ONLY_WATCHES, 403)
        menu = self._orders.menu
        return _json(menu) if menu else _json(Answer("refused", "The lab is still starting."), 409)

    async def _order(self, request: Request) -> Response:
        if self._orders is None:
            return _json(_ONLY_WATCHES, 403)
        try:
            order = msgspec.json.decode(await request.body(), type=LabOrder)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
            return _json(Answer("refused", f"This is no order: {printable(str(error))}."), 400)
        return _json(await self._answer(self._orders.submit(order)))

    async def _end(self, _: Request) -> Response:
        """End the lab, and answer with the last view. A second request might come after the server has stopped."""
        if self._orders is None:
            return _json(_ONLY_WATCHES, 403)
        has_begun = self._orders.menu is not None
        answer = await self._answer(self._orders.submit(End()))
        if answer.outcome != "done" and not has_begun:
            return _json(answer, 409)
        await asyncio.wrap_future(self._board.end)
        return _json(await self._current_view())

    async def _answer(self, answer: Future[Answer]) -> Answer:
        """Wait for the answer to an order. A run that fails may never give it."""
        waits = [asyncio.wrap_future(answer), asyncio.wrap_future(self._board.end)]
        await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        return answer.result() if answer.done() else Answer("failed", "The lab has ended before it could answer.")

    async def _report(self, request: Request) -> Response:
        if report := self._board.report(request.path_params["key"]):
            return FileResponse(report, headers={_POLICY: _SANDBOX})
        return await _not_found(request, None)


def _guarded(app: ASGIApp) -> ASGIApp:
    """Refuse requests for another host name, as after DNS rebinding, and from other pages. Add ``_ALWAYS``."""

    async def guard(scope: Scope, receive: Receive, send: Send) -> None:
        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                for name, value in _ALWAYS.items():
                    MutableHeaders(scope=message).append(name, value)
            await send(message)

        headers = Headers(scope=scope)
        host = headers.get("host", "").lower()
        answer = app
        if not _LOOPBACK.fullmatch(host):
            answer = PlainTextResponse("Use the host name 127.0.0.1 or localhost, if need be through `ssh -L`.", 403)
        elif any(origin != f"http://{host}" for origin in headers.getlist("origin")):
            answer = PlainTextResponse("Requests from other pages are refused.", 403)
        await answer(scope, receive, send_with_headers)

    return guard


def _json(content: msgspec.Struct, status: int = 200) -> Response:
    return Response(msgspec.json.encode(content), status, media_type="application/json")


async def _not_found(_request: Request, _error: Exception | None) -> Response:
    return PlainTextResponse("This server has only the page and the reports. Logs are in the run folder.", 404)


async def _failure(_: Request, error: Exception) -> Response:
    return PlainTextResponse(describe(error)[0], 500)
