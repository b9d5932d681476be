"""The client libraries for real clusters, as ``--client`` names them, and ``connect`` for applications."""

import os
import shlex
from collections.abc import Callable, Sequence
from contextvars import ContextVar
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Final, NamedTuple, Protocol

from quorumquake.cluster.api import COLLECT_GARBAGE, READ_REPLICAS, Capability, Store
from quorumquake.cluster.api.raw import RAW_KEYS
from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.clients.checkout import read_checkout
from quorumquake.cluster.tikv.clients.client_go import build
from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.cluster.tikv.clients.client_py import install
from quorumquake.cluster.tikv.clients.client_py.store import TikvStore
from quorumquake.cluster.tikv.clients.client_rust import build as rust_build
from quorumquake.cluster.tikv.clients.driver.process import ask_hello
from quorumquake.cluster.tikv.clients.tap.store import WatchedGoStores, WatchedStores
from quorumquake.cluster.tikv.pd.url import parse_pd_url
from quorumquake.harness.config.given_options import read_options
from quorumquake.harness.config.library_facts import ANYTHING, Library, LibraryFacts
from quorumquake.harness.config.options import CLIENT
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.system.dry_run import is_dry_run, say_assumed

CLIENT_GO: Final = "client-go"
CLIENT_RUST: Final = "client-rust"
DEFAULT: Final = "tikv-client"  # of runs that were recorded before there was a choice

SIMULATED: Final[ContextVar[Callable[[], Store] | None]] = ContextVar("SIMULATED", default=None)
"""In a service that runs in the simulation: opens a client of the simulated cluster."""


def default_library() -> str:
    """Return the library to use if the user names none. It is always client-go: with another, a run checks less.

    Raises:
        EnvironmentFailure: client-go is not built, and no Go can build it. A dry run needs neither.
    """
    if not (build.is_built() or is_dry_run()):
        build.find_go()
    return CLIENT_GO


class Driver(NamedTuple):
    """The command that starts a driver, and what it has said of its library."""

    command: tuple[str, ...]
    facts: LibraryFacts


def find_driver(client: str, driver: str, source: str, say: Callable[[str], object]) -> Driver:
    """Build the driver that ``--driver`` or ``--client-source`` chooses, or else client-rust's; ask what it can do.

    Raises:
        UsageError: these options contradict each other or ``--client``, or the folder is no checkout.
        EnvironmentFailure: the driver cannot be built, or does not answer.
    """
    if driver and (client or source):
        raise UsageError(f"--driver has its own library: omit {'--client-source' if source else '--client'}")
    if not source:
        return _greet(lambda: shlex.split(driver) or [str(rust_build.build_program(say))], client or "the driver")
    checkout = read_checkout(Path(source))
    if client not in ("", checkout.library):
        raise UsageError(f"{source} is a checkout of {checkout.library}, not of {client}: omit --client")
    builder = build if checkout.library == CLIENT_GO else rust_build
    command, said = _greet(lambda: [str(builder.build_against(checkout, say))], checkout.name)
    facts = LibraryFacts(checkout.name, checkout.version, checkout.revision, said.can, has_own_faults=builder is build)
    return Driver(command, facts)


def _greet(make_command: Callable[[], Sequence[str]], name: str) -> Driver:
    if is_dry_run():
        say_assumed(f"A dry run does not start {name}, so this plan assumes that it lacks no ability.")
        return Driver((), LibraryFacts(name, can=(ANYTHING,)))
    command = make_command()
    hello = ask_hello(command)
    return Driver(tuple(command), LibraryFacts(hello.library, hello.version, can=tuple(sorted(hello.can))))


class OpenStore(Protocol):
    """Returns a new client, which calls ``before_commit`` right before it sends a commit."""

    def __call__(self, before_commit: Callable[[], None] = ...) -> Store:
        """Return a new client, which calls ``before_commit`` right before it sends a commit."""
        ...


def store_opener(
    library: str,
    addresses: Sequence[str],
    txn_timeout_s: float | None = None,
    routes: Sequence[str] = (),
    access: Access = PLAIN,
    *,
    trace: str = "",
) -> OpenStore:
    """Return a function that opens clients of the cluster whose PD listens at ``addresses``.

    Args:
        library: the name of the client library.
        addresses: PD's addresses.
        txn_timeout_s: the time limit of a transaction; tikv-client only limits each request.
        routes: ``SERVER=PROXY`` for each server that is reached through a proxy; only for client-go.
        access: the certificates and the keyspace.
        trace: the file to which client-go appends its requests; empty: none.

    Raises:
        UsageError: the library cannot connect in that way.
        EnvironmentFailure: client-go cannot be built.
    """
    require_access(library, access)
    if library == CLIENT_GO:
        return GoStores(addresses, txn_timeout_s, routes, access, trace_options=[f"-trace={trace}"]).open
    return partial(TikvStore, addresses)


class Openers(NamedTuple):
    """Open the clients for the workload, for the harness's own work, and for the control of request faults."""

    workload: OpenStore
    harness: OpenStore
    faults: OpenStore


def divided_openers(
    driver: Driver,
    addresses: Sequence[str],
    txn_timeout_s: float,
    routes: Sequence[str],
    access: Access,
    *,
    trace: str = "",
) -> Openers:
    """Return the functions that open clients of a driver, and of the pinned client-go; see ``store_opener``."""
    # Our program with a checkout traces its own requests, because only it knows their faults.
    tracing = f"-trace={trace}"
    trace_options = [tracing] if driver.facts.has_own_faults else [tracing, "-trace-wire"]
    pinned = GoStores(addresses, txn_timeout_s, routes, access, trace_options=trace_options)
    with_tap = pinned if driver.facts.has_relay else None
    settings = (addresses, txn_timeout_s, access, with_tap)
    if not driver.facts.has_own_faults:
        return Openers(WatchedStores(driver.command, *settings).open, pinned.open, pinned.open)
    watched = WatchedGoStores([*driver.command, tracing], *settings)
    return Openers(watched.open, pinned.open, watched.open)


def require_access(library: Library, access: Access) -> None:
    """Raise a UsageError if a file of ``access`` is wrong, or the library cannot connect in that way."""
    if replace(access, raw=False) == PLAIN:
        return
    if isinstance(library, LibraryFacts):
        if access.names:
            raise UsageError(f"{library.title} cannot find the address of {access.names[0][0]}: add it to /etc/hosts")
        for ability, is_needed in (("tls", access.cacert), ("keyspace", access.keyspace)):
            if is_needed and library.lacks(ability):
                raise UsageError(f"this cluster needs `{ability}`, which the driver of {library.title} lacks")
    elif library != CLIENT_GO:
        needs = "" if build.is_available() else f", which needs Go {build.needed_go()} or newer"
        lack = (
            f"cannot find the address of {access.names[0][0]}" if access.names else "can use neither TLS nor keyspaces"
        )
        raise UsageError(f"{library} {lack}: use --client {CLIENT_GO}{needs}")
    access.ssl_context()


def prepare_library(library: str, say: Callable[[str], object]) -> Path:
    """Download tikv-client, or else build client-go, so that the first operation need not wait. Return its path.

    Raises:
        EnvironmentFailure: that fails.
    """
    if library == DEFAULT:
        return install.install_library(say)
    return build.build_program(say)


def abilities(library: Library) -> dict[str, Capability]:
    """Return whether clients can read from followers, collect garbage and use RawKV."""
    found: dict[str, Capability] = dict.fromkeys((READ_REPLICAS, COLLECT_GARBAGE, RAW_KEYS), Capability(available=True))
    if isinstance(library, LibraryFacts) and not library.allows_garbage_collection:
        reason = f"the run collects no garbage, because no client proxy can stop the late requests of {library.title}"
        found[COLLECT_GARBAGE] = Capability(False, reason)
    if library != DEFAULT:  # the feature ``DriverLimits`` refuses what else a driver lacks
        return found
    return {
        READ_REPLICAS: Capability(False, f"{library} reads only from leaders; add --client {CLIENT_GO}"),
        COLLECT_GARBAGE: Capability(False, f"{library} cannot collect garbage; add --client {CLIENT_GO}"),
        RAW_KEYS: Capability(False, f"quorumquake does not use RawKV by {library}; add --client {CLIENT_GO}"),
    }


def describe_library(library: Library) -> str:
    """Return name and version."""
    if isinstance(library, LibraryFacts):
        return library.title
    version = build.client_version() if library == CLIENT_GO else install.VERSION
    return f"{library} {version}".strip()


def connect(
    url: str,
    client: str | None = None,
    *,
    cacert: str | os.PathLike[str] | None = None,
    cert: str | os.PathLike[str] | None = None,
    key: str | os.PathLike[str] | None = None,
    keyspace: str | None = None,
    client_source: str | os.PathLike[str] | None = None,
    driver: str | Sequence[str] | None = None,
) -> Store:
    """Return a client of the cluster at ``url``. It connects at its first use.

    In a service that the harness runs in the simulation (``--target asgi:MODULE:APP``), the client belongs to the
    simulated cluster, whatever the URL.

    Args:
        url: ``pd://HOST:PORT[,HOST:PORT...]``.
        client: ``tikv-client``, ``client-go`` or ``client-rust``; None: client-go.
        cacert: the file of the CA, for TLS.
        cert: the file of the client's certificate.
        key: the file of its private key.
        keyspace: the name of a keyspace, in a cluster with API version 2.
        client_source: a checkout of client-rust or client-go to use.
        driver: the command of a driver to use. With it, client-rust or a checkout, no error of a commit is definite.

    Raises:
        UsageError: the URL is malformed, a file is wrong, or the library lacks TLS or keyspaces.
        EnvironmentFailure: the client library or its driver cannot be built.
    """
    addresses = parse_pd_url(url)
    if simulated := SIMULATED.get():
        return simulated()
    cacert, cert, key = (os.fspath(each or "") for each in (cacert, cert, key))
    access = Access(cacert, cert, key, keyspace or "")
    if client == CLIENT_RUST or client_source or driver:
        given = read_options({"driver": driver, "client-source": client_source}, CLIENT)
        found = find_driver(client or "", given.get("driver", ""), given.get("client-source", ""), lambda _: None)
        require_access(found.facts, access)
        return WatchedStores(found.command, addresses, None, access, None).open()
    return store_opener(client or default_library(), addresses, access=access)()
