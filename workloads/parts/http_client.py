"""The client of the workload ``http``: it uses a payment service as ``http_mapping.PaymentService`` says."""

import asyncio
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, Literal

from msgspec.structs import replace

from quorumquake.checkers.service.outcomes import DECLINED, DONE, PENDING
from quorumquake.cluster.http.service import Connection, NoAnswer, Request, Response
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.op import FAIL, INFO, OK, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.records.traces import TRACEPARENT, trace_id, traceparent
from quorumquake.workloads.parts.http_mapping import PaymentService

Result = tuple[Literal["ok", "fail", "info"], Any, str | list[Any] | None]
"""The type, the value and the error of a completion."""

SETUP_ATTEMPTS: Final = 20
SETUP_WAITS: Final = 3  # of 6 s each, for the outcome of the first transfer
RETRY_S: Final = 0.5
FIRST_QUESTION_S: Final = 0.1  # after an accepted transfer; each further pause is twice as long
OPERATION_S: Final = 9.5  # the harness ends an operation after 10 s, and then its requests are not recorded


@dataclass(eq=False, repr=False)  # a repr would show the secrets
class HttpClient:
    """Carries out the operations of one process by HTTP requests.

    The completion of an operation has ``requests`` in its ``ext``: for each request that the service may have received,
    when it was sent and when the answer arrived (ns since the invocation), the status or 0 without an answer, and its
    method and path. If the service has reported the state of a transfer, that is ``state``.

    Args:
        connection: the connection to the service.
        service: how to use it.
        pending: gets the values of accepted transfers whose outcome is not known, by their keys.
        trace_seed: see ``harness.records.traces``; empty: requests get no ``traceparent``.
        secrets: the credentials in the mapping, which no message may quote from an answer.
    """

    connection: Connection
    service: PaymentService
    pending: dict[str, Any]
    trace_seed: str = ""
    secrets: tuple[str, ...] = ()

    def __post_init__(self) -> None:
        self._notes: dict[str, Any] = {}
        self._began = 0
        self._trace = ""
        self._sent = 0  # requests of this client

    async def invoke(self, op: Op) -> Op:
        """Send the operation's HTTP requests to the service, and return its completion."""
        self._begin(op.index)
        kind, value, error = await getattr(self, f"_{op.f}")(op.value)
        return op.replace(type=kind, value=value, error=error, ext={**(op.ext or {}), **self._notes})

    async def close(self) -> None:
        """Close the connection."""
        await self.connection.close()

    async def ask_until_done(self, step: str, request: Request) -> Response:
        """Send a request of the set-up until the service carries it out.

        Raises:
            UsageError: it refuses, so the mapping must be wrong.
            EnvironmentFailure: it does not answer, or reports errors again and again.
        """
        problem = ""
        is_repeated = False
        for _ in range(SETUP_ATTEMPTS):
            self._begin()
            try:
                answer = await self._send(request)
            except NoAnswer as error:
                problem = f"got no answer ({error.word})"
                is_repeated |= not error.definite
            else:
                outcome = self.service.transfer.outcome(answer.status)
                if 200 <= answer.status < 300 or outcome == "done":
                    return answer
                problem = f"was answered with {answer.status} {answer.start()}"
                if outcome == "busy" and is_repeated and step == "setup":
                    return answer  # the request without an answer has opened the account
                may_change = outcome == "unknown" or (outcome == "busy" and is_repeated)
                if 400 <= answer.status < 500 and not may_change:
                    break
            await self._pause(RETRY_S)
        else:
            raise EnvironmentFailure(f"{request.line} {problem}, {SETUP_ATTEMPTS} times")
        raise UsageError(f"[{step}] of the mapping: {request.line} {problem}")

    async def await_outcome(self, value: Mapping[str, Any], answer: Response) -> None:
        """Wait until the transfer of the set-up has happened or was declined, if the service has only accepted it.

        Raises:
            UsageError: the service does not tell its outcome in the way that the mapping says.
        """
        status = self.service.status
        if status is None or self.service.transfer.outcome(answer.status) == "done":
            return
        problem: Any = None
        for _ in range(SETUP_WAITS):
            self._begin()
            kind, _, problem = await self._follow(value, answer)
            if kind != INFO:
                return
        raise UsageError(f"[status] of the mapping: {problem[1]}")

    async def _transfer(self, value: dict[str, Any]) -> Result:
        """Transfer money; while the outcome is unknown, send the same key again.

        The key is the idempotency key. With ``forged`` in the value, the request has those forged credentials.
        """
        transfer = self.service.transfer
        headers = self.service.forged[value["forged"]] if "forged" in value else self.service.headers
        request = transfer.fill(value, headers)
        left = self.service.attempts if transfer.uses("key") else 1
        may_have_happened = False
        tries = 0
        while True:
            tries += 1
            try:
                answer = await self._send(request)
            except NoAnswer as error:
                may_have_happened |= not error.definite
                word = error.word
                outcome = ""
            else:
                word = f"status-{answer.status}"
                outcome = transfer.outcome(answer.status)
                if outcome == "ok" and self.service.status:
                    return await self._follow(value, answer)
                if outcome in ("ok", "done"):
                    return OK, value, None
                may_have_happened |= outcome == "unknown"
                if outcome == "fail" or (outcome != "unknown" and not may_have_happened):
                    return FAIL, value, word
            left -= outcome != "busy"  # the first request is still running, so the key has an outcome soon
            if not left or RETRY_S * tries >= self._left_s():
                return INFO if may_have_happened else FAIL, value, word
            await self._pause(RETRY_S * tries)

    _forged = _transfer  # ``invoke`` finds each method by the name of its operation

    async def _follow(self, value: Mapping[str, Any], answer: Response) -> Result:
        """Ask for the outcome of an accepted transfer until it is known, or until the operation has taken too long.

        ``answer`` is the response that accepted it. Return the type, the value and the error of the completion.
        """
        status = self.service.status
        assert status
        try:
            accepted = {**value, "id": status.find_id(answer)}
        except ValueError as error:
            return INFO, value, [PENDING, f"the answer to {self.service.transfer.line} {error}"]
        self.pending[value["key"]] = accepted
        pause = FIRST_QUESTION_S
        while True:
            await self._pause(pause)
            kind, _, error = await self._ask(accepted)
            pause *= 2
            if kind != INFO or pause >= self._left_s():
                return kind, value, error

    async def _outcome(self, value: Mapping[str, Any]) -> Result:
        """Ask for the outcome of a transfer that was pending when its own operation ended.

        Return the type, the value and the error of the completion: ``ok`` with ``outcome`` in the value, or ``fail`` if
        the service reported no state.
        """
        await self._pause(RETRY_S)
        kind, _, error = await self._ask(value)
        if kind == INFO and "state" not in self._notes:
            return FAIL, value, error
        return OK, {**value, "outcome": {OK: DONE, FAIL: DECLINED, INFO: PENDING}[kind]}, None

    async def _ask(self, value: Mapping[str, Any]) -> Result:
        """Ask the service once for a transfer's state; return the outcome, ``value``, and the error or None.

        The outcome is ``ok`` if the transfer is done, ``fail`` if it was declined, and otherwise ``info``.
        """
        status = self.service.status
        assert status
        request = status.fill(value, self.service.headers)
        line = request.line
        try:
            answer = await self._send(request)
        except NoAnswer as error:
            return INFO, value, [PENDING, f"{line} got no answer ({error.word})"]
        if not 200 <= answer.status < 300:
            return INFO, value, [PENDING, f"{line} was answered with {answer.status}"]
        try:
            state = status.find_state(answer)
        except ValueError as error:
            return INFO, value, [PENDING, f"the answer to {line} {error}"]
        self._notes["state"] = state
        if state not in (*status.done, *status.declined):
            return INFO, value, [PENDING, f"{line} returns the state {state!r}, neither in done nor in declined"]
        self.pending.pop(value["key"], None)
        return (OK, value, None) if state in status.done else (FAIL, value, [DECLINED, str(state)])

    async def _read(self, _: None) -> Result:
        try:
            answer = await self._send(self.service.read.fill({}, self.service.headers))
        except NoAnswer as error:
            return FAIL, None, error.word
        if not 200 <= answer.status < 300:
            return FAIL, None, f"status-{answer.status}"
        try:
            balances = self.service.read.find(answer)
        except ValueError:
            return FAIL, None, "no-balances"
        return OK, {account: balances.get(account) for account in self.service.accounts}, None

    async def _limit(self, value: dict[str, int]) -> Result:
        limit = self.service.limit
        assert limit
        assert limit.change
        try:
            answer = await self._send(limit.change.fill(value, self.service.headers))
        except NoAnswer as error:
            return FAIL if error.definite else INFO, value, error.word
        if 200 <= answer.status < 300:
            return OK, value, None
        return FAIL if 400 <= answer.status < 500 else INFO, value, f"status-{answer.status}"

    def _begin(self, index: int | None = None) -> None:
        """Reset the trace id, the request log and the start time for the operation ``index``; None is a set-up step."""
        self._trace = trace_id(self.trace_seed, f"setup {self._sent}" if index is None else index)
        self._notes = {"requests": []}
        self._began = self.connection.clock.now()

    def _left_s(self) -> float:
        """Return how long the operation may still take."""
        return OPERATION_S - (self.connection.clock.now() - self._began) / SECOND

    async def _send(self, request: Request) -> Response:
        """Send a request, and note when that was and how it was answered."""
        self._sent += 1
        if self.trace_seed:
            request = replace(request, headers={**request.headers, TRACEPARENT: traceparent(self._trace, self._sent)})
        sent = self.connection.clock.now()
        try:
            async with asyncio.timeout(min(self.service.timeout_s, self._left_s())):
                answer = await self.connection.send(request)
        except TimeoutError:
            self._note(request, sent, 0)
            raise NoAnswer("timeout") from None
        except NoAnswer as error:
            if not error.definite:
                self._note(request, sent, 0)
            raise
        self._note(request, sent, answer.status)
        return replace(answer, secrets=(*answer.secrets, *self.secrets))

    async def _pause(self, seconds: float) -> None:
        clock = self.connection.clock
        await clock.sleep_until(clock.now() + round(seconds * SECOND))

    def _note(self, request: Request, sent: int, status: int) -> None:
        answered = self.connection.clock.now() - self._began
        self._notes["requests"].append([sent - self._began, answered, status, request.line])
