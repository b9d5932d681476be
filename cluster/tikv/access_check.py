"""Checks before a run whether a real cluster accepts connections and serves transactions, and says why not.

The client library would only retry until its time limit.
"""

import asyncio
import contextlib
import socket
import ssl
from collections.abc import Sequence
from http import HTTPStatus
from typing import Final

from quorumquake.cluster.api import Store
from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.api.raw import is_raw
from quorumquake.cluster.connections.tunnels import proxy_variables
from quorumquake.cluster.hosts.inventory.file import HostsFile
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.pd.api import PdApi, PdError
from quorumquake.cluster.tikv.pd.scoped import ScopedPdApi
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.aio import retry

TIMEOUT_S: Final = 3.0  # for each step of a connection
_NOT_YET_VALID, _EXPIRED, _OTHER_NAME, _OTHER_ADDRESS = 9, 10, 62, 64  # OpenSSL's X509_V_ERR_*
_UNKNOWN_CA: Final = frozenset({2, 7, 18, 19, 20, 21})

KEY: Final = b"quorumquake/probe"  # only read, never written
RETRY_S: Final = 10.0  # enough for a region to elect a new leader
ONLY_RAW_KEYS: Final = (
    "sets storage.enable-ttl on API version 1, so it serves only raw keys: remove that key, or use API version 2"
)
_WRONG_API: Final = frozendict({  # by TiKV's words in the error; the first match counts
    "V1ttl": ONLY_RAW_KEYS,
    "InvalidKeyMode": "uses API version 2: name a keyspace with --keyspace NAME, such as --keyspace DEFAULT",
    "ApiVersionNotMatched": "uses API version 1, which has no keyspaces: omit --keyspace",
})
_WRONG_RAW_API: Final = frozendict({
    "storage: V2": _WRONG_API["InvalidKeyMode"],
    "storage: V1": _WRONG_API["ApiVersionNotMatched"],
})


async def check_access(addresses: Sequence[str], access: Access, *, for_clients: bool = True) -> None:
    """Check TLS with PD and all stores, and that the keyspace exists. A server that does not answer passes.

    Args:
        addresses: PD's addresses.
        access: how to connect.
        for_clients: whether clients will connect, which follow the names that the servers advertise.

    Raises:
        UsageError: a file of ``access`` cannot be used.
        EnvironmentFailure: the cluster does not go together with ``access``.
    """
    async with ScopedPdApi(addresses, access, HostsFile(), TIMEOUT_S) as api:
        try:
            await api.version()
            if access.keyspace:
                await check_keyspace(api)
            if access.cacert:
                stores = [store.address for store in await api.stores() if store.state == "Up"]
                await _check_servers("the store", stores, access)
            if for_clients:
                await _check_names(api)
        except PdError:
            await _check_servers("PD", addresses, access)
        except LookupError, TypeError, ValueError, AttributeError:
            pass  # an answer in another format; the clients will say that no PD answers


async def _check_names(api: ScopedPdApi) -> None:
    """Raise an EnvironmentFailure if this machine can resolve the name of no PD member, or of no store.

    Some unknown names are allowed, because clients may not need those servers.
    """
    servers = await api.servers()
    for role, words in (("pd", "PD"), ("tikv", "a store")):
        hosts = [server.address for server in servers if server.role == role]
        if hosts and not await asyncio.to_thread(any, map(api.access.knows, hosts)):
            raise EnvironmentFailure(
                f"{words} advertises the name {hosts[0]}, which this machine does not know: add it to /etc/hosts, "
                "or give --hosts with a file that has it, as `quorumquake hosts` drafts one"
            )


async def check_keyspace(api: PdApi) -> None:
    """Raise an EnvironmentFailure if PD says that the keyspace of ``api`` cannot be used."""
    name = api.access.keyspace
    try:
        state = (await api.keyspace()).get("state")
    except PdError as error:
        if "does not exist" in str(error):
            raise EnvironmentFailure(
                f"the cluster has no keyspace {name}: use --keyspace DEFAULT, or one that `pd-ctl keyspace list` shows"
            ) from None
        if HTTPStatus.NOT_FOUND in error.statuses:
            raise EnvironmentFailure("this PD is too old to have keyspaces: omit --keyspace") from None
        return
    if state != "ENABLED":
        raise EnvironmentFailure(f"the keyspace {name} is {str(state).lower()}: enable it, or use another --keyspace")


async def _check_servers(role: str, addresses: Sequence[str], access: Access) -> None:
    asked = (asyncio.to_thread(_diagnose, role, address, access) for address in addresses)
    if sentence := next(filter(None, await asyncio.gather(*asked)), ""):
        raise EnvironmentFailure(sentence)


def _diagnose(role: str, address: str, access: Access) -> str:
    """Return what is wrong with TLS between this client and a server; empty if nothing is, or nothing is certain."""
    host, _, port = address.rpartition(":")
    name = host.strip("[]")
    target = (access.address_of(host), int(port))
    server = f"{role} at {address}"
    context = access.ssl_context()  # without a CA it trusts no certificate, which still shows that there is one
    context.set_alpn_protocols(["h2"])  # as gRPC does
    try:
        connection = socket.create_connection(target, TIMEOUT_S)
    except OSError:
        return ""
    try:
        with connection, context.wrap_socket(connection, server_hostname=name) as secured:
            secured.recv(1)  # in TLS 1.3 a server refuses the client's certificate only after the handshake
    except ssl.SSLCertVerificationError as error:
        if not access.cacert:
            return f"{server} expects TLS, but the connection was in plain text: add --cacert, --cert and --key"
        return _distrust(error, server, name, access)
    except OSError as error:
        reason = str(getattr(error, "reason", ""))
        if access.cacert and "_ALERT_" in reason:
            return _refusal(reason, server, access)
        if access.cacert and _answers_in_plain_text(target):
            return f"{server} does not use TLS: omit --cacert, --cert and --key"
    return ""


def _distrust(error: ssl.SSLCertVerificationError, server: str, host: str, access: Access) -> str:
    """Return why the client does not accept the certificate of a server."""
    theirs = f"the certificate of {server}"
    if error.verify_code in _UNKNOWN_CA:
        return f"{theirs} is not signed by the CA in {access.cacert}: give the cluster's CA with --cacert"
    if error.verify_code == _EXPIRED:
        return f"{theirs}, or that of its CA, has expired: renew it"
    if error.verify_code == _NOT_YET_VALID:
        return f"{theirs}, or that of its CA, is not valid yet: check the clock of this machine"
    if error.verify_code in (_OTHER_NAME, _OTHER_ADDRESS):
        return f"{theirs} is not for {host}: use a name or an address that it contains, or add this one to it"
    return f"{theirs} is not valid: {error.verify_message}"


def _refusal(alert: str, server: str, access: Access) -> str:
    """Return why a server has ended the connection with this alert; empty if it is not about a certificate."""
    if not access.cert and alert.endswith(("CERTIFICATE_REQUIRED", "BAD_CERTIFICATE", "HANDSHAKE_FAILURE")):
        return f"{server} demands a certificate of the client: add --cert and --key"
    if alert.endswith("CERTIFICATE_EXPIRED"):
        return f"{server} refuses --cert {access.cert}, which has expired or is not valid yet: renew it"
    if alert.endswith("UNKNOWN_CA"):
        return f"{server} does not trust the CA that signed --cert {access.cert}: use a certificate of the cluster's CA"
    if "CERTIFICATE" in alert:
        return f"{server} refuses --cert {access.cert}: check its dates, its CA, and security.cert-allowed-cn"
    return ""


def _answers_in_plain_text(target: tuple[str, int]) -> bool:
    with contextlib.suppress(OSError), socket.create_connection(target, TIMEOUT_S) as connection:
        connection.sendall(b"GET /pd/api/v1/version HTTP/1.0\r\n\r\n")
        status = connection.recv(64).split()[:2]
        return len(status) == 2 and status[0].startswith(b"HTTP/") and status[1] != b"400"  # Go's answer if it has TLS
    return False


async def probe(store: Store, addresses: Sequence[str]) -> None:
    """Get a timestamp, and read one key in a transaction. A client of RawKV only gets a raw key.

    Args:
        store: a client of the cluster.
        addresses: PD's addresses, for the messages.

    Raises:
        EnvironmentFailure: PD does not answer, the stores have another API version, or the read fails for 10 s.
    """
    where = ", ".join(addresses)
    raw = bool(is_raw(store))
    try:
        if not raw:
            await store.current_timestamp()
    except StoreError as error:
        direct = f"; clients connect directly, not through {max(names)}" if (names := proxy_variables()) else ""
        raise EnvironmentFailure(
            f"no PD answers at {where} ({error}): check that the cluster runs and that this is PD's client address"
            f"{direct}"
        ) from None

    def wrong_api(error: StoreError) -> str:
        signs = _WRONG_RAW_API if raw else _WRONG_API
        return next((sentence for sign, sentence in signs.items() if sign in str(error)), "")

    try:
        await retry(lambda: read_one_key(store), StoreError, RETRY_S, 0.5, wrong_api)
    except StoreError as error:
        if sentence := wrong_api(error):
            raise EnvironmentFailure(f"the cluster at {where} {sentence}") from None
        raise EnvironmentFailure(
            f"a read from the cluster at {where} failed ({error}): check that PD and the stores are running"
            if raw
            else f"PD answers at {where}, but a read failed ({error}): check that the TiKV stores are running"
        ) from None


async def read_one_key(store: Store) -> None:
    """Read a key that no run writes. Raises StoreError."""
    if is_raw(store):
        await store.raw("get", [(KEY, None)])
        return
    txn = await store.begin("optimistic")
    try:
        await txn.get(KEY)
    finally:
        await txn.rollback()
