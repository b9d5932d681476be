"""The verdict on the record of a storm."""

import pytest

from quorumquake.checkers.storm.checker import StormChecker
from quorumquake.cluster.api.stalls import Answer
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INFO, NEMESIS, SETTLE, Op
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.stalls.probes import ReplicaRecords
from quorumquake.harness.records.storm.entries import STORM_RECORD
from tests.support.storm_model import MissedMergeSticks, Regions

SETTLED = {"regions": 2, "unsettled": []}


@pytest.fixture
def folder(tmp_path):
    return RunFolder(tmp_path)


def verdict(folder, settle=SETTLED):
    ops = [Op(0, 0, NEMESIS, INFO, SETTLE, value) for value in ({}, settle)]
    return StormChecker(folder).check(History.from_ops(ops, PlainEncoder()), CheckContext())


@pytest.mark.long
@pytest.mark.parametrize(("settle", "valid"), [(SETTLED, True), ({}, "unknown"), ({"unsettled": ["kv2"]}, "unknown")])
def test_a_parked_range_passes_only_if_the_final_probes_saw_it_heal(folder, settle, valid):
    MissedMergeSticks().blow(folder, "split b; lose a to 2; merge a b", seconds=20)
    found = verdict(folder, settle)
    assert (found.valid, found.details["outcomes"]["parked"]) == (valid, 1)


@pytest.mark.parametrize(("applied", "collects", "valid"), [(9, False, False), (8, False, True), (9, True, True)])
def test_replicas_must_agree_at_the_same_index_and_safe_point(folder, applied, collects, valid):
    class Forgets(Regions):
        async def records(self, _route, store, *_):
            self.ground.safe_point += collects
            return ReplicaRecords((applied, 9), {}) if store == "kv2" else await super().records()

    Forgets().blow(folder, "write a", seconds=1)
    assert verdict(folder).valid is valid


@pytest.mark.parametrize(("end", "words"), [(b"", "ends before"), (b"\n", "is damaged")])
def test_a_record_that_is_cut_short_is_unknown(folder, end, words):
    Regions().blow(folder, seconds=5)
    path = STORM_RECORD.path(folder)
    path.write_bytes(path.read_bytes().rpartition(b'"outcome"')[0] + end)
    found = verdict(folder)
    assert found.valid == "unknown"
    assert words in found.note


@pytest.mark.parametrize(("program", "words"), [("idle", "no range healed"), ("lead a 4", "no step")])
def test_a_storm_that_did_nothing_is_unknown(folder, program, words):
    Regions().blow(folder, program, seconds=2)
    assert words in verdict(folder).note


def test_a_merge_counts_once_however_many_stores_log_it(folder):
    Regions().blow(folder, seconds=5)
    folder.logs.mkdir()
    for peer in (1, 2):
        (folder.logs / f"kv{peer}.log").write_text(
            f'["execute CommitMerge"] [index=7] [peer_id={peer}] [region_id=4]\n'
            f'["peer destroy itself"] [peer_id={peer}] [region_id=5]\n'
        )
    assert verdict(folder).details["measured"].endswith("1 merge, 0 more rolled back, 2 replicas destroyed")


@pytest.mark.parametrize(
    ("program", "answer", "valid"),
    [
        ("remove a 2", "served", False),
        ("split b; merge a b", "served", False),
        ("remove a 2", "timeout", True),  # it still exists, and waits for a leader
        ("remove a 2; voter a 2", "served", True),
    ],
)
def test_a_removed_replica_is_an_anomaly_only_if_it_serves(folder, program, answer, valid):
    class Undead(Regions):
        async def read(self, *_):
            return Answer(answer)

    Undead().blow(folder, program, seconds=2)
    found = verdict(folder)
    assert found.valid is valid
    assert {anomaly.name for anomaly in found.anomalies} == (set() if valid else {"serving-removed-replica"})


@pytest.mark.long
def test_drawn_programs_on_sound_regions_are_valid(folder):
    Regions().blow(folder)
    found = verdict(folder)
    assert found.valid is True
    assert found.details["removed"] > 10
