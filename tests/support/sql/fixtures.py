"""One server of each product for all tests of a process. Runs have keys of their own.

The tests are in the xdist group "sql", so that only one process starts the servers.
"""

import contextlib

import pytest

from quorumquake.cluster.sql.cluster import SqlCluster, identify
from quorumquake.cluster.sql.store import Session
from quorumquake.harness.cli import guarded, invoke
from tests.support.needs import missing
from tests.support.sql.servers import SERVERS, Mariadb, Postgresql


@contextlib.contextmanager
def running(server):
    with contextlib.ExitStack() as stack:
        try:
            stack.enter_context(server)
        except FileNotFoundError as error:
            missing(str(error))
        yield server


@pytest.fixture(scope="session")
def postgresql():
    with running(Postgresql(tls=True)) as server:  # with TLS and without it, as Debian configures them
        yield server


@pytest.fixture(scope="session")
def mariadb():
    with running(Mariadb()) as server:
        yield server


@pytest.fixture(params=SERVERS)
def sql_server(request):
    return request.getfixturevalue(request.param)


@pytest.fixture
def command_line(tmp_path, monkeypatch, capfd):
    """Runs a command in ``tmp_path``; returns the exit code, the standard output and the standard error."""
    monkeypatch.chdir(tmp_path)
    return lambda *words: (guarded(lambda: invoke(list(map(str, words)))), *capfd.readouterr())


def on_database(url, work, level="read-committed", *, compensates=False, proxy=None):
    """Run ``work(cluster)``."""
    cluster = SqlCluster(Session(url, identify(url)[0], level, compensates), proxy)

    async def main():
        try:
            await cluster.start(())
            return await work(cluster)
        finally:
            await cluster.stop()

    return cluster.run(main())
