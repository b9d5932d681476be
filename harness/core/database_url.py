"""The URL of an SQL database.

The password leaves the URL as soon as an option is read, so no spec, file, report or message can contain it. It moves
to an environment variable, which client processes inherit; their command lines would show it to all users.
"""

from __future__ import annotations

import hashlib
import os
import re
from typing import Final, NamedTuple
from urllib.parse import parse_qsl, unquote, urlsplit

POSTGRESQL: Final = "postgresql"
MYSQL: Final = "mysql"
DATABASE_URLS: Final = "postgresql://USER@HOST/DATABASE or mysql://USER@HOST/DATABASE"
_PROTOCOLS: Final = {"postgresql": POSTGRESQL, "postgres": POSTGRESQL, "mysql": MYSQL, "mariadb": MYSQL}
_PASSWORD_PARAMETER: Final = re.compile(r"(?<=[?&])password=([^&]*)&?", re.IGNORECASE)


def is_database(cluster: str) -> bool:
    """Return whether this value of ``--cluster`` names an SQL database."""
    scheme, separator, _ = cluster.partition("://")
    return bool(separator) and scheme in _PROTOCOLS


def take_password(url: str) -> str:
    """Return the URL without its password, which ``password_of`` returns from now on.

    Raises:
        ValueError: this is not the URL of a database.
    """
    parameter = _PASSWORD_PARAMETER.search(url)
    scheme, _, rest = _PASSWORD_PARAMETER.sub("", url).rstrip("?&").partition("://")
    credentials, _, place = rest.rpartition("@")  # people rarely escape the @, / or # in a password
    user, _, password = credentials.partition(":")
    public = f"{scheme}://{user}{'@' if user else ''}{place}"
    DatabaseUrl.parse(public)
    if password := parameter[1] if parameter else password:
        os.environ[_variable(public)] = unquote(password)
    return public


def password_of(url: str) -> str | None:
    """Return the password that ``take_password`` has taken from this URL."""
    return os.environ.get(_variable(url))


def _variable(url: str) -> str:
    return f"QUORUMQUAKE_PASSWORD_{hashlib.sha256(url.encode()).hexdigest()[:16]}"


class DatabaseUrl(NamedTuple):
    """The parts of a URL without a password. Those that it leaves out are empty."""

    protocol: str
    user: str
    host: str
    port: int | None
    database: str
    parameters: dict[str, str]

    @staticmethod
    def parse(url: str) -> DatabaseUrl:
        """Split a URL.

        Raises:
            ValueError: it is malformed, or has a further secret, such as that of a key file.
        """
        parts = urlsplit(url)
        parameters = dict(parse_qsl(parts.query, strict_parsing=True))
        if not is_database(url) or parts.fragment or any("password" in name.lower() for name in parameters):
            raise ValueError
        user, host, database = (unquote(part or "") for part in (parts.username, parts.hostname, parts.path[1:]))
        return DatabaseUrl(_PROTOCOLS[parts.scheme], user, host, parts.port, database, parameters)
