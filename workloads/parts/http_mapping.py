"""The mapping file of the workload ``http``: how to use a payment service.

Texts in a request can have placeholders: ``{from}``, ``{to}``, ``{amount}`` and ``{key}`` in a transfer, also ``{id}``
in a question for its outcome, ``{account}`` in the set-up, ``{limit}`` in a change of the limit. A text that is only a
placeholder becomes its value, for example a number.
"""

import re
from collections.abc import Mapping
from typing import Any, Final, Literal
from urllib.parse import quote

import jmespath
import msgspec
from jmespath.exceptions import JMESPathError

from quorumquake.checkers.service.outcomes import ACCEPTED
from quorumquake.cluster.http.service import Request, Response
from quorumquake.harness.config.public_mapping import public_request
from quorumquake.harness.config.toml_file import parse_toml
from quorumquake.harness.core.credentials import without_queries
from quorumquake.harness.core.errors import UsageError

Outcome = Literal["done", "ok", "fail", "refused", "busy", "unknown"]

REFUSED: Final = (401, 403, 429)  # the service has not looked at the request
BUSY: Final = (409, 425)  # many services answer so to a key whose first request is still running
TIMED_OUT: Final = 408
EXPECTED: Final = "an object with a number for each account, or a list of such pairs"


class RequestTemplate(msgspec.Struct, forbid_unknown_fields=True):
    """A request with placeholders: ``POST /payments``, headers, and a body that is sent as JSON."""

    request: str
    headers: dict[str, str] = {}
    json: Any = None

    def __post_init__(self) -> None:
        if not re.fullmatch(r"[A-Z]+ /[^\s\x00-\x1f\x7f]*", self.request):
            raise ValueError(f"{self.line.strip()!r} is not a request such as 'POST /payments'")

    @property
    def line(self) -> str:
        """The method and the path, without credentials."""
        return without_queries(public_request(self.request))

    def fill(self, values: Mapping[str, Any], headers: Mapping[str, str]) -> Request:
        """Return the HTTP request with ``values`` in place of the placeholders in its path, headers and body.

        ``headers`` are defaults, which the template's own headers override.
        """
        method, _, path = self.request.partition(" ")
        own = {name.lower() for name in self.headers}
        texts = {name: text for name, text in headers.items() if name.lower() not in own} | self.headers
        quoted = {name: quote(str(value)) for name, value in values.items()}
        return Request(
            method,
            str(_fill(path, quoted)),
            {name: str(_fill(text, values)) for name, text in texts.items()},
            _fill(self.json, values),
            str(_fill(self.line, quoted)),
        )

    def uses(self, placeholder: str) -> bool:
        """Whether a placeholder is somewhere in the request."""
        return f"{{{placeholder}}}" in msgspec.json.encode(self).decode()


class Transfer(RequestTemplate, forbid_unknown_fields=True):
    """How to transfer money, and statuses that mean something else than usual.

    Attributes:
        done: the transfer has happened.
        final: it has not happened, and never will.
        retry: its outcome is unknown, and the client sends the same key again.
    """

    done: list[int] = []
    final: list[int] = []
    retry: list[int] = []

    def __post_init__(self) -> None:
        super().__post_init__()
        listed = [*self.done, *self.final, *self.retry]
        if twice := [status for status in listed if listed.count(status) > 1]:
            raise ValueError(f"the status {twice[0]} is twice in done, final and retry")

    def outcome(self, status: int) -> Outcome:
        """Classify a transfer's HTTP status as ``done``, ``ok``, ``fail``, ``refused``, ``busy`` or ``unknown``.

        ``done`` is final, whereas after ``ok`` the service may report another outcome. ``refused`` and ``busy`` say
        nothing about earlier requests with the same idempotency key.
        """
        listed: dict[Outcome, list[int]] = {"done": self.done, "fail": self.final, "unknown": [*self.retry, TIMED_OUT]}
        usual: dict[Outcome, tuple[int, ...]] = {"refused": REFUSED, "busy": BUSY}
        for outcome, statuses in (listed | usual).items():
            if status in statuses:
                return outcome
        return "ok" if 200 <= status < 300 else "fail" if 400 <= status < 500 else "unknown"


class Status(RequestTemplate, forbid_unknown_fields=True, kw_only=True):
    """How to ask for the outcome of a transfer that the service has accepted.

    Attributes:
        state: a JMESPath expression that finds the state of the transfer in the answer.
        done: the states of a transfer that has happened.
        declined: the states of one that has not happened, and never will. All other states can still change.
        id: a JMESPath expression that finds ``{id}`` in the answer to the transfer.
    """

    state: str
    done: list[str | int | bool]
    declined: list[str | int | bool]
    id: str = ""

    def __post_init__(self) -> None:
        super().__post_init__()
        _check_expression(self.state)
        if self.uses("id"):
            _check_expression(self.id)

    def find_id(self, answer: Response) -> Any:
        """Return the id of a transfer from the answer to it; None if the request does not need it.

        Raises:
            ValueError: the answer does not have it.
        """
        return _search(self.id, answer, "id") if self.uses("id") else None

    def find_state(self, answer: Response) -> Any:
        """Return the state of a transfer.

        Raises:
            ValueError: the answer does not have it.
        """
        return _search(self.state, answer, "state")


class BalancesRequest(RequestTemplate, forbid_unknown_fields=True, kw_only=True):
    """How to read all balances.

    Attributes:
        balances: a JMESPath expression that finds the balances in the answer.
        snapshot: whether all of them are from one moment.
    """

    balances: str
    snapshot: bool = False

    def __post_init__(self) -> None:
        super().__post_init__()
        _check_expression(self.balances)

    def find(self, answer: Response) -> dict[str, int]:
        """Return the balance of each account.

        Raises:
            ValueError: the answer does not have them.
        """
        content = _json(answer)
        try:
            found = jmespath.search(self.balances, content)
            return msgspec.convert(dict(found), dict[str, int], strict=True)
        except JMESPathError, TypeError, ValueError:
            raise ValueError(
                f"has no balances at {self.balances!r}, only {answer.start()}; expected {EXPECTED}"
            ) from None


class ServiceRateLimit(msgspec.Struct, forbid_unknown_fields=True):
    """The limit of requests in any second, which the service keeps by answering others with 429.

    ``change`` is a request that changes the limit while the service runs.
    """

    requests: int
    change: RequestTemplate | None = None


class PaymentService(msgspec.Struct, forbid_unknown_fields=True):
    """How to use a payment service.

    Attributes:
        accounts: the names of the accounts.
        transfer, read: the two requests that every service needs.
        status: asks for the outcome of a transfer. Without it, a service tells the outcome in its answer to the
            transfer, except after 202.
        setup: opens an account, if that is needed.
        headers: of every request.
        forged: headers, in place of those, with which the service must move no money.
        limit: the limit of requests.
        keys: keys of the service in TiKV. Regions begin there, and faults are aimed at them.
        overdraft: balances may be negative.
        most: the largest amount of a transfer.
        timeout_s: how long a client waits for an answer.
        attempts: how often it sends a transfer whose outcome is unknown, with the same key.
    """

    accounts: list[str]
    transfer: Transfer
    read: BalancesRequest
    status: Status | None = None
    setup: RequestTemplate | None = None
    headers: dict[str, str] = {}
    forged: list[dict[str, str]] = []
    limit: ServiceRateLimit | None = None
    keys: list[str] = []
    overdraft: bool = False
    most: int = 5
    timeout_s: float = 2.0
    attempts: int = 3

    def __post_init__(self) -> None:
        if len(set(self.accounts)) < 2:
            raise ValueError("accounts needs at least two names")
        if self.attempts < 1 or self.most < 1 or self.timeout_s <= 0:
            raise ValueError("attempts, most and timeout_s must be positive")

    @property
    def may_decline_later(self) -> bool:
        """Whether HTTP 202 leaves a transfer's outcome open, and no request to ask for the outcome is configured."""
        return self.status is None and self.transfer.outcome(ACCEPTED) == "ok"

    def has_header(self, name: str) -> bool:
        """Whether any request of the mapping has a header with this name, which is in lower case."""
        requests = (self.transfer, self.read, self.status, self.setup, self.limit and self.limit.change)
        tables = (self.headers, *self.forged, *(request.headers for request in requests if request))
        return any(own.lower() == name for table in tables for own in table)


def read_mapping(text: str) -> PaymentService:
    """Parse the TOML text that describes a payment service's HTTP API, and return that description.

    Raises:
        UsageError: something in it is wrong.
    """
    with UsageError.wrapping(msgspec.ValidationError, "the mapping is wrong"):
        return msgspec.convert(parse_toml(text, "the mapping"), PaymentService)


def _check_expression(expression: str) -> None:
    try:
        jmespath.compile(expression)
    except JMESPathError as error:
        raise ValueError(f"{expression!r} is not a JMESPath expression: {error}".partition("\n")[0]) from None


def _json(answer: Response) -> Any:
    try:
        return msgspec.json.decode(answer.body)
    except msgspec.DecodeError:
        raise ValueError(f"is not JSON: {answer.start()!r}") from None


def _search(expression: str, answer: Response, what: str) -> Any:
    """Return the text or integer at a JMESPath ``expression`` in an answer, or raise a ValueError naming ``what``."""
    content = _json(answer)
    try:
        found = jmespath.search(expression, content)
    except JMESPathError:
        found = None
    if isinstance(found, str | int):
        return found
    raise ValueError(f"has no {what} at {expression!r}, only {answer.start()}")


def _fill(template: Any, values: Mapping[str, Any]) -> Any:
    """Replace the placeholders in all texts of a JSON value."""
    if isinstance(template, dict):
        return {name: _fill(value, values) for name, value in template.items()}
    if isinstance(template, list):
        return [_fill(value, values) for value in template]
    if not isinstance(template, str):
        return template
    if template[1:-1] in values and template == f"{{{template[1:-1]}}}":
        return values[template[1:-1]]
    return re.sub(r"\{(\w+)\}", lambda match: str(values.get(match[1], match[0])), template)
