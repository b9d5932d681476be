"""Which runs record their messages, and what the harness adds to the record."""

import asyncio
from types import SimpleNamespace

import pytest

from quorumquake.cluster.facilities import Facilities, facilities_of
from quorumquake.cluster.tikv.faults.raft_relay import RaftRelay
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.time import RealClock
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.message_file import ANY_SAFE_POINT, MessageBlock, read_message_blocks
from quorumquake.harness.history.message_record import MessageRecord
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.rules import message_recording
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from tests.harness.features.alone import alone, during_run
from tests.support.needs import need_go


@pytest.fixture(autouse=True)
def _no_engine(monkeypatch):
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    with without_engine(lambda _: None):
        yield


def planned(workload="bank", **options):
    return plan_run(make_spec(workload, **{"cluster": "docker", "client": "client-go", "nemesis": "none", **options}))


@pytest.mark.parametrize("options", [{}, {"nemesis": "raft"}, {"record_messages": True}])
def test_a_run_records_with_raft_faults_or_with_the_option(options):
    assert bool(facilities_of(planned(**options).cluster).message_recorder) == bool(options)


@pytest.mark.parametrize(
    "options", [{"cluster": "pd://127.0.0.1:1"}, {"cluster": "docker:kept"}, {"nemesis": "outage"}]
)
def test_a_run_that_can_have_no_relay_refuses_the_option(options):
    with pytest.raises(UsageError, match="--record-messages"):
        planned(record_messages=True, **options)


def test_a_remote_engine_refuses_the_option(monkeypatch):
    monkeypatch.setattr(type(planned().cluster), "shares_machine", property(lambda _: False, lambda *_: None), False)
    with pytest.raises(UsageError, match=r"--record-messages.*this machine"):
        planned(record_messages=True)


async def record(folder, workload="bank", meanwhile=lambda _: asyncio.sleep(0)):
    """Run the feature with a relay that has no stores, and return time 0 of the history."""
    need_go()
    plan, relay, clock = planned(workload), RaftRelay(), RealClock()
    cluster = SimpleNamespace(facilities=lambda: Facilities(message_recorder=relay))
    feature = alone(
        message_recording.MessageRecording, plan.spec, cluster=cluster, workload=plan.workload, folder=folder
    )
    await relay.start()
    try:
        async with during_run(feature, clock):
            assert [feature.limit_safe_point(ts) for ts in (9, 8)] == [9, 8]
            await meanwhile(feature)
        assert not relay.failure
    finally:
        await relay.close()
    return -clock.of_monotonic(0)


@pytest.mark.long
@pytest.mark.parametrize(("workload", "safe_point"), [("bank", 9), ("time-travel", ANY_SAFE_POINT)])
def test_the_record_ends_with_the_run_and_has_the_highest_safe_point(tmp_path, workload, safe_point):
    folder = RunFolder(tmp_path)
    origin = asyncio.run(record(folder, workload))
    assert list(read_message_blocks(folder.messages)) == [
        MessageBlock(safe_point=safe_point, origin=origin, is_end=True)
    ]


@pytest.mark.long
def test_a_file_that_cannot_be_written_is_only_a_gap(tmp_path):
    folder = RunFolder(tmp_path)
    folder.messages.mkdir()
    asyncio.run(record(folder))
    recorded = MessageRecord(folder)
    assert (recorded.exists, list(recorded.batches()), len(recorded.gaps())) == (True, [], 1)


@pytest.mark.long
def test_a_new_epoch_begins_a_new_file(tmp_path, monkeypatch):
    monkeypatch.setattr(message_recording, "UPKEEP_S", 0.01)
    folder = RunFolder(tmp_path)
    first = EpochFolder(folder, 0)
    first.path.mkdir(parents=True)

    async def begin_epoch(feature):
        feature.observe(SimpleNamespace(epoch=1))
        async with asyncio.timeout(60):
            while not first.messages.exists():  # noqa: ASYNC110 (a file has no event)
                await asyncio.sleep(0.01)

    asyncio.run(record(folder, meanwhile=begin_epoch))
    assert [block and block.is_end for block in read_message_blocks(folder.messages)] == [True]
