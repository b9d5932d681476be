"""The faults beside the programs of ``fuzz``, in virtual time."""

import asyncio
import itertools
import json

import pytest

from quorumquake.cluster.api import Capability, Evidence
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.fuzz.command import run_fuzz
from quorumquake.harness.fuzz.faults import FAULT_LOG, ProgramFaults
from quorumquake.harness.history.run_folder import JOURNAL, open_entries
from quorumquake.harness.run.plan import make_spec
from quorumquake.nemesis.journal_healing import heal_from_journal
from quorumquake.reports.fuzz.result import FuzzResult
from tests.nemesis.conftest import KEYS, IdleCluster

ALL = "partition,kill,pause"


class Search:
    """Batches of programs that only wait, on idle servers."""

    def __init__(self, folder, nemesis, turns_taken=0):
        self.folder = folder
        self.cluster = IdleCluster()
        self.cluster.clock = self.cluster.loop
        self.cluster.capabilities = lambda: dict.fromkeys(ALL.split(","), Capability(available=True))
        self.faults = ProgramFaults(make_spec("bank", nemesis=nemesis, seed=1), self.cluster, KEYS, turns_taken)

    def batch(self, seconds, each_tenth=lambda: None):
        async def programs():
            for _ in range(round(10 * seconds)):
                await asyncio.sleep(0.1)
                each_tenth()
            return "traces"

        traces, injected = self.cluster.run(self.faults.during(programs, self.folder))
        assert traces == "traces"
        return injected

    def log(self):
        return [json.loads(line) for line in (self.folder / FAULT_LOG).read_text().splitlines()]

    def open_entries(self):
        return open_entries(self.folder / JOURNAL)


async def refuse(*_):
    raise OSError("no answer")


@pytest.mark.parametrize(
    ("seconds", "kinds", "code"), [(0.5, 0, ExitCode.UNKNOWN), (2, 1, ExitCode.VALID), (60, 2, ExitCode.VALID)]
)
def test_faults_take_turns_and_end_with_the_programs(tmp_path, seconds, kinds, code):
    search = Search(tmp_path, "kill,pause")
    injected = search.batch(seconds)
    result = FuzzResult("docker", 1, "", "fail", [], drawn=1, judged=1, steps={"put": 1}, faults={"kill": 0})
    result.add_faults(injected.verified)
    result.conclude((), client_ended=False)
    assert (len(injected.verified), result.exit_code, injected.failure) == (kinds, code, "")
    assert (tmp_path / FAULT_LOG).exists() == bool(kinds)
    assert search.cluster.abnormal() == search.open_entries() == []
    assert search.cluster.clock.now() < (seconds + 1) * SECOND  # the end of a batch waits for no planned time


def test_the_log_has_the_start_and_the_stop_of_each_fault(tmp_path):
    search = Search(tmp_path, ALL)
    search.batch(30)
    log = search.log()
    assert [(entry["f"], entry["id"], entry["targets"]) for entry in log] == [
        ("start-partition", 1, ["kv4"]),
        ("stop-partition", 1, ["kv4"]),
        ("start-kill", 2, ["kv1", "kv2", "kv4"]),
        ("stop-kill", 2, ["kv1", "kv2", "kv4"]),
        ("start-pause", 3, ["pd3"]),
        ("stop-pause", 3, ["pd3"]),
    ]
    assert list(log[2]) == ["f", "epoch_ns", "id", "on", "nodes", "targets", "evidence"]
    assert list(log[3]) == ["f", "epoch_ns", "id", "targets", "evidence"]


def test_short_batches_and_a_continued_search_go_on_with_the_next_kind(tmp_path):
    search = Search(tmp_path, ALL)
    batches = [search.batch(seconds) for seconds in (1.5, 0.5, 1.5)]
    batches.append(Search(tmp_path, ALL, turns_taken=2).batch(1.5))
    assert [batch.verified for batch in batches] == [{"partition": 1}, {}, {"kill": 1}, {"pause": 1}]


@pytest.mark.long
@pytest.mark.parametrize("restart_s", [0, 20])
def test_faults_are_short_and_the_cluster_recovers_between_them_even_after_a_slow_restart(tmp_path, restart_s):
    search = Search(tmp_path, "kill,pause")
    start = search.cluster.faults.start

    async def start_slowly(node):
        evidence = await start(node)
        await asyncio.sleep(restart_s)
        return evidence

    search.cluster.faults.start = start_slowly
    seen = []
    search.batch(150, lambda: seen.append(tuple(entry.fault for entry in search.open_entries())))
    spans = [(kinds, len(list(tenths)) / 10) for kinds, tenths in itertools.groupby(seen)][1:-1]
    assert {kinds for kinds, _ in spans} == {(), ("kill",), ("pause",)}
    assert all(1.9 <= seconds <= 6.1 for kinds, seconds in spans if kinds == ("pause",))
    assert all(seconds >= 8 for kinds, seconds in spans if not kinds)


def test_a_kind_that_always_fails_leaves_the_others_their_turns(tmp_path):
    search = Search(tmp_path, "kill,pause")
    search.cluster.faults.kill = refuse
    injected = search.batch(20)
    assert (injected.verified, injected.failure) == ({"pause": 1}, "")
    assert "no answer" in search.log()[0]["error"]


@pytest.mark.parametrize("resume", [refuse, lambda _: asyncio.sleep(0, Evidence(verified=False))])
@pytest.mark.parametrize("seconds", [2, 60])
def test_a_fault_that_stays_is_a_failure_and_the_last_one(tmp_path, resume, seconds):
    search = Search(tmp_path, "pause")
    search.cluster.faults.resume = resume
    injected = search.batch(seconds)
    assert "could not be undone" in injected.failure
    assert injected.verified == {"pause": 1}
    assert [entry.fault for entry in search.open_entries()] == ["pause"]


def test_a_stop_that_fails_once_is_no_failure(tmp_path):
    search = Search(tmp_path, "pause")
    faults = search.cluster.faults

    async def refuse_once(_):
        del faults.resume
        await refuse()

    faults.resume = refuse_once
    injected = search.batch(20)
    assert (injected.verified, injected.failure, search.cluster.abnormal()) == ({"pause": 2}, "", [])


def test_an_error_of_the_programs_leaves_no_fault(tmp_path):
    search = Search(tmp_path, "kill")

    def fail_under_a_fault():
        if search.cluster.abnormal():
            raise KeyError

    with pytest.raises(KeyError):
        search.batch(5, fail_under_a_fault)
    assert search.cluster.abnormal() == []


@pytest.mark.parametrize("nemesis", ALL.split(","))
def test_the_journal_heals_the_fault_of_a_harness_that_died(tmp_path, nemesis):
    search = Search(tmp_path, nemesis)
    cluster = search.cluster

    async def heal_under_the_fault():
        await asyncio.sleep(2)
        assert cluster.abnormal()
        healing = await heal_from_journal(search.open_entries(), cluster.faults, lambda _: None)
        return healing.failures, cluster.abnormal()

    assert cluster.run(search.faults.during(heal_under_the_fault, tmp_path))[0] == ([], [])


@pytest.mark.parametrize(("name", "verified"), [(JOURNAL, {}), (FAULT_LOG, {"kill": 1})])
def test_a_file_that_cannot_be_written_is_a_failure_and_ends_the_faults(tmp_path, name, verified):
    (tmp_path / name).mkdir()
    search = Search(tmp_path, "kill")
    injected = search.batch(60)
    assert injected.failure.startswith("cannot ")
    assert (injected.verified, search.cluster.abnormal()) == (verified, [])


@pytest.mark.parametrize(
    ("typed", "hint"),
    [
        ({"nemesis": ("raft",)}, "choose partition"),
        ({"nemesis": ("kill",), "cluster": "pd://127.0.0.1:1"}, "--cluster docker"),
    ],
)
def test_other_faults_and_other_clusters_are_refused(typed, hint):
    with pytest.raises(UsageError, match=hint):
        run_fuzz(None, typed)
