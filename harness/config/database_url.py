"""The URL of an SQL database.

The password leaves the URL as soon as an option is read, so no spec, file, report or message can contain it. It moves
to an environment variable, which client processes inherit; their command lines would show it to all users.
"""

import os
import re
from pathlib import Path
from typing import Final, NamedTuple
lazy import configparser
lazy import hashlib
lazy from urllib.parse import parse_qsl, quote, unquote, urlsplit

from quorumquake.harness.core.errors import UsageError

POSTGRESQL: Final = "postgresql"
MYSQL: Final = "mysql"
DATABASE_URLS: Final = "postgresql://USER@HOST/DATABASE or mysql://USER@HOST/DATABASE"
_PROTOCOLS: Final = frozendict({"postgresql": POSTGRESQL, "postgres": POSTGRESQL, "mysql": MYSQL, "mariadb": MYSQL})
_PASSWORD_PARAMETER: Final = re.compile(r"(?<=[?&])(?:password|passwd|pass|pwd)=([^&]*)&?", re.IGNORECASE)
_SECRET: Final = re.compile(r"pass(?!file)|pwd|secret|token|credential|api_?key", re.IGNORECASE)
_PARAMETER: Final = re.compile(r"[?&]([\w.-]+)=")
# Parameters whose values may well contain an @.
_WITH_AT: Final = ("user", "application_name", "options", "host", "socket", "passfile", "sslrootcert", "ssl-ca")
_HOST: Final = re.compile(r"(?:\[([^\]]+)\]|([^:\[\]]*))(?::(\d{0,5}))?")


def _scheme(url: str) -> str:
    """Return the scheme of a URL without the driver that SQLAlchemy adds, as in ``postgresql+psycopg``."""
    return url.partition("://")[0].partition("+")[0]


def is_database(cluster: str) -> bool:
    """Return whether this value of ``--cluster`` names an SQL database."""
    return "://" in cluster and _scheme(cluster) in _PROTOCOLS


def take_password(url: str) -> str:
    """Return the URL without its password, which ``password_of`` returns from now on.

    Raises:
        ValueError: this is not the URL of a database.
        UsageError: it is not clear where its host begins.
    """
    parameter = _PASSWORD_PARAMETER.search(url)
    credentials, place = _split(_PASSWORD_PARAMETER.sub("", url).rstrip("?&").partition("://")[2])
    user, _, password = credentials.partition(":")
    public = f"{_scheme(url)}://{user}{'@' if user else ''}{place}"
    if not is_database(url) or "/" in user:
        raise ValueError
    DatabaseUrl.parse(public)
    if password := parameter[1] if parameter else password:
        os.environ[_variable(public)] = unquote(password)
    return public


def _split(rest: str) -> tuple[str, str]:
    """Split a URL without its scheme into credentials and the rest, even if a password has an unescaped @, / or #."""
    credentials, _, place = rest.rpartition("@")
    query = re.search(r"\?[\w.-]+=", credentials)
    if query and _PARAMETER.findall(credentials)[-1] in _WITH_AT:
        credentials, place = _split(rest[: query.start()])
        return credentials, place + rest[query.start() :]
    if query or ("/" not in place and re.search(r"@[^/@]+/", credentials)):
        raise UsageError("it is not clear which @ of the URL precedes the host: write the others as %40")
    return credentials, place


def password_of(url: str) -> str | None:
    """Return the password that ``take_password`` has taken from this URL."""
    return os.environ.get(_variable(url))


def read_option_file(home: Path) -> dict[str, str]:
    """Return the section ``[client]`` of ``.my.cnf`` in a user's home. Raises UsageError."""
    path = home / ".my.cnf"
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


def _variable(url: str) -> str:
    return f"QUORUMQUAKE_PASSWORD_{hashlib.sha256(url.encode()).hexdigest()[:16]}"


class DatabaseUrl(NamedTuple):
    """The parts of a URL without a password. Those that it leaves out are empty.

    Attributes:
        hosts: the name and the port of each server, at least one; only PostgreSQL may have several.
    """

    protocol: str
    user: str
    hosts: tuple[tuple[str, int | None], ...]
    database: str
    parameters: dict[str, str]

    @staticmethod
    def parse(url: str) -> DatabaseUrl:
        """Split a URL.

        Raises:
            ValueError: it is malformed, or has a further secret, such as that of a key file.
        """
        authority, rest = re.split(r"(?=[/?#]|$)", url.partition("://")[2], maxsplit=1)
        parts = urlsplit(f"//{rest}")  # it would refuse a list of hosts
        parameters = dict(parse_qsl(parts.query, strict_parsing=True))
        if not is_database(url) or parts.fragment or any(map(_SECRET.search, parameters)):
            raise ValueError
        protocol = _PROTOCOLS[_scheme(url)]
        user, _, names = authority.rpartition("@")
        if protocol == POSTGRESQL:
            given = parameters.pop("host", "")
            ports = parameters.pop("port", "")
            hosts = _hosts(names or quote(given, safe=",:[]"), ports)
        elif len(hosts := _hosts(names, "")) > 1:
            raise ValueError
        return DatabaseUrl(protocol, unquote(user), hosts, unquote(parts.path[1:]), parameters)


def _hosts(names: str, ports: str) -> tuple[tuple[str, int | None], ...]:
    """Read ``HOST[:PORT],...``. ``ports`` has one port for all hosts without their own, or one for each."""
    hosts = names.split(",")
    usual = ports.split(",")
    found = []
    for host, other in zip(hosts, usual * len(hosts) if len(usual) == 1 else usual, strict=True):
        match = _HOST.fullmatch(host)
        if match is None or not 0 <= (port := int(match[3] or other or 0)) < 2**16:
            raise ValueError
        found.append((unquote(match[1] or match[2]), port or None))
    return tuple(found)
