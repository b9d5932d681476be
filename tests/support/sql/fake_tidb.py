"""TiDB servers that run the statements of ``cluster.tidb`` on the simulated cluster.

They have those habits of TiDB that the client must mind; tests/real/ shows them on a real one. A deletion of an absent
row writes nothing, the last commit's description outlives later transactions, and a stale read drops the logical part
of its timestamp.
"""

import asyncio
import contextlib
import itertools
import json
import random
import re
from collections import Counter
from urllib.parse import urlsplit

import msgspec

from quorumquake.cluster.api import LOGICAL_BITS, errors
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.sql import mysql
from quorumquake.cluster.sql.connection import SqlError
from quorumquake.cluster.tidb.store import TidbServer, TidbSession, TidbStores

CODES = {errors.WriteConflict: 9007, errors.KeyExists: 1062, errors.Deadlock: 1213, errors.LockTimeout: 1205}
MODES = {"two-phase": "2pc", "async": "async_commit", "one-phase": "1pc"}
open_store = SimCluster.store


class FakeTidb:
    """``disturb(server, statement)`` is awaited before each statement, and before a connection with ``connect``."""

    def __init__(self, monkeypatch, names=("tidb1", "tidb2"), **session):
        servers = {name: TidbServer(f"mysql://root@{name}/test") for name in names}
        self.stores = TidbStores(msgspec.to_builtins(TidbSession(servers, **session)))
        self.stores._numbers = itertools.count()
        self.connections = []
        self.sent = Counter()
        self.cluster = None
        monkeypatch.setattr(mysql, "connect", self._connect)
        monkeypatch.setattr(SimCluster, "store", lambda cluster, _: self.store(cluster))
        monkeypatch.setattr("quorumquake.cluster.tidb.store.random", random.Random(1))

    def store(self, cluster):
        self.cluster = cluster
        if "below" not in vars(self.stores):
            self.stores.below = open_store(cluster, "below")
        return self.stores()

    async def disturb(self, server, statement):
        pass

    async def _connect(self, url, *_):
        name = urlsplit(url).hostname
        await self.disturb(name, "connect")
        self.connections.append(Session(self, name, open_store(self.cluster, f"{name}-{len(self.connections)}")))
        return self.connections[-1]


class Session(mysql.MysqlConnection):
    def __init__(self, tidb, name, store):
        super().__init__(None, name)
        self._tidb, self._store = tidb, store
        self.variables = {}
        self.txn = self._view = self._rollback = None
        self._last_commit = ""
        self.is_closed = False

    @property
    def in_transaction(self):
        return self._view is not None

    def abort(self):
        self.is_closed = True
        if self.txn is not None:
            self._rollback = asyncio.ensure_future(self._roll_back())

    async def close(self):
        self.abort()

    async def _roll_back(self):
        txn, self.txn, self._view = self.txn, None, None
        with contextlib.suppress(errors.StoreError):
            await (txn.rollback() if txn else asyncio.sleep(0))

    async def fetch(self, statement, *arguments):
        assert not self.is_closed
        await self._tidb.disturb(self.host, statement)
        self._tidb.sent[self.host] += 1
        try:
            return await self._control(statement) if not arguments else await self._access(statement, *arguments)
        except errors.StoreError as error:
            raise SqlError(error.word, CODES.get(type(error), 1105) if error.definite else None) from None

    async def _control(self, statement):  # noqa: C901
        variables = self.variables
        match statement.split():
            case ["SET", *_]:
                variables |= dict(re.findall(r"(\w+) = '([^']*)'", statement))
            case ["BEGIN", locks]:
                read_from = variables["tidb_replica_read"]
                if variables["tidb_snapshot"]:
                    self._view = await self._store.snapshot(int(variables["tidb_snapshot"]), read_from)
                    return []
                commit = "async" if variables["tidb_enable_async_commit"] == "ON" else "two-phase"
                commit = "one-phase" if variables["tidb_enable_1pc"] == "ON" else commit
                self._is_pessimistic = locks == "PESSIMISTIC"
                self.txn = self._view = await self._store.begin(locks.lower(), commit, read_from)
            case ["START", *_, as_of]:
                assert not variables["tidb_snapshot"]
                ts = int(re.search(r"\d+", as_of)[0]) >> LOGICAL_BITS << LOGICAL_BITS
                self._view = await self._store.snapshot(ts, "stale")
            case ["ROLLBACK"]:
                await self._roll_back()
            case ["COMMIT"]:
                txn, self.txn, self._view = self.txn, None, None
                if commit_ts := await txn.commit():
                    mode = MODES[txn.committed_by]
                    self._last_commit = json.dumps({
                        "start_ts": txn.start_ts,
                        "commit_ts": commit_ts,
                        "txn_commit_mode": mode,
                    })
            case ["SELECT", "@@tidb_current_ts"]:
                return [[str(self.txn.start_ts)]]
            case ["SELECT", "@@tidb_last_query_info"]:
                return [[json.dumps({"for_update_ts": self.txn.for_update_ts})]]
            case ["SELECT", "@@tidb_last_txn_info"]:
                return [[self._last_commit]]
            case [*_, "information_schema.tidb_trx"]:
                own = [each.txn.start_ts for each in self._tidb.connections if each.host == self.host and each.txn]
                return [[min(own, default=None)]]
            case _:
                raise AssertionError(statement)
        return []

    async def _newest(self, key):
        return await (self.txn.get_for_update(key) if self._is_pessimistic else self.txn.get(key))

    async def _access(self, statement, *arguments):
        key = arguments[0]
        if "ORDER BY" in statement:
            return await (self._view.scan_reverse if "DESC" in statement else self._view.scan)(*arguments)
        if " IN " in statement:
            return list((await self._view.batch_get(arguments)).items())
        if statement.startswith("SELECT"):
            is_locking = statement.endswith("FOR UPDATE")
            if is_locking and not self._is_pessimistic:
                await self.txn.lock_keys([key])
            value = await (self._newest(key) if is_locking else self._view.get(key))
            return [] if value is None else [[value]]
        if statement.startswith("UPDATE"):
            if await self._newest(arguments[1]) is not None:
                await self.txn.put(arguments[1], arguments[0])
        elif statement.startswith("DELETE"):
            if await self._newest(key) is not None:
                await self.txn.delete(key)
        elif "DUPLICATE" in statement:
            before = await self._newest(key) or b""
            await self.txn.put(key, (before if "CONCAT" in statement else b"") + arguments[1])
        else:
            await self.txn.insert(*arguments)
        return []
