"""One interface over asyncpg and asyncmy. A connection never reconnects: that would lose its transaction silently."""

from __future__ import annotations

import asyncio
import configparser
import functools
import importlib
import logging
import os
import ssl
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Sequence
from pathlib import Path
from typing import Any, Final, TypeVar

from quorumquake.cluster.proxy import Address
from quorumquake.harness.core.database_url import MYSQL, POSTGRESQL, DatabaseUrl, password_of
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError, require_names, unknown_name
from quorumquake.harness.core.install_hint import install_hint

T = TypeVar("T")
Rows = Sequence[Sequence[Any]]

DRIVERS: Final = {POSTGRESQL: "asyncpg", MYSQL: "asyncmy"}
CONNECT_S: Final = 10.0
_TLS_MODES: Final = ("disabled", "preferred", "required", "verify_ca", "verify_identity")
_MYSQL_PARAMETERS: Final = ("socket", "ssl-mode", "ssl-ca")
_OFFERS_TLS: Final = 1 << 11  # among the capabilities of a MySQL server

_without_tls: set[str] = set()  # URLs; asyncmy tries TLS even there, and MySQL blocks a host after many such errors


class SqlError(Exception):
    """A statement or a connection failed. ``code`` is the server's SQLSTATE or error number; None without an answer."""

    def __init__(self, text: str, code: str | int | None = None) -> None:
        super().__init__(text.partition("\n")[0])
        self.code = code


class Connection(ABC):
    """A connection in autocommit mode. Statements have ``%s`` for their arguments, and raise ``SqlError``."""

    def __init__(self, raw: Any) -> None:
        self._raw = raw

    @abstractmethod
    async def fetch(self, statement: str, *arguments: Any) -> Rows:
        """Run a statement and return its rows."""

    @abstractmethod
    async def execute(self, statement: str) -> str:
        """Run a statement without arguments; return the command tag if the protocol has one."""

    @property
    @abstractmethod
    def in_transaction(self) -> bool:
        """Whether the last answer of the server said that a transaction is open."""

    @abstractmethod
    def abort(self) -> None:
        """Close the socket at once. The server rolls back an open transaction."""

    @abstractmethod
    async def close(self) -> None:
        """Log out, so that the server's log shows no broken connection."""


def load_driver(protocol: str) -> Any:
    """Import the driver.

    Raises:
        EnvironmentFailure: it is not installed.
    """
    try:
        return importlib.import_module(DRIVERS[protocol])
    except ImportError:
        raise EnvironmentFailure(
            f"{protocol}:// needs the package {DRIVERS[protocol]}; {install_hint(extra='sql')}"
        ) from None


def tcp_address(url: str) -> Address | None:
    """Return where the server listens; None if the URL names no host."""
    parts = DatabaseUrl.parse(url)
    if not parts.host or parts.host.startswith("/") or "socket" in parts.parameters:
        return None
    usual = os.environ.get("PGPORT", "5432") if parts.protocol == POSTGRESQL else "3306"
    return parts.host, parts.port or int(usual)


async def connect(url: str, proxy: Address | None = None) -> Connection:
    """Connect to a database. Passwords and certificates are those of its own address, also through a ``proxy``.

    Raises:
        SqlError: the server does not answer, or refuses the connection.
        UsageError: a parameter of the URL is wrong.
    """
    opening = _connect_postgresql if DatabaseUrl.parse(url).protocol == POSTGRESQL else _connect_mysql
    try:
        async with asyncio.timeout(CONNECT_S):
            return await opening(url, proxy)
    except TimeoutError:
        raise SqlError(f"no answer within {CONNECT_S:g} s") from None


# PostgreSQL.


async def _connect_postgresql(url: str, proxy: Address | None) -> Connection:
    loop = _Detour(proxy) if proxy else None
    opening = load_driver(POSTGRESQL).connect(url, password=password_of(url), loop=loop)
    return _Postgresql(await _by_asyncpg(opening))


class _Detour:
    """The running event loop, except that it connects to a proxy. asyncpg has nothing like libpq's ``hostaddr``."""

    def __init__(self, proxy: Address) -> None:
        self._loop = asyncio.get_running_loop()
        self._proxy = proxy

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loop, name)

    def create_connection(self, factory: Any, *_address: Any, **options: Any) -> Any:
        return self._loop.create_connection(factory, *self._proxy, **options)


async def _by_asyncpg(call: Awaitable[T]) -> T:
    try:
        return await call
    except Exception as error:  # noqa: BLE001 (a broken socket causes errors of many classes)
        is_answer = getattr(error, "severity_en", None) == "ERROR"  # a FATAL one ends the connection
        raise SqlError(_words(error), getattr(error, "sqlstate", None) if is_answer else None) from None


def _words(error: BaseException) -> str:
    if isinstance(error, ConnectionError) and error.errno:
        return os.strerror(error.errno)
    return str(error) or type(error).__name__


@functools.lru_cache(maxsize=256)
def _numbered(statement: str) -> str:
    return statement % tuple(f"${number + 1}" for number in range(statement.count("%s")))


class _Postgresql(Connection):
    async def fetch(self, statement: str, *arguments: Any) -> Rows:
        return await _by_asyncpg(self._raw.fetch(_numbered(statement), *arguments))

    async def execute(self, statement: str) -> str:
        return await _by_asyncpg(self._raw.execute(statement))

    @property
    def in_transaction(self) -> bool:
        return self._raw.is_in_transaction()

    def abort(self) -> None:
        self._raw.terminate()

    async def close(self) -> None:
        await _by_asyncpg(self._raw.close())


# MySQL.


async def _connect_mysql(url: str, proxy: Address | None) -> Connection:
    parts, driver = DatabaseUrl.parse(url), load_driver(MYSQL)
    require_names("parameter of the URL", parts.parameters, _MYSQL_PARAMETERS)
    if not parts.database:
        raise UsageError(f"{url} names no database; write mysql://USER@HOST/DATABASE")
    authority = parts.parameters.get("ssl-ca")
    mode = parts.parameters.get("ssl-mode", "verify_ca" if authority else "preferred").lower()
    tls = None if url in _without_tls else _tls_context(mode, authority, parts.host)
    host, port = proxy or (parts.host, parts.port)
    file = _read_option_file()
    logging.getLogger("asyncmy").setLevel(logging.ERROR)  # it logs each warning of the server

    raw = driver.Connection(
        host=host,
        port=port,
        unix_socket=parts.parameters.get("socket"),
        user=parts.user or file.get("user"),
        password=(password_of(url) or os.environ.get("MYSQL_PWD") or file.get("password", "")).encode(),
        database=parts.database,
        autocommit=True,
        ssl=tls,
    )
    try:
        await _by_asyncmy(raw.connect())
    except SqlError:
        if tls is None or getattr(raw, "server_capabilities", _OFFERS_TLS) & _OFFERS_TLS:
            raise
        if mode != "preferred":
            raise SqlError(f"the server offers no TLS, and the URL has ssl-mode={mode}") from None
        _without_tls.add(url)
        return await _connect_mysql(url, proxy)
    return _Mysql(raw)


def _read_option_file() -> dict[str, str]:
    """Return the section ``[client]`` of ``~/.my.cnf``."""
    path = Path.home() / ".my.cnf"
    parser = configparser.RawConfigParser(allow_no_value=True, strict=False, comment_prefixes=("#", ";", "!"))
    try:
        parser.read_string("\n".join(map(str.strip, path.read_text("utf-8-sig").splitlines())))
    except OSError:
        return {}
    except (configparser.Error, UnicodeDecodeError):  # their messages quote the line, which may have the password
        raise UsageError(f"{path} is not an option file of MySQL in UTF-8, with a section such as [client]") from None
    options = parser.items("client") if parser.has_section("client") else []
    return {name: _option_value(value) for name, value in options if value}


def _option_value(text: str) -> str:
    """Remove the quotes or the comment."""
    return text[1:].partition(text[0])[0] if text[0] in "'\"" else text.partition("#")[0].strip()


@functools.cache
def _tls_context(mode: str, authority: str | None, host: str) -> ssl.SSLContext | None:
    """Return the context for MySQL's ``--ssl-mode`` and ``--ssl-ca``."""
    if mode not in _TLS_MODES:
        raise unknown_name("ssl-mode", mode, _TLS_MODES)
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
        try:
            context.load_verify_locations(authority)
        except OSError as error:
            raise UsageError(f"cannot read the certificates in ssl-ca={authority}: {error.strerror}") from None
    return context


async def _by_asyncmy(call: Awaitable[T]) -> T:
    try:
        return await call
    except Exception as error:  # noqa: BLE001 (as in _by_asyncpg)
        if isinstance(error, OSError) or len(error.args) != 2:
            raise SqlError(_words(error)) from None
        code, text = error.args
        is_answer = code and code not in range(2000, 3000)  # these are the driver's own
        cause = error.__context__
        raise SqlError(_words(cause) if isinstance(cause, OSError) else text, code if is_answer else None) from None


class _Mysql(Connection):
    async def fetch(self, statement: str, *arguments: Any) -> Rows:
        cursor = self._raw.cursor()
        await _by_asyncmy(cursor.execute(statement, arguments or None))
        return await cursor.fetchall()

    async def execute(self, statement: str) -> str:
        await self.fetch(statement)
        return ""

    @property
    def in_transaction(self) -> bool:
        return bool(self._raw.server_status & 1)

    def abort(self) -> None:
        self._raw.close()

    async def close(self) -> None:
        await _by_asyncmy(self._raw.ensure_closed())
