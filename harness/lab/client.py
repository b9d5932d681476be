"""Gives orders to a running lab, for the commands and for Python.

It uses ``http.client``, which starts faster than httpx, and sends the token to no proxy.
"""

import contextlib
import http.client
import json
from typing import Final

import msgspec

from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, QuorumquakeError, UsageError
from quorumquake.harness.records.live import View
from quorumquake.harness.records.orders import LOOPBACK, Address, Answer, LabOrder
from quorumquake.harness.system import machine_clock

_POLL_S: Final = 0.1
_VIEW_S: Final = 60.0  # an order has no limit here, because the lab bounds each wait


class OrderFailed(QuorumquakeError):
    """A lab has tried an order in vain: a fault did not take effect, or a state did not come within its limit."""

    code = ExitCode.UNKNOWN


def send(address: Address, order: LabOrder) -> Answer:
    """Give an order, and return the answer if it is ``done`` or ``confirm``.

    Raises:
        UsageError: the lab refuses the order.
        OrderFailed: the lab has tried in vain.
        EnvironmentFailure: the lab does not answer.
    """
    try:  # msgspec would write nan as null, which stands for the default
        body = json.dumps(msgspec.to_builtins(order), ensure_ascii=False, allow_nan=False).encode()
    except TypeError, ValueError:
        name = order.__struct_config__.tag
        raise UsageError(f"the order {name} takes only texts in Unicode, finite numbers, lists and tables") from None
    answer = _ask(address, "order", Answer, body)
    if answer.outcome == "refused":
        raise UsageError(answer.text)
    if answer.outcome == "failed":
        raise OrderFailed(answer.text)
    return answer


def view_of(address: Address) -> View:
    """Return what the page shows now. Raises EnvironmentFailure."""
    return _ask(address, "view?once", View, timeout_s=_VIEW_S)


def wait_until_open(address: Address) -> None:
    """Wait until the lab takes orders, and its view shows the run. Raises EnvironmentFailure if it ends before."""
    while not ((view := view_of(address)).takes_orders and view.running):
        if view.phase == "ended":
            raise EnvironmentFailure(view.step or "the lab has ended")
        machine_clock.sleep(_POLL_S)


def end(address: Address) -> View:
    """End the lab, wait for its check, and return the last view. Raises like ``send``."""
    return _ask(address, "end", View, b"")


def _ask[T](
    address: Address, path: str, type_: type[T], body: bytes | None = None, timeout_s: float | None = None
) -> T:
    headers = {"Authorization": f"Bearer {address.token}", "Content-Type": "application/json"}
    try:
        with contextlib.closing(http.client.HTTPConnection(LOOPBACK, address.port, timeout_s)) as connection:
            with contextlib.suppress(BrokenPipeError, ConnectionResetError):  # it may refuse before it has read all
                connection.request("GET" if body is None else "POST", f"/api/{path}", body, headers)
            response = connection.getresponse()
            content = response.read()
        if response.status == http.HTTPStatus.OK:
            return msgspec.json.decode(content, type=type_)
        if response.status == http.HTTPStatus.CONTENT_TOO_LARGE:
            raise UsageError("the order is too long")
        if response.getheader("Content-Type") == "application/json":
            raise UsageError(msgspec.json.decode(content, type=Answer).text)
        problem = content.decode(errors="replace")
    except (OSError, http.client.HTTPException, msgspec.MsgspecError) as error:
        problem = getattr(error, "strerror", None) or str(error)
    raise EnvironmentFailure(f"the lab on port {address.port} gives no answer, and may have ended: {problem}")
