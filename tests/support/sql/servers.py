"""Debian's PostgreSQL and MariaDB, each on a free port and in a folder of its own."""

import asyncio
import contextlib
import itertools
import os
import shutil
import signal
import subprocess
import tempfile
import time
from pathlib import Path

from quorumquake.cluster.sql.connection import SqlError
from quorumquake.cluster.sql.store import connect
from tests.support.beds import require_bed
from tests.support.ports import free_port

START_S = 120
MEMORY = Path("/dev/shm")


def find_program(name):
    folders = [os.environ["PATH"], "/usr/sbin", *map(str, sorted(Path("/usr/lib/postgresql").glob("*/bin"))[::-1])]
    found = shutil.which(name, path=os.pathsep.join(folders))
    if found is None:
        raise FileNotFoundError("SQL servers: install them (apt install postgresql mariadb-server pgbouncer openssl)")
    return found


def _folder_in_memory():
    """Return a folder that spares a new server seconds of syncs, or None if there is too little room."""
    return MEMORY if os.access(MEMORY, os.W_OK) and shutil.disk_usage(MEMORY).free > 2 << 30 else None


def query(url, *statements):
    """Run statements outside the harness; return the rows of the last one."""

    async def main():
        connection = await connect(url, to_read=True)
        try:
            return [[tuple(row) for row in await connection.fetch(each)] for each in statements][-1]
        finally:
            await connection.close()

    return asyncio.run(main())


class Server:
    """A server that runs during a ``with`` block. With ``tls`` it has a certificate for the name localhost.

    Its files are in memory unless ``on_disk``. In memory, MariaDB maps its log, so a crash loses nothing.
    """

    def __init__(self, *options, tls=False, on_disk=False):
        self._options, self._tls = options, tls
        self._parent = None if on_disk else _folder_in_memory()
        self._numbers = itertools.count(1)
        self._user = "nobody" if os.geteuid() == 0 else None  # both refuse to run as root
        self.port = free_port()

    def __enter__(self):
        require_bed("sql")
        with contextlib.ExitStack() as stack:
            folder = tempfile.TemporaryDirectory(prefix="qq-sql-", dir=self._parent)
            self.folder = Path(stack.enter_context(folder))
            self.data, self.certificate, self.key = (self.folder / name for name in ("data", "cert.pem", "key.pem"))
            if self._user:
                shutil.chown(self.folder, self._user)
            if self._tls:
                request = "openssl req -x509 -nodes -subj /CN=localhost -addext subjectAltName=DNS:localhost"
                self._call(*request.split(), "-out", self.certificate, "-keyout", self.key)
            self._install()
            stack.callback(self.crash)
            self.start()
            self.url = self.new_database()
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_):
        self._stack.close()

    def new_database(self):
        name = f"test{next(self._numbers)}"
        query(self._url_of(self.first_database), f"CREATE DATABASE {name}")
        return self._url_of(name)

    def start(self):
        self.process = self._spawn(*self._command(), *self._options)
        deadline = time.monotonic() + START_S
        while self.process.poll() is None and time.monotonic() < deadline:
            with contextlib.suppress(SqlError):
                return query(self._url_of(self.first_database), "SELECT 1")
            time.sleep(0.1)
        raise RuntimeError(f"{self.kind} does not start:\n{self._log()}")

    def crash(self):
        self.process.send_signal(self.crash_signal)
        self.process.wait()

    def _url_of(self, database):
        return f"{self.scheme}://root@127.0.0.1:{self.port}/{database}"

    def _spawn(self, program, *arguments):
        with (self.folder / "log").open("ab") as log:
            command = [find_program(program), *arguments]
            return subprocess.Popen(command, user=self._user, cwd=self.folder, stdout=log, stderr=log)

    def _call(self, *command):
        assert self._spawn(*command).wait() == 0, self._log()

    def _log(self):
        return (self.folder / "log").read_text()[-3000:]


class Postgresql(Server):
    kind = scheme = "postgresql"
    first_database = "postgres"
    crash_signal = signal.SIGQUIT  # also ends its children, without a checkpoint

    def _install(self):
        self._call("initdb", "--no-sync", "--no-locale", "--encoding=UTF8", "--username=root", self.data)
        rules = ["local all,replication root trust", "host all root 127.0.0.1/32 trust"]
        rules += ["host all all 127.0.0.1/32 scram-sha-256"]
        (self.data / "pg_hba.conf").write_text("\n".join(rules))

    def _command(self):
        tls = ["--ssl=on", f"--ssl_cert_file={self.certificate}", f"--ssl_key_file={self.key}"] * self._tls
        place = ["-D", self.data, "-h", "127.0.0.1", "-p", str(self.port), "-k", self.folder]
        return ["postgres", *place, "--fsync=off", *tls]  # commits still survive the crash of a process

    def add_user(self, url, name, password, *, may_create=True):
        grant = f"GRANT {'ALL' if may_create else 'USAGE'} ON SCHEMA public TO {name}"
        query(url, f"CREATE USER {name} PASSWORD '{password}'", "REVOKE ALL ON SCHEMA public FROM public", grant)


class Standby(Postgresql):
    """Follows a primary, ``lag`` behind it."""

    def __init__(self, primary, lag="0"):
        super().__init__(f"--recovery_min_apply_delay={lag}")
        self._primary = primary

    def _install(self):
        source = ["-h", self._primary.folder, "-p", str(self._primary.port), "-U", "root"]
        self._call("pg_basebackup", *source, "--no-sync", "--checkpoint=fast", "--write-recovery-conf", "-D", self.data)

    def new_database(self):
        return self._url_of(self._primary.url.rpartition("/")[2])


class Pgbouncer(Server):
    """Pools the connections to a server for each transaction."""

    kind, scheme = "pgbouncer", "postgresql"
    first_database = "postgres"
    crash_signal = signal.SIGKILL

    def __init__(self, server, size):
        super().__init__()
        self._server, self._size = server, size

    def _install(self):
        lines = ["[databases]", f"* = host=127.0.0.1 port={self._server.port} user=root", "[pgbouncer]"]
        lines += ["listen_addr = 127.0.0.1", f"listen_port = {self.port}", "unix_socket_dir =", "auth_type = any"]
        lines += ["pool_mode = transaction", f"default_pool_size = {self._size}"]
        (self.folder / "pgbouncer.ini").write_text("\n".join(lines))

    def _command(self):
        return ["pgbouncer", "pgbouncer.ini"]

    def new_database(self):
        return self._url_of(self._server.new_database().rpartition("/")[2])


class Mariadb(Server):
    kind, scheme = "mariadb", "mysql"
    first_database = "mysql"
    crash_signal = signal.SIGKILL

    def _place(self):
        return ["--no-defaults", f"--datadir={self.data}", f"--tmpdir={self.folder}", "--innodb-log-file-size=16M"]

    def _install(self):
        self._call("mariadb-install-db", *self._place(), "--auth-root-authentication-method=normal", "--skip-test-db")

    def _command(self):
        tls = [f"--ssl-cert={self.certificate}", f"--ssl-key={self.key}"] * self._tls
        address = ["--bind-address=127.0.0.1", f"--port={self.port}", f"--socket={self.folder}/socket"]
        return ["mariadbd", *self._place(), *address, "--innodb-flush-log-at-trx-commit=2", *tls]

    def add_user(self, url, name, password, *, may_create=True):
        grant = f"GRANT {'ALL' if may_create else 'SELECT'} ON {url.rpartition('/')[2]}.* TO {name}"
        query(url, f"CREATE USER {name} IDENTIFIED BY '{password}'", grant)


SERVERS = {each.kind: each for each in (Postgresql, Mariadb)}
