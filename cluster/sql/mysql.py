"""Connections to MySQL, MariaDB and TiDB by asyncmy."""

import configparser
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
from quorumquake.harness.config.database_url import MYSQL, DatabaseUrl, password_of
from quorumquake.harness.core.errors import UsageError

_OFFERS_TLS: Final = 1 << 11  # among the capabilities of a MySQL server

_without_tls: set[str] = set()  # URLs; asyncmy tries TLS even there, and MySQL blocks a host after many such errors


async def connect(url: str, proxy: Address | None) -> SqlConnection:
    """Connect, or raise an SqlError."""
    parts = DatabaseUrl.parse(url)
    driver = load_driver(MYSQL)
    given = parameters_of(url).of_driver
    name, port = parts.hosts[0]
    if not parts.database:
        raise UsageError(f"{url} names no database; write mysql://USER@HOST/DATABASE")
    mode = given["ssl-mode"]
    tls = None if url in _without_tls else _tls_context(mode, given.get("ssl-ca"), name)
    host, port = proxy or (name, port)
    file = _read_option_file()
    logging.getLogger("asyncmy").setLevel(logging.ERROR)  # it logs each warning of the server

    raw = driver.Connection(
        host=host,
        port=port,
        unix_socket=given.get("socket"),
        user=parts.user or given.get("user") or file.get("user"),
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
        return await connect(url, proxy)
    return _Mysql(raw, name)


def _read_option_file() -> dict[str, str]:
    """Return the section ``[client]`` of ``~/.my.cnf``."""
    path = Path.home() / ".my.cnf"
    parser = configparser.RawConfigParser(allow_no_value=True, strict=False, comment_prefixes=("#", ";", "!"))
    try:
        parser.read_string("\n".join(map(str.strip, path.read_text("utf-8-sig").splitlines())))
    except OSError:
        return {}
    except configparser.Error, UnicodeDecodeError:  # their messages quote the line, which may have the password
        raise UsageError(f"{path} is not an option file of MySQL in UTF-8, with a section such as [client]") from None
    options = parser.items("client") if parser.has_section("client") else []
    return {name: _option_value(value) for name, value in options if value}


def _option_value(text: str) -> str:
    """Remove the quotes or the comment."""
    return text[1:].partition(text[0])[0] if text[0] in "'\"" else text.partition("#")[0].strip()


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


class _Mysql(SqlConnection):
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
