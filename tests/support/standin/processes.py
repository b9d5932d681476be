"""The stand-in cluster (real PD, a store that speaks TiKV's protocol), and clients in processes of their own.

It exercises the harness and says nothing about TiKV; see README.md.
"""

import ctypes
import os
import pickle
import signal
import subprocess
import time
import traceback
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any

import httpx
import pytest

from quorumquake.cluster.tikv.access import PLAIN, Access
from quorumquake.cluster.tikv.clients.library import DEFAULT
from quorumquake.cluster.tikv.external import ExternalCluster
from tests.support.ports import free_port
from tests.support.processes import stands_still
from tests.support.standin.certificates import security_table

READY_S = 90
CLIENT_S = 900  # a process that hangs is killed
_QUICK_ELECTION = 'tick-interval = "100ms"\nelection-interval = "500ms"\n'  # the only member would wait for 3 s
_PR_SET_PDEATHSIG = 1
_LIBC = ctypes.CDLL(None)


class Server:
    """One process of the stand-in, in a group of its own; it dies with the thread that started it."""

    def __init__(self, name: str, command: list[str], folder: Path) -> None:
        self.name = name
        self._command = command
        self._folder = folder
        self._process: subprocess.Popen[bytes] | None = None

    def start(self) -> None:
        with (self._folder / f"{self.name}.out").open("ab") as out:
            self._process = subprocess.Popen(
                self._command,
                cwd=self._folder,
                env={**os.environ, "GOMAXPROCS": "1"},  # as in images.sh
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
                process_group=0,
                preexec_fn=lambda: _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL),  # noqa: PLW1509  (one thread)
            )

    def signal(self, number: signal.Signals) -> None:
        """Send the signal to the process. SIGSTOP returns when the last thread has stopped, which the kernel delays."""
        assert self._process is not None
        os.killpg(self._process.pid, number)
        while number == signal.SIGSTOP and not stands_still(self._process.pid):
            time.sleep(0.001)

    def kill(self) -> None:
        if self._process is not None and self._process.poll() is None:
            self.signal(signal.SIGKILL)
            self._process.wait()

    def check(self) -> None:
        assert self._process is not None
        if self._process.poll() is not None:
            last = (self._folder / f"{self.name}.out").read_text(errors="replace").splitlines()[-40:]
            pytest.fail(f"stand-in: {self.name} ended with {self._process.returncode}:\n" + "\n".join(last))


class StandIn:
    """One PD and some stores. ``url`` is what ``--cluster`` takes.

    With certificates in ``access`` the servers use TLS, and with a keyspace API version 2. They tell clients ``host``.
    """

    def __init__(
        self, binaries: Path, folder: Path, stores: int, access: Access = PLAIN, host: str = "127.0.0.1"
    ) -> None:
        self._access, self._tls = access, access.ssl_context()
        self.folder = folder
        ports = [free_port() for _ in range(2 + stores)]
        self.pd_address = f"{host}:{ports[0]}"
        self.url = f"pd://{self.pd_address}"
        for role in ("pd", "tikv"):
            (folder / f"{role}.toml").write_text(_configuration(role, stores, access))
        client, peer = access.url(self.pd_address), access.url(f"127.0.0.1:{ports[1]}")
        pd = [str(binaries / "pd-server"), "--name=pd1", "--data-dir=pd1", "--config=pd.toml", "--log-file=pd1.log"]
        self.pd = Server("pd1", [*pd, f"--client-urls={client}", f"--peer-urls={peer}"], folder)
        self.stores = [
            Server(name, [*_store(binaries, name, self.pd_address), f"--addr={host}:{port}"], folder)
            for name, port in ((f"kv{k}", port) for k, port in enumerate(ports[2:], 1))
        ]
        self._store_ports = ports[2:]

    def store_at(self, address: str) -> Server:
        return self.stores[self._store_ports.index(int(address.rpartition(":")[2]))]

    def start(self) -> None:
        for server in [self.pd, *self.stores]:
            server.start()
        self.wait_until_ready()

    def wait_until_ready(self) -> None:
        """All stores are up, PD has its split regions, and each region has all its replicas and a leader."""
        deadline = time.monotonic() + READY_S
        while not self._ready():
            for server in [self.pd, *self.stores]:
                server.check()
            assert time.monotonic() < deadline, f"the stand-in was not ready within {READY_S} s"
            time.sleep(0.2)

    def stop(self) -> None:
        for server in [*self.stores, self.pd]:
            server.kill()

    def _ready(self) -> bool:
        try:
            stores = self._ask("stores")["stores"]
            regions = self._ask("regions")["regions"]
        except httpx.HTTPError, OSError, KeyError, ValueError:
            return False
        bounds = {region["start_key"] for region in regions or ()}
        split = all(any(bound.startswith(start) for bound in bounds) for start in ("720000", "780000"))
        whole = all(len(r["peers"]) == len(self.stores) and r["leader"].get("store_id") for r in regions or ())
        pending = any(r.get("pending_peers") for r in regions or ())
        up = sum(entry["store"]["state_name"] == "Up" for entry in stores)
        return up == len(self.stores) and split and whole and not pending

    def _ask(self, what: str) -> Any:
        url = self._access.url(self.pd_address, f"/pd/api/v1/{what}")
        return httpx.get(url, timeout=2, verify=self._tls, trust_env=False).raise_for_status().json()

    def in_client(
        self,
        work: Callable[[ExternalCluster], Coroutine[Any, Any, Any]],
        meanwhile: Callable[[], None] = lambda: None,
        client: str = DEFAULT,
    ) -> Any:
        """Run ``work(cluster)`` in a process of its own, and ``meanwhile()`` here."""
        return in_process(self.url, work, meanwhile, client)


def in_process(
    url: str,
    work: Callable[[ExternalCluster], Coroutine[Any, Any, Any]],
    meanwhile: Callable[[], None] = lambda: None,
    client: str = DEFAULT,
) -> Any:
    """Run ``work(cluster)`` in a process of its own and return its result, which pickles; and ``meanwhile()`` here.

    The process of tikv-client ends with it, and leaves its locks as a dead client does.
    """
    source, sink = os.pipe()
    child = os.fork()
    if child == 0:
        os.close(source)
        _LIBC.prctl(_PR_SET_PDEATHSIG, signal.SIGKILL)
        signal.alarm(CLIENT_S)
        with os.fdopen(sink, "wb") as out:
            pickle.dump(_outcome(url, work, client), out)
        os._exit(0)
    os.close(sink)
    meanwhile()
    with os.fdopen(source, "rb") as answer:
        data = answer.read()
    _, status = os.waitpid(child, 0)
    if not data:
        pytest.fail(f"the client's process ended with {os.waitstatus_to_exitcode(status)} and no result")
    result, failure = pickle.loads(data)
    if failure:
        pytest.fail(failure, pytrace=False)
    return result


def _outcome(url: str, work: Callable[[ExternalCluster], Coroutine[Any, Any, Any]], client: str) -> tuple[Any, str]:
    async def main() -> Any:
        await cluster.start([])
        try:
            return await work(cluster)
        finally:
            await cluster.stop()

    try:
        cluster = ExternalCluster(url, client)
        return cluster.run(main()), ""
    except BaseException:  # noqa: BLE001  (told in the parent)
        return None, traceback.format_exc()


def _configuration(role: str, stores: int, access: Access) -> str:
    text = f"{_QUICK_ELECTION}[replication]\nmax-replicas = {stores}\n" if role == "pd" else ""
    if access.keyspace:
        text += f'[keyspace]\npre-alloc = ["{access.keyspace}"]\n' if role == "pd" else "[storage]\napi-version = 2\n"
    return text + (security_table(role, access) if access.cacert else "")


def _store(binaries: Path, name: str, pd: str) -> list[str]:
    program = str(binaries / "tikv-server")
    logs = [f"--log-file={name}.log", "--log-level=warn"]
    return [program, f"--data-dir={name}", f"--pd-endpoints={pd}", "--raft-tick=200ms", "--config=tikv.toml", *logs]
