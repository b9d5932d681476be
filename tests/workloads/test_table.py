"""The workload `table` on the simulation, where plain scans stand in for the coprocessor."""

import asyncio
import struct
import zlib
from copy import deepcopy
from functools import cache
from types import SimpleNamespace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.table.checker import TableChecker
from quorumquake.cluster.api.errors import Undetermined
from quorumquake.cluster.api.layer import Layer
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INFO, OK
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.records.table.keys import TABLE_END, TABLE_PREFIX, index_key, row_key, table_key_name
from quorumquake.harness.records.table.selects import Part, Query, is_select
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge
from quorumquake.harness.table.feature import TableReads
from quorumquake.workloads.parts.bank_record import AccountRecord, CorruptRecord
from quorumquake.workloads.parts.table_client import RowCodec
from quorumquake.workloads.parts.table_queries import Queries, for_replicas
from quorumquake.workloads.table import Table
from tests.harness.features.alone import unjoined
from tests.support.properties import examples

SMALL = {"accounts": 40, "total": 4000, "read_share": 40}
MIXED = dict.fromkeys(("locks", "commit", "read_from"), "mixed")
IN_DOCKER = {"cluster": "docker", "version": "v8.5.8", "nemesis": "none"}


class ScannedSnapshot(Layer):
    """Answers a select from the keys and values that the store really has."""

    async def select(self, query):
        ranges = [[index_key(n, -(1 << 63)) if query.uses_index else row_key(n) for n in each] for each in query.ranges]
        stored = dict(await self.inner.scan(TABLE_PREFIX, TABLE_END, 10_000))
        keys = sorted((key for key in stored if any(low <= key < high for low, high in ranges)), reverse=query.desc)
        rows = [row_of(query, key, stored) for key in keys[: query.limit or None]]
        if query.adds_up:
            rows = [(len(rows), sum(row[not query.uses_index] for row in rows))]
        return [Part("kv1", "leader", 1, ("", "ff"), tuple(rows))]


def row_of(query, key, stored):
    account = int.from_bytes(key[-8:]) - (1 << 63)
    if query.kind in ("index", "index-sum"):
        return int.from_bytes(key[-17:-9]) - (1 << 63), account
    data = stored.get(row_key(account), bytes(11) + struct.pack("<5H", *[0] * 5))
    ends = struct.unpack_from("<5H", data, 11)
    *numbers, note = (data[21 + start : 21 + end] for start, end in zip((0, *ends), ends, strict=False))
    row = (account, *(int.from_bytes(each, "little", signed=True) for each in numbers), zlib.crc32(note))
    return row[:1] if query.kind == "accounts" else row


class DoubtfulTxn(Layer):
    """Loses the outcome of one commit in five. A third of these do not happen."""

    async def commit(self):
        luck = zlib.crc32(b"%d" % self.inner.start_ts) % 15
        commit_ts = await (self.inner.commit() if luck else self.inner.rollback())
        if luck < 3:
            raise Undetermined
        return commit_ts


class ScannedStore(Layer):
    async def begin(self, *modes, **named):
        return DoubtfulTxn(await self.inner.begin(*modes, **named))

    async def snapshot(self, *where):
        return ScannedSnapshot(await self.inner.snapshot(*where))


class ScannedTable(Table):
    needs = ()

    def client(self, store):
        return super().client(ScannedStore(store))

    def checkers(self):
        return [*super().checkers(), TableChecker(self.set_up(), {})]


@cache
def run(seed, nemesis="partition,kill,pause", seconds=15):
    spec = make_spec(f"{__name__}:ScannedTable", SMALL, seed=seed, nemesis=nemesis, time_limit=seconds, **MIXED)
    plan = plan_run(spec)
    history = History.recorded(record_run(plan, None).recorder)
    return {verdict.checker: verdict for verdict in judge(history, plan.spec).verdicts}, history


@pytest.mark.long
def test_sound_answers_are_valid_although_transfers_end_in_doubt():
    runs = [run(seed) for seed in range(1, 4)]
    assert [verdicts["table"].valid for verdicts, _ in runs] == [True] * 3
    assert not [each for verdicts, _ in runs for verdict in verdicts.values() for each in verdict.anomalies]
    transfers = [op for _, history in runs for op in history.ops() if op.f == "transfer"]
    assert sum(op.type == INFO for op in transfers) > 50
    assert all(any(op.type == OK and word in op.value for op in transfers) for word in ("closes", "last"))
    assert sum(verdicts["table"].details.get("in_doubt", 0) for verdicts, _ in runs) < 10


@pytest.mark.long
def test_nearly_every_answer_would_be_wrong_with_one_more_coin():
    """Unknown outcomes must not excuse much."""
    _, history = run(1)
    ops, changed = list(history.ops()), 0
    for op in ops:
        if op.type == OK and is_select(op) and op.value["select"]["kind"] == "rows":
            for rows in filter(None, (part.get("rows") for part in op.value["parts"])):
                rows[0][1] += 1
                changed += 1
    verdict = TableChecker([100] * 40, {}).check(History.from_ops(ops, BANK_ENCODER), CheckContext())
    assert verdict.counts["wrong-rows"] >= 0.95 * changed > 20


@pytest.mark.long
def test_a_sound_store_is_valid_with_every_kind_of_select():
    verdict = run(1, "none", 3)[0]["table"]
    assert verdict.valid is True
    assert verdict.details["selects"].keys() == {"rows", "accounts", "sum", "index", "index-sum", "lookup"}


@settings(max_examples=examples(200))
@given(st.integers(0, 10**6), st.lists(st.integers(-(2**62), 2**62), min_size=4, max_size=4), st.data())
def test_a_row_decodes_to_its_record_and_no_changed_row_does(account, numbers, data):
    codec, record = RowCodec("run"), AccountRecord(account, *numbers)
    row = bytearray(codec.encode(record))
    assert codec.decode(account, bytes(row)) == record
    at = data.draw(st.integers(0, len(row) - 1))
    row[at] ^= data.draw(st.integers(1, 255))
    for wrong in (bytes(row), codec.encode(record)[:at]):
        with pytest.raises(CorruptRecord):
            codec.decode(account, wrong)


def test_keys_have_names():
    keys = [row_key(7), index_key(-5, 7), row_key(7) + b"\0", b"", b"qq/bank/1/00000007"]
    assert list(map(table_key_name, keys)) == ["account 7", "index entry -5/7", "", "", ""]


def test_queries_have_only_what_tidb_combines():
    queries, stream = Queries(300, 100, 20), Streams(1)("queries")
    drawn = {queries.draw(stream) for _ in range(2000)}
    assert all(any(getattr(each, field) for each in drawn) for field in Query.__struct_fields__)
    for query in drawn:
        bounds = [bound for each in query.ranges for bound in each]
        assert bounds == sorted(bounds)
        assert all(start < end for start, end in query.ranges)
        assert not query.batch or not (query.page or query.desc or query.limit or query.uses_index)
        assert query.kind != "lookup" or not (query.page or query.desc or query.cache)
        assert not for_replicas(query).batch
        assert for_replicas(query).kind != "lookup"
    queries = Queries(300, 100, 20)
    queries.has_lookups = False
    assert "lookup" not in {queries.draw(stream).kind for _ in range(200)}


@pytest.mark.parametrize(
    ("options", "of_workload", "lookups"),
    [
        ({}, {}, "on"),
        ({"only_new": True}, {}, "off"),
        ({"only_new": True}, {"accounts": 50}, "off"),
        ({"only_new": True}, {"lookups": "on"}, "on"),
    ],
)
def test_only_new_leaves_lookups_out_unless_the_user_asks_for_them(options, of_workload, lookups):
    assert make_spec("table", of_workload, **IN_DOCKER, **options).workload_options["lookups"] == lookups


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"cluster": "sim"}, "--cluster docker"),
        ({"cluster": "pd://127.0.0.1:1"}, "--cluster docker"),
        (IN_DOCKER | {"value_size": "mixed"}, "--value-size"),
        (IN_DOCKER | {"change_feed": True}, "--change-feed"),
        (IN_DOCKER | {"backups": True}, "--backups"),
        (IN_DOCKER | {"api_version": 2}, "engine_mb"),
    ],
)
def test_what_does_not_fit_a_table_is_refused(options, named):
    with pytest.raises(UsageError, match=named):
        plan_run(make_spec("table", {"engine_mb": 4}, **options))


@pytest.mark.long
@pytest.mark.parametrize(("coins", "holds"), [(0, True), (1, "unknown")])
def test_after_a_wrong_select_no_model_is_said_to_hold(coins, holds):
    ops = deepcopy(list(run(1, "none", 3)[1].ops()))
    answers = (op.value for op in ops if op.type == OK and is_select(op) and op.value["select"]["kind"] == "rows")
    next(rows for value in answers if (rows := value["parts"][0].get("rows")))[0][1] += coins
    spec = make_spec("table", SMALL, seed=1, **IN_DOCKER, **MIXED)
    results = judge(History.from_ops(ops, BANK_ENCODER), spec)
    assert results.models["snapshot-isolation"] == holds


@pytest.mark.parametrize(
    ("options", "has_lookups"), [({}, True), ({"api_version": 2}, False), ({"keyspace": "k"}, False)]
)
def test_a_keyspace_gets_no_lookups_and_the_plan_says_so(options, has_lookups):
    spec = make_spec("table", **IN_DOCKER, **options)
    feature, workload = unjoined(TableReads, spec), Table(spec.workload_options, "run")
    feature.run = SimpleNamespace(cluster=SimpleNamespace(describe=dict), workload=workload)

    async def begin():
        async with feature.during_run():
            return workload.queries.has_lookups

    assert asyncio.run(begin()) == has_lookups
    assert any("index lookups" in note for note in feature.notes()) != has_lookups


SAVED = {option.name: option.default for option in Table.OPTIONS if option.name != "min_lookups"}


@pytest.mark.parametrize(
    ("given", "judged", "valid"),
    [({"lookups": "on"}, 0, "unknown"), ({"lookups": "on"}, 1, True), ({}, 0, True), (SAVED, 0, True)],
)
def test_a_run_is_unknown_without_the_lookups_that_the_user_named(given, judged, valid):
    feature = unjoined(TableReads, make_spec("table", given, **IN_DOCKER))
    results = SimpleNamespace(verdicts=[Verdict("table", valid=True, details={"selects": {"lookup": judged}})])
    assert feature.amend(results, SimpleNamespace(is_whole=True)).verdicts[0].valid == valid
