"""The nemesis's client: targets, evidence, errors and the journal."""

import msgspec
import pytest

from quorumquake.cluster.api import Evidence
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.history.run_folder import Journal, open_entries
from quorumquake.nemesis.journal_healing import effects_in


@pytest.fixture
def nemesis(cluster):
    return cluster.nemesis()


def test_completions_have_targets_and_evidence(cluster, nemesis):
    start = cluster.run(nemesis.do("start-pause", id=1, on="one", nodes=["kv1"]))
    assert start.type == INFO
    assert start.value["targets"] == ["kv1"]
    assert start.value["evidence"] == {"verified": True, "measured": {"state": "paused", "answers": False}}
    stop = cluster.run(nemesis.do("stop-pause", id=1))
    assert stop.value == {
        "id": 1,
        "targets": ["kv1"],
        "evidence": {"verified": True, "measured": {"state": "running", "answers": True}},
    }


def test_the_invocation_does_not_change(cluster, nemesis):
    invocation = Op(-1, 0, NEMESIS, INFO, "start-pause", {"id": 1, "on": "one", "nodes": ["kv1"]})
    before = msgspec.json.encode(invocation)
    cluster.run(nemesis.invoke(invocation))
    assert msgspec.json.encode(invocation) == before


def test_the_next_node_of_the_same_role_replaces_a_dead_target(cluster, nemesis):
    cluster.run(nemesis.do("start-kill", id=1, on="one", nodes=["kv5"]))
    assert cluster.run(nemesis.do("start-pause", id=2, on="one", nodes=["kv5"])).value["targets"] == ["kv1"]


def test_a_node_of_the_other_role_replaces_the_target_if_its_role_is_down(cluster, nemesis):
    stores = [name for name in cluster.servers if name.startswith("kv")]
    cluster.run(nemesis.do("start-kill", id=1, on="all", nodes=stores))
    assert cluster.run(nemesis.do("start-pause", id=2, on="stores", nodes=stores)).value["targets"] == ["pd1"]


def test_a_second_attempt_first_undoes_the_first(cluster, nemesis):
    cluster.run(nemesis.do("start-pause", id=1, on="one", nodes=["kv1"]))
    cluster.run(nemesis.do("start-pause", id=1, on="one", nodes=["kv2"]))
    assert cluster.abnormal() == ["kv2 is paused"]
    cluster.run(nemesis.do("stop-pause", id=1))
    assert cluster.abnormal() == []


def test_a_fault_without_a_possible_target_is_an_error(cluster, nemesis):
    everything = list(cluster.servers)
    cluster.run(nemesis.do("start-kill", id=1, on="all", nodes=everything))
    done = cluster.run(nemesis.do("start-pause", id=2, on="one", nodes=["kv1"]))
    assert done.value["error"] == done.error
    assert "down" in done.error
    assert done.value["evidence"]["verified"] is False
    assert cluster.run(nemesis.do("stop-pause", id=2)).error is None


def test_the_drawn_node_is_used_if_there_is_no_leader(cluster, nemesis):
    done = cluster.run(nemesis.do("start-partition", id=1, shape="alone", on="pd-leader", nodes=["pd2"]))
    assert done.value["targets"] == ["pd2"]
    assert {"pd2" in link for link in cluster.cut_links()} == {True}


def test_a_fault_can_aim_at_the_store_that_a_partition_cuts_off(cluster, nemesis):
    cluster.run(nemesis.do("start-partition", id=1, shape="alone", on="one", nodes=["kv3"]))
    skew = {"id": 2, "on": "isolated", "key": 0, "nodes": ["kv1"], "offsets_ms": [-20_000]}
    assert cluster.run(nemesis.do("start-clock-skew", skew)).value["targets"] == ["kv3"]


def test_a_store_that_has_lost_only_pd_is_not_the_isolated_one(cluster, nemesis):
    to_pds = {"to": "pds", "to_nodes": ["pd1", "pd2", "pd3"], "direction": "both"}
    cluster.run(nemesis.do("start-partition", id=1, on="one", nodes=["kv3"], direction="in"))
    cluster.run(nemesis.do("start-partition", id=2, on="one", nodes=["kv2"], **to_pds))
    skew = {"id": 3, "on": "isolated", "key": 0, "nodes": ["kv1"], "offsets_ms": [-20_000]}
    assert cluster.run(nemesis.do("start-clock-skew", skew)).value["targets"] == ["kv3"]


def test_transferring_a_missing_leader_is_an_error(cluster, nemesis):
    done = cluster.run(nemesis.do("pd-transfer", id=1))
    assert "no leader" in done.error
    assert done.value["evidence"]["verified"] is False


@pytest.mark.parametrize("f", ["start-split", "begin-kill", "stop-nothing", "nonsense"])
def test_an_unknown_operation_is_an_error(cluster, nemesis, f):
    assert f in cluster.run(nemesis.do(f, id=1)).error


def test_a_fault_is_in_the_journal_before_it_is_injected(cluster, tmp_path):
    path = tmp_path / "faults.journal"
    journal = Journal(path)
    nemesis = cluster.nemesis(journal)
    entries_at_kill: list[str] = []
    cluster.servers["kv1"].on_kill = lambda: entries_at_kill.extend(entry.fault for entry in open_entries(path))
    cluster.run(nemesis.do("start-kill", id=1, on="one", nodes=["kv1"]))
    assert entries_at_kill == ["kill"]
    (entry,) = open_entries(path)
    effects = effects_in(entry)
    assert [effect.resource for effect in effects] == [("process", "kv1")]
    cluster.run(nemesis.do("stop-kill", id=1))
    assert open_entries(path) == []
    journal.close()


def test_a_fault_stays_in_the_journal_until_its_removal_is_verified(docker_like, tmp_path):
    path = tmp_path / "faults.journal"
    journal = Journal(path)
    nemesis = docker_like.nemesis(journal)
    real, states = docker_like.faults.remove_store, ["Offline", "Offline", "Tombstone"]

    async def remove_store(node):
        state = states.pop(0)
        if state == "Tombstone":
            await real(node)
        return Evidence(verified=state == "Tombstone", measured={"state": state})

    docker_like.faults.remove_store = remove_store

    async def main():
        await nemesis.do("start-store-replacement", id=1)
        stop = await nemesis.do("stop-store-replacement", id=1)
        assert stop.value["evidence"] == {"verified": False, "measured": {"state": "Offline"}}
        healing = await nemesis.heal_all()
        assert ["store-replacement 1" in failure for failure in healing.failures] == [True]
        assert [entry.fault for entry in open_entries(path)] == ["store-replacement"]
        assert (await nemesis.heal_all()).failures == []
        assert open_entries(path) == []
        assert docker_like.abnormal() == []

    docker_like.run(main())
    journal.close()


def test_each_attempt_has_its_own_journal_entry(docker_like, tmp_path, monkeypatch):
    path = tmp_path / "faults.journal"
    journal = Journal(path)
    nemesis = docker_like.nemesis(journal)
    kill, start = docker_like.faults.kill, docker_like.faults.start

    async def kill_and_fail(node):
        await kill(node)
        raise OSError("no answer")

    async def start_unseen(node):
        return Evidence(verified=False, measured=(await start(node)).measured)

    async def main():
        with monkeypatch.context() as patch:
            patch.setattr(docker_like.faults, "kill", kill_and_fail)
            patch.setattr(docker_like.faults, "start", start_unseen)
            assert (await nemesis.do("start-kill", id=1, on="one", nodes=["kv1"])).error
        assert docker_like.abnormal() == []  # a start that fails is undone at once
        assert not (await nemesis.do("start-kill", id=1, on="one", nodes=["kv1"])).error
        assert len(open_entries(path)) == 2
        await nemesis.do("stop-kill", id=1)
        assert len(open_entries(path)) == 1
        assert (await nemesis.heal_all()).failures == []
        assert open_entries(path) == []
        assert docker_like.abnormal() == []

    docker_like.run(main())
    journal.close()


def test_a_fault_that_cannot_be_written_to_the_journal_is_not_injected(cluster, tmp_path):
    journal = Journal(tmp_path / "faults.journal")
    journal.close()
    nemesis = cluster.nemesis(journal)
    done = cluster.run(nemesis.do("start-kill", id=1, on="one", nodes=["kv1"]))
    assert "cannot write the faults journal" in done.error
    assert cluster.abnormal() == []
