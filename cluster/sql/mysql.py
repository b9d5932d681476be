"""Connections to MySQL, MariaDB and TiDB by asyncmy."""

import functools
import logging
import os
import ssl
from collections.abc import Awaitable
from pathlib import Path
from typing import Any, Final

from quorumquake.cluster.connections.proxy import Address
from quorumquake.cluster.sql.connection import Rows, SqlConnection, SqlError, load_driver, words_of
from quorumquake.cluster.sql.parameters import parameters_of
from quorumquake.harness.config.database_url import MYSQL, DatabaseUrl, password_of, read_option_file
from quorumquake.harness.core.errors import UsageError

_OFFERS_TLS: Final = 1 << 11  # among the capabilities of a MySQL server
_MOST_PREPARED: Final = 100  # statements of a connection


async def connect(url: str, proxy: Address | None, password: str | None = None) -> MysqlConnection:
    """Connect, or raise an SqlError. A ``password``, even an empty one, replaces those that the user has stored."""
    parts = DatabaseUrl.parse(url)
    driver = load_driver(MYSQL)
    given = parameters_of(url).of_driver
    name, port = parts.hosts[0]
    if not parts.database:
        raise UsageError(f"{url} names no database; write mysql://USER@HOST/DATABASE")
    mode = given["ssl-mode"]
    tls = _tls_context(mode, given.get("ssl-ca"), name)
    host, port = proxy or (name, port)
    file = read_option_file(Path.home())
    if password is None:
        password = password_of(url) or os.environ.get("MYSQL_PWD") or file.get("password", "")
    logging.getLogger("asyncmy").setLevel(logging.ERROR)  # it logs each warning of the server

    raw = driver.Connection(
        host=host,
        port=port,
        unix_socket=given.get("socket"),
        user=parts.user or given.get("user") or file.get("user"),
        password=password.encode(),
        database=parts.database,
        autocommit=True,
        ssl=tls,
    )
    if tls is not None:
        _ask_only_for_offered_tls(raw, mode)
    await _by_asyncmy(raw.connect())
    return MysqlConnection(raw, name)


def _ask_only_for_offered_tls(raw: Any, mode: str) -> None:
    """Let a connection read the server's greeting first. asyncmy ignores it, and TiDB then logs a panic."""
    read_greeting = raw._get_server_information  # noqa: SLF001

    async def read_and_choose() -> None:
        await read_greeting()
        if not raw.server_capabilities & _OFFERS_TLS:
            if mode != "preferred":
                raise SqlError(f"the server offers no TLS, and the URL has ssl-mode={mode}")
            raw._ssl_context = None  # noqa: SLF001
            raw._client_flag &= ~_OFFERS_TLS  # noqa: SLF001

    raw._get_server_information = read_and_choose  # noqa: SLF001


@functools.cache
def _tls_context(mode: str, authority: str | None, host: str) -> ssl.SSLContext | None:
    """Return the TLS context for ``host``, by MySQL's ``--ssl-mode`` and ``--ssl-ca``; None if TLS is disabled."""
    if mode == "disabled":
        return None

    class ForHost(ssl.SSLContext):
        def wrap_bio(self, *arguments: Any, **options: Any) -> ssl.SSLObject:
            return super().wrap_bio(*arguments, **options | {"server_hostname": host or "localhost"})  # not the proxy

    context = ForHost(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = mode == "verify_identity"
    if not mode.startswith("verify"):
        context.verify_mode = ssl.CERT_NONE
    elif authority is None:
        context.load_default_certs()
    else:
        with UsageError.wrapping(OSError, f"cannot read the certificates in ssl-ca={authority}"):
            context.load_verify_locations(authority)
    return context


async def _by_asyncmy[T](call: Awaitable[T]) -> T:
    try:
        return await call
    except Exception as error:  # noqa: BLE001 (a broken socket causes errors of many classes)
        if isinstance(error, OSError) or len(error.args) != 2:
            raise SqlError(words_of(error)) from None
        code, text = error.args
        is_answer = code and code not in range(2000, 3000)  # these are the driver's own
        cause = error.__context__
        raise SqlError(words_of(cause) if isinstance(cause, OSError) else text, code if is_answer else None) from None


class MysqlConnection(SqlConnection):
    """A connection by the protocol of MySQL.

    Attributes:
        prepares: whether ``fetch`` sends a statement with arguments as a prepared statement of the server, not as text.
        affected_rows: how many rows the last successful statement has changed.
        insert_id: the first ID that it has generated; 0 if there is none.
    """

    prepares = False
    affected_rows = insert_id = 0

    def __init__(self, raw: Any, host: str) -> None:
        super().__init__(raw, host)
        self._prepared: dict[str, Any] = {}

    async def fetch(self, statement: str, *arguments: Any) -> Rows:
        """Run a statement and return its rows."""
        if self.prepares and arguments:
            result = await _by_asyncmy(self._run_prepared(statement, arguments))
            self.affected_rows, self.insert_id = result.affected_rows, result.insert_id or 0
            return result.rows or ()
        cursor = self._raw.cursor()
        await _by_asyncmy(cursor.execute(statement, arguments or None))
        self.affected_rows, self.insert_id = cursor.rowcount, cursor.lastrowid or 0
        return await cursor.fetchall()

    async def _run_prepared(self, statement: str, arguments: tuple[Any, ...]) -> Any:
        """Prepare a statement once, and run it. The cache of asyncmy would fall back to text without a word."""
        if statement not in self._prepared:
            if len(self._prepared) >= _MOST_PREPARED:
                await self._prepared.pop(next(iter(self._prepared))).close()
            self._prepared[statement] = await self._raw.prepare(statement % (("?",) * len(arguments)))
        return await self._prepared[statement].execute(arguments)

    async def execute(self, statement: str) -> str:
        """Run a statement without arguments; return an empty text."""
        await self.fetch(statement)
        return ""

    @property
    def in_transaction(self) -> bool:
        """Whether the last answer of the server said that a transaction is open."""
        return bool(self._raw.server_status & 1)

    def abort(self) -> None:
        """Close the socket at once."""
        self._raw.close()

    async def close(self) -> None:
        """Log out."""
        await _by_asyncmy(self._raw.ensure_closed())
