"""The parameters of a database's URL, as libpq, MySQL's client, ORMs and cloud consoles write them.

Each is honoured, or named as ignored, or refused. One that protects the connection is never ignored.
"""

import functools
import os
import re
import ssl
from dataclasses import dataclass, field
from typing import Final

from quorumquake.harness.config.database_url import POSTGRESQL, DatabaseUrl
from quorumquake.harness.core.errors import UsageError, require_names, unknown_name

CONNECT_S: Final = 10.0
TLS_MODES: Final = ("disabled", "preferred", "required", "verify_ca", "verify_identity")  # of MySQL, weak to strong
_SSL_MODES: Final = ("disable", "prefer", "require", "verify-ca", "verify-full")  # the same of PostgreSQL
_TARGETS: Final = ("any", "read-write", "primary", "read-only", "standby", "prefer-standby")

# They tune a pool or a socket, or say how to convert text and times. The table has only bytes.
_IGNORED: Final = re.compile(
    r"keepalives\w*|tcp_user_timeout|\w*(socket|read|write|pool)_?timeout|connection_limit|pool\w*|pgbouncer|supa"
    r"|\w*statement_cache_size|load_balance_hosts|fallback_application_name|sslcompression|autocommit"
    r"|charset|collation|\w*encoding|useunicode|parsetime|loc|servertimezone",
    re.IGNORECASE,
)
# Settings of libpq that asyncpg lacks: the variable of each, and the values that require nothing.
_UNSUPPORTED: Final = frozendict({
    "channel_binding": ("PGCHANNELBINDING", ("disable", "prefer")),
    "gssencmode": ("PGGSSENCMODE", ("disable", "prefer")),
    "sslcertmode": ("PGSSLCERTMODE", ("allow",)),
    "sslsni": ("PGSSLSNI", ("1",)),
    "sslcrldir": ("PGSSLCRLDIR", ()),
    "require_auth": ("PGREQUIREAUTH", ()),
    "requirepeer": ("PGREQUIREPEER", ()),
    "hostaddr": ("PGHOSTADDR", ()),
})
_VERIFIED: Final = "sslmode=verify-full&sslrootcert=system"
_YES: Final = ("1", "true")
# How other clients ask for TLS: a parameter, its values, and the mode that they mean as an index of ``TLS_MODES``.
_ASKS_FOR_TLS: Final = frozendict({
    "ssl": {**dict.fromkeys(_YES, 2), "0": 0, "false": 0, **{mode: at for at, mode in enumerate(_SSL_MODES)}},
    "requiressl": {"1": 2, "0": 1},
    "sslaccept": {"strict": 4, "accept_invalid_certs": 2},
    "tls": {"true": 4, "skip-verify": 2, "preferred": 1, "false": 0},
    "ssl_verify_cert": {**dict.fromkeys(_YES, 3), "0": 1, "false": 1},
    "ssl_verify_identity": {**dict.fromkeys(_YES, 4), "0": 1, "false": 1},
})
_OF_MYSQL: Final = frozendict({
    "ssl_mode": "ssl-mode",
    "sslmode": "ssl-mode",
    "ssl_ca": "ssl-ca",
    "unix_socket": "socket",
})


@dataclass
class Parameters:
    """What the parameters of a URL mean.

    Attributes:
        of_driver: those that the driver takes; asyncpg passes unknown ones to the server as settings.
        connect_s: how long to wait for a host.
        schema: PostgreSQL's ``search_path``; empty: the server's.
        target: ``target_session_attrs``; empty if it is not given.
    """

    of_driver: dict[str, str] = field(default_factory=dict)
    connect_s: float = CONNECT_S
    schema: str = ""
    target: str = ""


@functools.cache
def parameters_of(url: str) -> Parameters:
    """Parse the query parameters of a database URL into the driver's options and our own, such as the timeout.

    Raises:
        UsageError: one is wrong, or asks for a protection that the driver cannot give.
    """
    parts = DatabaseUrl.parse(url)
    found = Parameters()
    tls = []
    for name, value in parts.parameters.items():
        if _IGNORED.fullmatch(name):
            continue
        if name == "connect_timeout":
            found.connect_s = _seconds(value)
        elif name in _ASKS_FOR_TLS:
            require_names(f"value of {name}", [value.lower()], _ASKS_FOR_TLS[name])
            tls.append(_ASKS_FOR_TLS[name][value.lower()])
        else:
            found.of_driver[name] = value
    (_for_postgresql if parts.protocol == POSTGRESQL else _for_mysql)(found, tls)
    return found


def ignored_parameters(*urls: str) -> list[str]:
    """Return a sentence if these URLs have parameters without effect."""
    given = dict.fromkeys(name for url in urls if url for name in DatabaseUrl.parse(url).parameters)
    names = [name for name in given if _IGNORED.fullmatch(name) or name in _UNSUPPORTED]
    return [f"these parameters of the URL are ignored: {', '.join(names)}"] if names else []


def _seconds(value: str) -> float:
    """Parse ``connect_timeout`` as seconds; raise a UsageError if it is no integer.

    In libpq, 0 or less means no limit. A run cannot wait for ever, so it gets the default.
    """
    if not re.fullmatch(r"-?\d{1,6}", value):
        raise UsageError(f"connect_timeout must be a number of seconds, not {value!r}")
    return float(value) if int(value) > 0 else CONNECT_S


def _for_postgresql(found: Parameters, tls: list[int]) -> None:
    given = found.of_driver
    for name, (variable, harmless) in _UNSUPPORTED.items():
        if (value := given.pop(name, os.environ.get(variable, ""))) not in ("", *harmless):
            way = f"use {_VERIFIED} instead, which also stops an impostor" if name == "channel_binding" else "omit it"
            raise UsageError(f"the driver asyncpg cannot do {name}={value}, and it is not dropped silently: {way}")
    for name in ("search_path", "currentSchema", "schema"):
        found.schema = given.pop(name, found.schema)
    if target := given.pop("target_session_attrs", ""):
        require_names("target_session_attrs", [target], _TARGETS)
        found.target = target
    if tls:  # of several settings, the strongest counts
        if given.get("sslmode") in _SSL_MODES:
            tls.append(_SSL_MODES.index(given["sslmode"]))
        given["sslmode"] = _SSL_MODES[max(tls)]
    usual = os.environ.get("PGSSLROOTCERT", "system" if max(tls, default=0) > 2 else "")
    if given.get("sslrootcert", usual) == "system":
        if given.setdefault("sslmode", "verify-full") != "verify-full":  # as in libpq: anybody can get a certificate
            raise UsageError(f"sslrootcert=system needs sslmode=verify-full, not {given['sslmode']}")
        if (bundle := ssl.get_default_verify_paths().cafile) is None:
            raise UsageError("this system has no file of trusted certificates: name one with sslrootcert=FILE")
        given["sslrootcert"] = bundle


def _for_mysql(found: Parameters, tls: list[int]) -> None:
    given = found.of_driver = {_OF_MYSQL.get(name.lower(), name): value for name, value in found.of_driver.items()}
    require_names("parameter of the URL", given, ("socket", "ssl-mode", "ssl-ca", "user", "connect_timeout"))
    if (mode := given.get("ssl-mode", "").lower()) in (*TLS_MODES, *_SSL_MODES):
        tls.append((*TLS_MODES, *_SSL_MODES).index(mode) % len(TLS_MODES))
    elif mode:
        raise unknown_name("ssl-mode", mode, TLS_MODES)
    elif "ssl-ca" in given:
        tls.append(TLS_MODES.index("verify_ca"))
    given["ssl-mode"] = TLS_MODES[max(tls, default=1)]
