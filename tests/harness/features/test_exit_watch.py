"""The watch over the servers of a run: whatever goes wrong in it shows in the list of exits."""

import asyncio
import time

import pytest

from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.features import exits as exit_watch
from quorumquake.harness.features.exits import ExitWatch
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.stored.exits import read_exits
from tests.harness.features.alone import alone, during_run

CRASH = ServerExit(5, "kv1", 1, "crash", ["panic"])
FAILING = ServerExit(6, "kv2", 1, "other", ["no leader"], failed_starts=2)


class Answers:
    """A cluster that gives these answers about its exits, the last one for ever."""

    def __init__(self, *answers):
        self.answers = list(answers)

    async def find_exits(self, _origin_ns):
        answer = self.answers.pop(0) if len(self.answers) > 1 else self.answers[0]
        if isinstance(answer, Exception):
            raise answer
        return answer


def watch(monkeypatch, path, cluster, *, started_s_ago=0, looks=5):
    """Watch the cluster for some looks; return the sentences that were reported."""
    monkeypatch.setattr(exit_watch, "EVERY_S", 0)
    said = []

    async def main():
        origin_ns, folder = time.time_ns() - started_s_ago * SECOND, RunFolder(path.parent)
        async with during_run(alone(ExitWatch, cluster=cluster, folder=folder, say=said.append), origin_ns=origin_ns):
            for _ in range(10 * looks):
                await asyncio.sleep(0)

    asyncio.run(main())
    return said


@pytest.mark.parametrize("error", [KeyError("id"), EnvironmentFailure("the Docker engine does not answer any more")])
def test_exits_that_cannot_be_found_any_more_are_recorded_as_a_gap(tmp_path, monkeypatch, error):
    said = watch(monkeypatch, tmp_path / "exits.json", Answers([CRASH], error))
    crash, gap = read_exits(tmp_path / "exits.json")
    assert crash == CRASH
    assert gap.cause == "unwatched"
    assert str(error) in gap.lines[0]
    assert [sentence for sentence in said if "could not watch" in sentence] == [gap.describe()]


def test_an_error_that_passes_leaves_no_gap(tmp_path, monkeypatch):
    assert watch(monkeypatch, tmp_path / "exits.json", Answers(KeyError("id"), KeyError("id"), [CRASH])) == [
        CRASH.describe(),
        "panic",
    ]
    assert read_exits(tmp_path / "exits.json") == [CRASH]


def test_a_cluster_without_visible_exits_has_no_file(tmp_path, monkeypatch):
    assert watch(monkeypatch, tmp_path / "exits.json", Answers(None)) == []
    assert not (tmp_path / "exits.json").exists()


@pytest.mark.parametrize(("started_s_ago", "late"), [(30, False), (90, True)])
def test_a_server_that_does_not_start_within_a_minute_is_reported(tmp_path, monkeypatch, started_s_ago, late):
    said = watch(monkeypatch, tmp_path / "exits.json", Answers([FAILING]), started_s_ago=started_s_ago)
    assert (FAILING.describe() in said[0], "60 s" in said[0], said[1:]) == (True, late, ["no leader"])


def test_equal_failures_are_reported_once_for_each_server_and_all_are_recorded(tmp_path, monkeypatch):
    def crash(at, node, place):
        line = f'[10:00:{at}] [FATAL] [lib.rs:5] ["no region {at}"] [backtrace="0: x"] [location=a.rs:{place}]'
        return ServerExit(at, node, 1, "crash", [line, "[INFO] more"], restarted=at + 1)

    exits = [*(crash(at, "kv1", 1) for at in range(10, 40)), crash(41, "kv2", 1), crash(42, "kv1", 2)]
    assert watch(monkeypatch, tmp_path / "exits.json", Answers(exits[:1], exits)) == [
        exits[0].describe(),
        '[10:00:10] [FATAL] [lib.rs:5] ["no region 10"] [location=a.rs:1]',
        exits[-2].describe(),
        exits[-1].describe(),
        '[10:00:42] [FATAL] [lib.rs:5] ["no region 42"] [location=a.rs:2]',
    ]
    assert read_exits(tmp_path / "exits.json") == exits
