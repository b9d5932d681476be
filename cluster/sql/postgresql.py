"""Connections to PostgreSQL by asyncpg: to one of several hosts, directly or through a pooler."""

import asyncio
import contextlib
import functools
import itertools
import secrets
from collections.abc import Awaitable, Sequence
from typing import Any, Final
from urllib.parse import quote, urlencode

from quorumquake.cluster.connections.proxy import Address
from quorumquake.cluster.sql.connection import Rows, SqlConnection, SqlError, load_driver, words_of
from quorumquake.cluster.sql.parameters import parameters_of
from quorumquake.harness.config.database_url import POSTGRESQL, DatabaseUrl, password_of

NEXT_HOST_S: Final = 0.5  # without an answer, until the next host is tried as well
SILENCE_S: Final = 5.0  # after which a server counts as frozen, if there is another one; a lock takes 2 s at most

_first: dict[str, int] = {}  # by URL: the host that this process has found to be the primary
_turns = itertools.count(secrets.randbelow(1000))  # spreads readers over the replicas


async def connect(url: str, proxies: Sequence[Address], *, to_read: bool) -> SqlConnection:
    """Connect to a host that has the ``target_session_attrs``. Unless ``to_read``, it must be a primary.

    Raises:
        SqlError: none has them, or all refuse.
        TimeoutError: the last one does not answer.
    """
    asked = parameters_of(url).target
    if not to_read:  # the claims hold only there, and an old primary may return as a standby
        return await _first_of(url, proxies, "primary" if asked == "primary" else "read-write", _first.get(url, 0))
    if asked in ("", "prefer-standby") and len(DatabaseUrl.parse(url).hosts) > 1:
        with contextlib.suppress(SqlError, TimeoutError):
            return await _first_of(url, proxies, "standby", next(_turns))
    return await _first_of(url, proxies, asked or "any", next(_turns))


async def _first_of(url: str, proxies: Sequence[Address], target: str, first: int) -> SqlConnection:
    """Return a connection to the first of the URL's hosts that answers and has the session attributes ``target``.

    Attempts begin at the host with the index ``first``, through ``proxies`` if given. They overlap, because a frozen
    server accepts connections and never answers. If all fail, their error is raised.
    """
    count = len(DatabaseUrl.parse(url).hosts)
    waiting = [(first + step) % count for step in range(count)]
    attempts: dict[asyncio.Task[SqlConnection], int] = {}
    errors: list[BaseException] = []
    try:
        while waiting or attempts:
            if waiting:
                number = waiting.pop(0)
                attempts[asyncio.create_task(_open(url, number, proxies[number] if proxies else None, target))] = number
            pause_s = NEXT_HOST_S if waiting else None
            for done in (await asyncio.wait(attempts, timeout=pause_s, return_when=asyncio.FIRST_COMPLETED))[0]:
                number = attempts.pop(done)
                if (error := done.exception()) is None:
                    _first[url] = number if target in ("primary", "read-write") else _first.get(url, 0)
                    return done.result()
                errors.append(error)
    finally:
        for attempt in attempts:
            attempt.cancel()
            attempt.add_done_callback(_discard)
    if count > 1 and all(isinstance(error, SqlError | TimeoutError) for error in errors):
        raise SqlError("; ".join(dict.fromkeys(str(error) or "no answer" for error in errors)))
    raise errors[0]


def _discard(attempt: asyncio.Task[SqlConnection]) -> None:
    if not attempt.cancelled() and attempt.exception() is None:
        attempt.result().abort()


async def _open(url: str, number: int, proxy: Address | None, target: str) -> SqlConnection:
    parts = DatabaseUrl.parse(url)
    parameters = parameters_of(url)
    host, port = parts.hosts[number]
    async with asyncio.timeout(parameters.connect_s):
        opening = load_driver(POSTGRESQL).connect(
            f"postgresql:///{quote(parts.database, safe='')}?{urlencode(parameters.of_driver)}",
            host=host or None,
            port=port,
            user=parts.user or None,
            password=password_of(url),
            loop=_Detour(proxy) if proxy else None,
            timeout=None,
            target_session_attrs=target,
            statement_cache_size=0,
        )
        raw = await _by_asyncpg(opening)
        try:
            # A pooler makes up the number of the process that it reports at the start.
            same = await _by_asyncpg(raw.execute(f"SELECT 1 WHERE pg_backend_pid() = {raw.get_server_pid()}"))
        except BaseException:
            raw.terminate()
            raise
    silence_s = SILENCE_S if len(parts.hosts) > 1 else None
    return _Postgresql(raw, f"{host}:{port}" if port else host, parameters.schema, silence_s, direct=same == "SELECT 1")


class _Detour:
    """The running event loop, except that it connects to a proxy. asyncpg has nothing like libpq's ``hostaddr``."""

    def __init__(self, proxy: Address) -> None:
        self._loop = asyncio.get_running_loop()
        self._proxy = proxy

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loop, name)

    def create_connection(self, factory: Any, *_address: Any, **options: Any) -> Any:
        return self._loop.create_connection(factory, *self._proxy, **options)


async def _by_asyncpg[T](call: Awaitable[T]) -> T:
    try:
        return await call
    except Exception as error:  # noqa: BLE001 (a broken socket causes errors of many classes)
        if type(error).__name__ == "TargetServerAttributeNotMatched":
            raise SqlError("it is no standby" if "standby" in str(error) else "it is a standby, or read-only") from None
        is_answer = getattr(error, "severity_en", None) == "ERROR"  # a FATAL one ends the connection
        raise SqlError(words_of(error), getattr(error, "sqlstate", None) if is_answer else None) from None


@functools.lru_cache(maxsize=256)
def _numbered(statement: str) -> str:
    return statement % tuple(f"${number + 1}" for number in range(statement.count("%s")))


class _Postgresql(SqlConnection):
    """A connection to PostgreSQL by asyncpg.

    It leaves no state in the session unless it is ``direct``: behind a pooler, other applications get the session next.
    """

    def __init__(self, raw: Any, host: str, schema: str, silence_s: float | None, *, direct: bool) -> None:
        super().__init__(raw, host)
        names = ", ".join('"' + name.strip().strip('"').replace('"', '""') + '"' for name in schema.split(","))
        self._local = f"; SET LOCAL search_path = {names}" if schema else ""
        self._silence_s = silence_s
        self._prepared: dict[str, Any] | None = {} if direct else None

    async def fetch(self, statement: str, *arguments: Any) -> Rows:
        return await self._send(self._fetch, _numbered(statement), *arguments)

    async def _fetch(self, statement: str, *arguments: Any) -> Rows:
        if self._prepared is None:
            return await self._raw.fetch(statement, *arguments)
        if statement not in self._prepared:
            self._prepared[statement] = await self._raw.prepare(statement, name=f"qq_{secrets.token_hex(8)}")
        return await self._prepared[statement].fetch(*arguments)

    async def execute(self, statement: str) -> str:
        if statement.startswith("BEGIN"):
            return await self._answer(self._raw.execute(statement + self._local))
        return await self._send(self._raw.execute, statement)

    async def _send(self, call: Any, *arguments: Any) -> Any:
        """Run a call of the driver and return its result; wrap it in a transaction if the schema must be set for it."""
        if not self._local or self.in_transaction:
            return await self._answer(call(*arguments))
        await self.execute("BEGIN")
        try:
            result = await self._answer(call(*arguments))
        except SqlError:
            with contextlib.suppress(SqlError):
                await self._answer(self._raw.execute("ROLLBACK"))
            raise
        await self._answer(self._raw.execute("COMMIT"))
        return result

    async def _answer[T](self, call: Awaitable[T]) -> T:
        if self._silence_s is None:
            return await _by_asyncpg(call)
        try:
            async with asyncio.timeout(self._silence_s):
                return await _by_asyncpg(call)
        except TimeoutError:
            self.abort()
            raise SqlError(f"no answer within {self._silence_s:g} s") from None

    @property
    def in_transaction(self) -> bool:
        return not self._raw.is_closed() and self._raw.is_in_transaction()

    def abort(self) -> None:
        self._raw.terminate()

    async def close(self) -> None:
        await _by_asyncpg(self._raw.close())
