"""The coordinator in virtual time, on a model of the Go program whose stores have no keys."""

import asyncio

import msgspec
import pytest

from quorumquake.checkers.backups.checker import judge
from quorumquake.cluster.api import Evidence
from quorumquake.cluster.tikv.clients.client_go.backups import BackupReply, OfRange
from quorumquake.harness.backups.connection import BackupRecord, Connection
from quorumquake.harness.backups.coordinator import Coordinator
from quorumquake.harness.backups.open_commits import OpenCommits
from quorumquake.harness.core.record import Writer
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.virtual_time import VirtualLoop
from quorumquake.harness.records import backups
from quorumquake.harness.records.commits import Attempt, Complete, Outcome

PREFIX = b"qq/bank/1/"
BOUND_MS = 30_000


class Model:
    """A timestamp is the time in ms. The checkpoint follows it, unless the task is paused or stuck."""

    def __init__(self, **options):
        self.lines = []
        self.record = BackupRecord(PREFIX, Writer(self.lines).add)
        self.read = 0
        self.checkpoint = 0
        self.is_stuck = False
        self.pause = ""
        self.locks = 0
        self.failing = set()
        self.calls = []  # those that change the task, with their timestamps
        self.has_task = False
        self.outcomes = {}
        self.lowest_of_stores = 2**63
        connection = Connection(self.ask, self.record)
        connection.now = asyncio.get_running_loop().now
        self.coordinator = Coordinator(connection, OpenCommits(connection, self.read_more), Streams(1), self, **options)

    def now(self):
        return 1000 + round(asyncio.get_running_loop().time() * 1000)

    def read_more(self):
        more = b"".join(self.lines)[self.read :]
        self.read += len(more)
        return more

    async def split_region(self, key):
        return Evidence(verified=True)

    merge_region = transfer_region = split_region

    async def ask(self, op, limit_s, **fields):
        await asyncio.sleep(0.01)
        reply = {}
        if op in ("start", "remove", "announce") and op not in self.failing:
            self.calls.append((op, fields.get("ts")))
            self.has_task = self.has_task if op == "announce" else op == "start"
        if op in self.failing:
            reply = {"error": "no answer"}
        elif op == "timestamp":
            reply = {"ts": self.now()}
        elif op == "advance":
            self.checkpoint = self.checkpoint if self.is_stuck or self.pause or not self.has_task else self.now()
            reply = {"spans": [OfRange(PREFIX, self.record.end, "kv1", self.checkpoint)]}
        elif op == "resume":
            self.pause = ""
        elif op == "hold":
            reply = {"ts": min(fields["ts"], self.lowest_of_stores)}
        elif op == "settle":
            reply = {"outcomes": self.outcomes}
        return BackupReply(0, pause=self.pause, **{"count": self.locks if op == "resolve" else 0, **reply})

    def entries(self):
        return msgspec.json.Decoder(backups.Entry).decode_lines(b"".join(self.lines))

    def limit(self):
        return self.coordinator.recording().garbage_limit


def carry_out(during, has_churn=False, has_log=True, **options):
    """Run the coordinator beside a main phase, and return its record."""

    async def main():
        model = Model(**options)
        await model.coordinator.begin(has_log=has_log)
        task = asyncio.create_task(model.coordinator.run(BOUND_MS, has_churn=has_churn))
        await asyncio.sleep(20)
        await during(model)
        model.coordinator.finish()
        await task
        assert model.coordinator.recording() is None
        return model.entries()

    return VirtualLoop().run_until_complete(main())


def test_garbage_collection_waits_for_an_unknown_commit_until_a_store_has_settled_it():
    async def during(model):
        acknowledged, unknown = model.now() - 1, model.now()
        model.record.add(Attempt(acknowledged, {"a": "1"}))
        model.record.add(Attempt(unknown, {"b": "1"}))
        model.record.add(Outcome(acknowledged, 0))
        await asyncio.sleep(60)
        assert acknowledged <= model.limit() <= unknown
        model.outcomes = {unknown: 0}
        await asyncio.sleep(10)
        assert model.limit() > unknown + 30_000

    assert isinstance(carry_out(during)[-1], Complete)


@pytest.mark.parametrize("failing", ["backup", "announce", "advance", "hold"])
def test_garbage_collection_stays_below_the_last_backup_and_the_published_checkpoint(failing):
    async def during(model):
        model.failing = {failing}
        since = model.now()
        await asyncio.sleep(60)
        assert 1000 < model.limit() < since + 100
        model.failing = set()

    assert isinstance(carry_out(during)[-1], Complete)


def test_garbage_collection_stays_below_the_safe_points_of_the_stores():
    async def during(model):
        model.lowest_of_stores = model.now()
        await asyncio.sleep(60)
        assert model.limit() == model.lowest_of_stores

    carry_out(during)


@pytest.mark.long
@pytest.mark.parametrize("upgrades", [False, True])
def test_with_an_upgrade_the_last_restore_begins_with_the_first_backup(upgrades):
    record = carry_out(lambda _: asyncio.sleep(300), upgrades=upgrades)
    kinds = [entry.what for entry in record if isinstance(entry, backups.Summed)]
    assert (kinds.count("full backup") == 1) == upgrades
    assert (kinds.count("increment") <= 8) == upgrades
    assert sum(isinstance(entry, backups.Restored) for entry in record) > 5
    assert isinstance(record[-1], Complete)


@pytest.mark.long
@pytest.mark.parametrize("has_churn", [False, True])
def test_under_churn_each_new_task_continues_at_the_published_checkpoint(has_churn):
    calls = []

    async def during(model):
        await asyncio.sleep(300)
        calls.extend(model.calls)

    record = carry_out(during, has_churn)
    removals = [at for at, (op, _) in enumerate(calls[:-1]) if op == "remove"]
    assert (len(removals) > 5) == has_churn
    assert all((calls[at - 1][0], calls[at + 1]) == ("announce", ("start", calls[at - 1][1])) for at in removals)
    assert len(judge(record).details["removals_ns"]) == len(removals)
    assert isinstance(record[-1], Complete)


def test_without_the_log_no_task_starts_and_the_last_restore_has_all_commits():
    models = []

    async def during(model):
        await asyncio.sleep(100)
        assert model.limit() > model.now() - 60_000
        models.append((model, model.now()))

    record = carry_out(during, has_churn=True, has_log=False)
    [(model, ended)] = models
    restores = [entry for entry in record if isinstance(entry, backups.Restored)]
    assert (model.calls, len(restores) > 2, restores[-1].ts >= ended) == ([], True, True)
    assert all(restore.since == restore.ts for restore in restores)
    record.insert(1, Attempt(2000, {"a": "1"}))
    record.insert(2, Outcome(2000, 2001))
    verdict = judge(record, has_log=False)
    assert (verdict.valid, verdict.details["lags_ns"], judge(record).valid) == (True, [], "unknown")


@pytest.mark.parametrize("failing", ["remove", "start"])
def test_a_replacement_that_outlasts_the_faults_is_completed_and_is_no_stall(failing):
    async def during(model):
        model.failing = {failing}
        await asyncio.sleep(120)
        asyncio.get_running_loop().call_later(BOUND_MS / 1000 + 5, model.failing.clear)

    record = carry_out(during, has_churn=True)
    assert isinstance(record[-1], Complete)
    assert judge(record).counts == {}


def test_a_paused_task_is_resumed_and_its_reason_is_kept():
    async def during(model):
        model.pause = "no space left"

    record = carry_out(during)
    assert isinstance(record[-1], Complete)
    assert [reason for _, reason in judge(record).details["pauses"]] == ["no space left"]


@pytest.mark.parametrize(
    ("obstacle", "counts"),
    [
        ({}, {"stalled-checkpoint": 1}),
        ({"locks": 1}, {}),
        ({"failing": {"resolve"}}, {}),
        ({"failing": {"announce"}}, {}),
    ],
)
def test_a_checkpoint_that_stands_after_the_faults_is_a_stall_only_without_an_obstacle(obstacle, counts):
    async def during(model):
        vars(model).update(obstacle, is_stuck=True)

    verdict = judge(carry_out(during))
    assert verdict.counts == counts
    assert "did not reach the last commit" in verdict.note


def test_a_checkpoint_that_moves_just_within_its_bound_is_no_stall():
    async def during(model):
        model.is_stuck = True
        asyncio.get_running_loop().call_later(BOUND_MS / 1000 - 2, setattr, model, "is_stuck", False)

    record = carry_out(during)
    assert isinstance(record[-1], Complete)
    assert judge(record).counts == {}


@pytest.mark.parametrize("failing", ["backup", "checksum", "restore", "ingest", "replicas"])
def test_a_call_that_fails_even_after_the_faults_leaves_the_verdict_unknown(failing):
    async def during(model):
        model.failing = {failing}

    verdict = judge(carry_out(during))
    assert (verdict.valid, "(no answer)" in verdict.note) == ("unknown", True)
