"""How programs of single requests take turns on one cluster. The model of a store stands for each lane."""

import asyncio
import itertools
from collections import defaultdict
from types import SimpleNamespace

import pytest

from quorumquake.cluster.request_model.store import ModelStore
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.fuzz.sender import Abandoned
from quorumquake.harness.fuzz.requests import lanes as request_lanes
from quorumquake.harness.fuzz.requests import turns as request_turns
from quorumquake.harness.fuzz.requests.lanes import RequestLanes
from quorumquake.harness.fuzz.requests.play import settings_of, store_settings
from quorumquake.harness.records.fuzz.requests import MILLISECOND_TS, after_pause
from tests.support.properties import SEEDS
from tests.support.request_programs import drawn, program_of, trace_on

PUT = "1 begin; 1 write a; 1 prewrite; 1 commit"
PAUSING = f"{PUT}; 0 compact; 2 begin; 2 get a; 0 tick millisecond; 0 wait; 3 begin; 3 get a"


class Bench:
    """Lanes whose senders note each request, with its program's prefix and the settings that the cluster had."""

    def __init__(self, monkeypatch, tmp_path, lanes):
        self.log, self.settings, self.refused = [], {}, set()
        self.max_ts, senders = 0, defaultdict(lambda: FakeSender(self))
        sender = SimpleNamespace(ask=lambda lane, ask: senders[lane].ask(ask))
        monkeypatch.setattr(request_lanes, "Sender", lambda *_: sender)
        monkeypatch.setattr(request_lanes, "facilities_of", lambda _: SimpleNamespace(name_at=str))
        monkeypatch.setattr("quorumquake.cluster.tikv.clients.client_go.fuzz.lanes.go_environment", lambda _: None)
        faults = SimpleNamespace(kill=self.kill, start=lambda _: asyncio.sleep(0))
        self.lanes = RequestLanes(tmp_path / "client", SimpleNamespace(faults=faults), "qq/", lanes)
        self.lanes.connect(["pd"], Access(), tmp_path / "log")

    async def kill(self, _node):
        self.settings = {}

    def run(self, *texts):
        return asyncio.run(self.lanes.run([program_of(text) for text in texts], lambda: False))

    def of_transactions(self):
        return [entry for entry in self.log if not entry.ask.call.islower()]

    def of_steps(self):
        """Return the requests of the steps here, without those that close a program."""
        return [entry for entry in self.log if entry.ask.call in ("KvPrewrite", "KvCommit", "KvGet")]

    def begins(self):
        return [entry for entry in self.log if entry.ask.call == "begin" and entry.prefix in self.prefixes()]

    def prefixes(self):
        return list(dict.fromkeys(entry.prefix for entry in self.of_transactions()))


class FakeSender:
    def __init__(self, bench):
        self.bench, self.prefix, self.stretch, self.offset_ms, self.first_ms = bench, "", None, 0, 0

    async def ask(self, ask):
        await asyncio.sleep(0)  # lets the other lanes go on
        bench = self.bench
        if ask.call == "set":
            bench.settings = bench.settings | ask.request
            return {}
        if ask.call == "begin":
            self.prefix, self.store, self.first_ms = ask.request["prefix"], ModelStore(), 0
            self.store.configure(bench.settings)
        if ask.call in ("begin", "resume"):
            self.stretch, self.offset_ms = len(bench.log), ask.request["floor_ms"] - self.first_ms
        if ask.call == "pause":
            self.first_ms = after_pause(ask.request["clock"]) // MILLISECOND_TS
        ts = ask.request.get("start_version") or ask.request.get("version", 0)
        place = {"prefix": self.prefix, "stretch": self.stretch, "ts": self.offset_ms * MILLISECOND_TS + ts}
        bench.log.append(SimpleNamespace(ask=ask, settings=bench.settings, **place))
        if ask.call in bench.refused:
            raise Abandoned("the region has moved")
        if ask.request.get("use_async_commit") or ask.request.get("try_one_pc"):
            self.store.raise_max_ts(bench.max_ts - self.offset_ms * MILLISECOND_TS)
        answer = self.store.answer(ask)
        if not ask.call.islower():
            bench.max_ts = max(bench.max_ts, self.store.max_ts + self.offset_ms * MILLISECOND_TS)
        return answer | {
            "begin": {"base_ms": self.offset_ms},
            "resume": {"base_ms": self.offset_ms + self.first_ms},
            "restart": {"store": "kv1"},
        }.get(ask.call, {})


@pytest.fixture
def bench_of(monkeypatch, tmp_path):
    return lambda lanes: Bench(monkeypatch, tmp_path, lanes)


def turns(values):
    return [value for value, _ in itertools.groupby(values)]


def test_stretches_run_side_by_side_and_their_timestamps_never_overlap(bench_of):
    bench = bench_of(3)
    assert all(bench.run(*[PAUSING] * 4))
    sent = bench.of_transactions()
    assert len(turns(entry.stretch for entry in sent)) > len({entry.stretch for entry in sent})
    stamped = [entry for entry in bench.log if entry.ask.call in ("KvPrewrite", "KvGet", "KvScan")]
    stamped.sort(key=lambda entry: entry.stretch)
    spans = [[entry.ts for entry in group] for _, group in itertools.groupby(stamped, lambda entry: entry.stretch)]
    assert all(max(earlier) < min(later) for earlier, later in itertools.pairwise(spans))


@pytest.mark.long
def test_a_program_gets_the_same_answers_beside_others_as_alone(bench_of, monkeypatch):
    count = 100 * SEEDS
    programs = [drawn(seed).without(["set"]) for seed in range(count)]
    alone = [trace_on(ModelStore, program) for program in programs]

    def disturbed():
        traces = asyncio.run(bench_of(8).lanes.run(programs, lambda: False))
        return [seed for seed in range(count) if traces[seed] != alone[seed]]

    assert disturbed() == []
    monkeypatch.setattr(request_turns, "steps_with_turn", lambda _: 0)
    assert disturbed()


def test_a_program_that_outruns_its_timestamps_is_dropped_before_it_sends_one(bench_of, monkeypatch):
    monkeypatch.setattr(request_turns, "_STEP_MS", 0)
    bench = bench_of(1)
    assert bench.run(f"{PUT}; {'0 tick millisecond; ' * 20} 2 begin; 2 get a") == [None]
    assert [entry.ask.call for entry in bench.of_steps()] == ["KvPrewrite", "KvCommit"]


@pytest.mark.parametrize("event", ["restart", "safe-point; 0 restart", "safe-point; 0 safe-point"])
def test_a_program_that_disturbs_the_others_runs_alone(bench_of, event):
    bench = bench_of(3)
    assert all(bench.run(PAUSING, PAUSING, f"{PUT}; 0 {event}", PAUSING))
    (prefix,) = {entry.prefix for entry in bench.log if entry.ask.call == event.split()[-1]}
    order = turns(entry.prefix for entry in bench.of_transactions())
    before, after = order[: order.index(prefix)], order[order.index(prefix) + 1 :]
    assert (len({*before}), len({*after}), {prefix, *before} & {*after}) == (2, 1, set())


def test_only_programs_above_a_safe_point_run_while_the_stores_learn_it(bench_of):
    bench = bench_of(3)
    assert all(bench.run(PAUSING, f"{PAUSING}; 0 safe-point; 4 begin; 4 get a", PUT))
    earlier, collecting, later = bench.prefixes()
    assert turns(entry.prefix for entry in bench.log if entry.prefix != later) == [earlier, collecting]
    sent = [(entry.prefix, entry.ask.call) for entry in bench.log]
    assert sent.index((collecting, "MvccGetByKey")) < sent.index((later, "begin")) < sent.index((collecting, "KvScan"))


def test_each_stretch_has_the_settings_of_its_program(bench_of):
    bench, texts = bench_of(2), [PAUSING, f"0 set memory-locks; {PAUSING}", f"{PUT}; 0 restart"]
    assert all(bench.run(*texts))
    wanted = dict(zip(bench.prefixes(), (store_settings(settings_of(program_of(text))) for text in texts), strict=True))
    assert all(entry.settings == wanted[entry.prefix] for entry in bench.of_steps())


def test_an_abandoned_program_gives_the_turn_up_and_its_lane_begins_afresh(bench_of):
    bench = bench_of(1)
    bench.refused.add("KvGet")
    traces = bench.run(PUT, f"{PUT}; 2 begin; 2 get a", PUT, PUT)
    assert [bool(trace) for trace in traces] == [True, False, True, True]
    assert bench.lanes.errors == {"the region has moved": 1}
    assert [entry.ask.request["fresh"] for entry in bench.begins()][1:] == [False, True, False]
    floors = [entry.ask.request["floor_ms"] for entry in bench.begins()]
    assert floors == sorted(set(floors))
