"""What the store makes of the answers that TiDB documents. They are scripted, so this says nothing about TiDB."""

import asyncio
import dataclasses

import pytest

from quorumquake.checkers.kinds import RW_REGISTER
from quorumquake.cluster.api.errors import Undetermined, WriteConflict
from quorumquake.cluster.sql import store as sql_store
from quorumquake.cluster.sql.connection import SqlError
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.user_errors import OperationError
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.stored import judge
from tests.cluster.sim.clients import write

START_TS = (1000 << 18) + 7


class Scripted:
    in_transaction = True

    def __init__(self):
        self.sent = []
        self.answers = {
            "SELECT @@tidb_current_ts": [[str(START_TS)]],
            "SELECT @@tidb_last_txn_info": [[f'{{"start_ts":{START_TS},"commit_ts":99,"txn_commit_mode":"2pc"}}']],
        }

    async def fetch(self, statement, *_):
        self.sent.append(statement)
        if isinstance(answer := self.answers.get(statement, []), SqlError):
            raise answer
        return answer

    execute = fetch

    def abort(self):
        pass


@pytest.fixture
def tidb(monkeypatch):
    connection = Scripted()
    monkeypatch.setattr(sql_store, "connect", lambda *_, **__: asyncio.sleep(0, connection))
    return connection


def store_at(level="repeatable-read"):
    return sql_store.SqlStore(sql_store.Session("mysql://tidb/test", "TiDB 8.5.4", level))


@pytest.mark.parametrize(
    ("level", "locks", "start_ts"),
    [
        ("repeatable-read", "optimistic", START_TS),
        ("repeatable-read", "pessimistic", None),
        ("read-committed", "optimistic", None),
    ],
)
def test_only_true_timestamps_and_modes_are_recorded(tidb, level, locks, start_ts):
    async def main():
        txn = await store_at(level).begin(locks, "one-phase")
        await txn.put(b"a", b"1")
        return txn.start_ts, await txn.commit(), txn.committed_by

    assert asyncio.run(main()) == (start_ts, 99, "two-phase")


@pytest.mark.parametrize(("code", "error"), [(9007, WriteConflict), (1105, Undetermined), (9002, Undetermined)])
def test_an_error_of_commit_is_indefinite_unless_it_is_a_conflict(tidb, code, error):
    tidb.answers["COMMIT"] = SqlError("failed", code)
    with pytest.raises(error):
        asyncio.run(write(store_at(), {b"a": b"1"}))


@pytest.mark.parametrize(("level", "valid"), [("read-committed", True), ("repeatable-read", False)])
def test_commit_timestamps_do_not_forbid_a_lost_update_at_read_committed(level, valid):
    spec = make_spec("rw-register", cluster="mysql://tidb/test", isolation=level, locks="optimistic")
    spec = dataclasses.replace(spec, server="TiDB 8.5.4", operations=())
    notes = [{"writer": str(n), "commit_ts": n + 1, "written": [1], "reads": [[1, None]]} for n in range(2)]
    invoked = [Op(0, 0, n, INVOKE, "txn", [["r", 1, None], ["w", 1, n]]) for n in range(2)]
    done = [op.replace(type=OK, ext=notes[op.process]) for op in invoked]
    results = judge(History.from_ops([*invoked, *done], RW_REGISTER.encoder()), spec)
    assert (results.valid, "commit-order" not in results.counts()) == (valid, valid)


def test_stale_reads_use_whole_milliseconds(tidb):
    async def main():
        store = store_at()
        await (await store.snapshot(await store.current_timestamp(), "stale")).get(b"a")
        with pytest.raises(OperationError):
            await store.snapshot(START_TS, "stale")

    asyncio.run(main())
    assert any(f"TIDB_PARSE_TSO({1000 << 18})" in statement for statement in tidb.sent)
