"""Lets MariaDB serve the episodes of the workload ``schema``. It shows nothing about TiDB.

MariaDB runs all reads, writes and changes. This module only translates TiDB's words, and plays its queue of jobs: a job
passes some states, waits in each for the transactions of older ones, and then cuts off all others and makes its change.
It has no partitions, and optimistic transactions are MariaDB's snapshot isolation.
"""

import asyncio
import contextlib
import json
import re
from functools import partial

from quorumquake.cluster.sql import mysql
from quorumquake.cluster.sql.connection import SqlError

RUNNING, ROLLED_BACK, SYNCED = 1, 3, 6
DELETE_ONLY, WRITE_ONLY, WRITE_REORGANIZATION = STATES = (1, 2, 3)
WORDS = {
    r" (NON)?CLUSTERED| AUTO_ID_CACHE \d+": "",
    r"^SET transaction_isolation.*": "SET innodb_lock_wait_timeout = 1",
    r"^SET GLOBAL tidb.*": "DO 0",
    r"^BEGIN.*": "START TRANSACTION WITH CONSISTENT SNAPSHOT",
    "DROP CHECK": "DROP CONSTRAINT",
    "^ADMIN CHECK": "CHECK",
    "@@tidb_current_ts": "@@in_transaction",
}


class JobsOnMariadb:
    """``mistake(sql, state)`` returns the SQL to run, given the state in which its transaction found the job."""

    def __init__(self, url, mistake=lambda sql, _: sql):
        self.connectors = {name: partial(self._connect, url) for name in ("tidb1", "tidb2")}
        self.mistake = mistake
        self.connections, self.queue, self.history = [], [], []
        self.version = 1
        self.is_changing = self.is_clustered = False
        self._turn = asyncio.Lock()

    async def _connect(self, url):
        real = await mysql.connect(url, None, "")
        [[number]] = await real.fetch("SELECT CONNECTION_ID()")
        self.connections.append(Connection(self, real, number))
        return self.connections[-1]

    async def change(self, real, sql):
        job = {"id": len(self.queue) + len(self.history) + 1, "query": sql, "state": 0}
        self.queue.append(job)
        try:
            async with self._turn:
                await self._pass_states(job)
                self.is_changing = True
                for other in [each for each in self.connections if each.version]:
                    with contextlib.suppress(SqlError):
                        await real.fetch(f"KILL {other.number}")
                    other.version = None
                await real.fetch(sql)
                job["state"] = SYNCED
        finally:
            self.is_changing = False
            self.queue.remove(job)
            self.history.append(job if job["state"] == SYNCED else job | {"state": ROLLED_BACK})

    async def _pass_states(self, job):
        for state in STATES:
            self.version += 1
            job |= {"state": RUNNING, "schema_state": state, "version": self.version}
            while any(each.version and each.version < self.version for each in self.connections):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            if job.get("is_cancelled"):
                raise SqlError("Cancelled DDL job", 8214)


class Connection:
    """``version`` is that of the schema when the open transaction first used a table."""

    def __init__(self, server, real, number):
        self._server, self._real, self.number = server, real, number
        self.version = self._state = None
        self.prepares = False

    def __getattr__(self, name):
        return getattr(self._real, name)

    def abort(self):
        self.version = None
        self._real.abort()

    async def fetch(self, sql, *arguments):
        server = self._server
        if "mysql.tidb_ddl_" in sql:
            jobs = server.history if "history" in sql else server.queue
            return [(json.dumps(job), job.get("version")) for job in jobs]
        if sql.startswith("ADMIN CANCEL"):
            for job in server.queue:
                job["is_cancelled"] = sql.endswith(f" {job['id']}")
            return []
        if sql.startswith("CREATE TABLE"):
            server.is_clustered = " CLUSTERED" in sql
        elif sql.startswith("BEGIN"):
            self.version = None
            await self._real.fetch(f"SET innodb_snapshot_isolation = {'OPTIMISTIC' in sql}")
        elif re.match("SELECT|INSERT|REPLACE|UPDATE|DELETE|EXECUTE", sql) and not self.version:
            if server.is_changing:
                raise SqlError("Information schema is changed", 8028)
            self.version, self._state = server.version, server.queue and server.queue[0].get("schema_state")
        try:
            return await self._run(server.mistake(sql, self._state), arguments)
        except SqlError as error:
            raise SqlError(str(error), {4025: 3819}.get(error.code, error.code)) from None
        finally:
            self.version = self.version if self.in_transaction else None

    async def _run(self, sql, arguments):
        for pattern, instead in WORDS.items():
            sql = re.sub(pattern, instead, sql)
        if sql.startswith(("ALTER", "RENAME")):
            await self._server.change(self._real, sql)
            return []
        self._real.prepares = self.prepares
        rows = await self._real.fetch(sql, *arguments)
        if not sql.startswith("SHOW CREATE"):
            return rows
        text = re.sub(r"CHECK (\(.*\))", r"CHECK (\1)", re.sub(r"DEFAULT (\d+)", r"DEFAULT '\1'", rows[0][1]))
        return [(rows[0][0], re.sub(r"(PRIMARY KEY \(.*\))", r"\1" + " CLUSTERED" * self._server.is_clustered, text))]
