"""One interface over asyncpg and asyncmy. A connection never reconnects: that would lose its transaction silently."""

import importlib
import os
from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Any, Final, Self

from quorumquake.harness.config.database_url import MYSQL, POSTGRESQL
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.install_hint import install_hint

Rows = Sequence[Sequence[Any]]

DRIVERS: Final = frozendict({POSTGRESQL: "asyncpg", MYSQL: "asyncmy"})


class SqlError(Exception):
    """A statement or a connection failed. ``code`` is the server's SQLSTATE or error number; None without an answer."""

    def __init__(self, text: str, code: str | int | None = None) -> None:
        super().__init__(text.partition("\n")[0])
        self.code = code


class SqlConnection(ABC):
    """A connection in autocommit mode. Statements have ``%s`` for their arguments, and raise ``SqlError``.

    Attributes:
        host: the server, as the URL names it.
    """

    def __init__(self, raw: Any, host: str) -> None:
        self._raw = raw
        self.host = host

    async def __aenter__(self) -> Self:
        """Return the connection, which the end of the block closes."""
        return self

    async def __aexit__(self, failure: type[BaseException] | None, *_: object) -> None:
        """Log out unless the block has failed, and close the socket."""
        try:
            if failure is None:
                await self.close()
        finally:
            self.abort()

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


def words_of(error: BaseException) -> str:
    """Return the text of a driver's error."""
    if isinstance(error, ConnectionError) and error.errno:
        return os.strerror(error.errno)
    return str(error) or type(error).__name__
