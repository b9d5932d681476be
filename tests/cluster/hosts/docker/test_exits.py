"""Why a server ended: panics as TiKV and PD log them, and exits that are no fault of theirs."""

import asyncio
import math
import time
from functools import partial

import pytest

from quorumquake.cluster.hosts.docker.engine import NODE
from quorumquake.cluster.hosts.docker.events import find_events
from quorumquake.cluster.hosts.exits import ExitFinder, OrderedStops, explain_exit
from quorumquake.cluster.tikv.profile import TikvProfile
from quorumquake.harness.core.time import SECOND

PROFILE = TikvProfile(None)
INFO = '[2026/08/22 10:00:01.000 +00:00] [INFO] [peer.rs:5111] ["leader changed"] [lease=None]'
TIKV = (
    '[2026/08/22 10:00:02.000 +00:00] [FATAL] [lib.rs:563] ["monotonic time jumped back, 12 s"] '
    '[backtrace="   0: tikv_util::set_panic_hook::{{closure}}\\n"] [location=src/time.rs:9] [thread_name=apply-0]'
)
TIKV_JSON = '{"time":"2026","level":"FATAL","caller":"lib.rs:563","message":"oops","backtrace":"0: x"}'
PD = '[2026/08/22 10:00:02.000 +00:00] [FATAL] [log.go:85] [panic] [recover="nil map"] [stack="main.go:1"]'
GO = ["panic: assignment to entry in nil map", "", "goroutine 1 [running]:", "main.main()", "\t/go/main.go:7"]
CONFIGURATION = '[2026/08/22 10:00:02.000 +00:00] [FATAL] [setup.rs:312] ["invalid configuration: ..."]'
FULL = TIKV.replace("monotonic time jumped back, 12 s", "raft log: IO error: No space left on device")


@pytest.mark.parametrize(
    ("code", "log", "cause"),
    [
        (1, [INFO, TIKV, INFO], "crash"),
        (1, [TIKV_JSON], "crash"),
        (1, [PD], "crash"),
        (2, [INFO, *GO], "crash"),
        (134, [INFO], "crash"),  # an abort in native code, with a message that nobody knows
        (139, [], "crash"),
        (137, [INFO], "other"),
        (1, [INFO, CONFIGURATION], "other"),
        (1, [INFO, FULL], "other"),
        (2, ["fatal error: runtime: out of memory", *GO[1:]], "other"),
        (134, ["memory allocation of 4096 bytes failed"], "other"),
        (0, [INFO], "other"),
        (1, [], "other"),
    ],
)
def test_a_crash_is_a_panic_or_a_signal_of_the_processor(code, log, cause):
    assert explain_exit(code, log, PROFILE)[0] == cause


def test_the_lines_of_an_exit_begin_at_the_panic():
    rest = [INFO] * 50
    assert explain_exit(1, [INFO, TIKV, *rest], PROFILE)[1] == [TIKV, *rest[:9]]
    assert explain_exit(137, [TIKV.replace("FATAL", "INFO"), *rest], PROFILE)[1] == rest[:10]


SERVES = '[2026/08/22 10:00:01.000 +00:00] [INFO] [server.rs:422] ["TiKV is ready to serve"]'
NO_LEADER = TIKV.replace("monotonic time jumped back, 12 s", "failed to get timestamp from PD: not leader")


class Events:
    """An engine that reports these events and has one log. As from API 1.52, only ``Actor`` has the id."""

    def __init__(self, events, log=b"", *, later_lines=0):
        self._later_lines = later_lines
        self._events = events
        self._log = log
        self.api = self

    def call_blocking(self, function, *arguments, **options):
        return function(*arguments, **options)

    def events(self, since, until, _filters, decode):
        assert decode
        for at, action, node, code in self._events:
            if float(since) <= at <= float(until):
                attributes = {NODE: node, "image": "pingcap/tikv"} | (
                    {"exitCode": str(code)} if action == "die" else {}
                )
                event = {
                    "Type": "container",
                    "Action": action,
                    "Actor": {"ID": f"id of {node}", "Attributes": attributes},
                }
                yield {**event, "scope": "local", "time": at, "timeNano": round(at * SECOND)}

    def logs(self, container, *, tail, **_):
        assert container.startswith("id of kv")
        lines = self._log.splitlines(keepends=True)  # the engine takes the tail first, and then filters by the time
        return b"".join(lines[max(0, len(lines) + self._later_lines - tail) :])


def watching(engine, stops):
    return ExitFinder(partial(find_events, engine, "test"), stops, PROFILE)


async def find(events, stops, log=SERVES, **engine):
    watch = watching(Events(events, log.encode(), **engine), stops)
    watch._since = watch._begin = 0
    await watch.look()
    found = watch.found(0)
    await watch.look()
    assert watch.found(0) == found  # no event counts twice
    return found


def ordered(monkeypatch, *periods):
    """Orders of the harness to stop kv1, each with its begin and its end in s."""
    stops = OrderedStops()
    for begin, end in periods:
        monkeypatch.setattr(time, "time_ns", lambda begin=begin: begin * SECOND)
        stops.begin("kv1")
        stops.begin("kv1")  # asked twice
        if end < math.inf:
            monkeypatch.setattr(time, "time_ns", lambda end=end: end * SECOND)
            stops.end("kv1")
    monkeypatch.setattr(time, "time_ns", lambda: 100 * SECOND)
    return stops


def test_only_exits_that_the_harness_has_ordered_are_expected(monkeypatch):
    async def check():
        stops = ordered(monkeypatch, (10, 20), (30, math.inf))
        events = [(11, "die", "kv1", 137), (21, "start", "kv1", 0), (31, "die", "kv1", 0)]
        assert await find(events, stops) == []
        # The same exits without the orders; the first one was undone.
        found = await find(events, OrderedStops())
        assert [(each.time, each.restarted) for each in found] == [(11 * SECOND, 21 * SECOND), (31 * SECOND, None)]
        # It dies right after the nemesis has started it, or before the nemesis could kill it.
        for at in (9, 22):
            assert [each.time for each in await find([(at, "die", "kv1", 137)], stops)] == [at * SECOND]
        # It panics when it is asked to stop.
        panic = f"{SERVES}\n{TIKV}"
        assert await find([(12, "die", "kv1", 1)], stops) == []
        assert [each.cause for each in await find([(12, "die", "kv1", 1)], stops, panic)] == ["crash"]

    asyncio.run(check())


def test_failed_starts_in_a_row_are_one_entry_until_the_server_serves(monkeypatch):
    monkeypatch.setattr(time, "time_ns", lambda: 100 * SECOND)

    async def check():
        events = [(5, "die", "kv1", 137), (6, "start", "kv1", 0), (7, "die", "kv1", 1), (8, "start", "kv1", 0)]
        watch = watching(Events(events, NO_LEADER.encode()), OrderedStops())
        watch._since = watch._begin = 0
        await watch.look()
        (found,) = watch.found(0)
        assert (found.failed_starts, found.time, found.restarted, found.exit_code) == (2, 5 * SECOND, None, 1)
        assert found.lines == [NO_LEADER]
        assert watch.given_up() == set()  # it is starting
        watch.note_service("kv1")
        (found,) = watch.found(0)
        assert found.recovered
        assert found.restarted == 8 * SECOND
        # Now it has served, and a panic is a crash.
        events.append((101, "die", "kv1", 1))
        monkeypatch.setattr(time, "time_ns", lambda: 102 * SECOND)
        await watch.look()
        assert [(each.failed_starts, each.cause) for each in watch.found(0)] == [(2, "crash"), (0, "crash")]
        assert watch.given_up() == set()

    asyncio.run(check())


def test_a_server_is_started_again_a_second_after_it_gave_up(monkeypatch):
    async def check():
        watch = watching(Events([(50, "die", "kv1", 1)], NO_LEADER.encode()), OrderedStops())
        watch._since = watch._begin = 0
        found = []
        for now in (50.5, 51.5):
            monkeypatch.setattr(time, "time_ns", lambda now=now: int(now * SECOND))
            await watch.look()
            found.append(watch.given_up())
        assert found == [set(), {"kv1"}]

    asyncio.run(check())


@pytest.mark.parametrize(("goroutines", "later_lines"), [(10_000, 0), (10_000, 30), (1, 20_000)])
def test_a_panic_is_found_before_many_stacks_and_the_log_of_a_restart(goroutines, later_lines):
    log = f"{SERVES}\nSIGABRT: abort\n" + "goroutine 7 [select]:\nmain.wait()\n" * goroutines
    (found,) = asyncio.run(find([(12, "die", "kv1", 2)], OrderedStops(), log, later_lines=later_lines))
    assert (found.cause, found.lines[0]) == ("crash", "SIGABRT: abort")


@pytest.mark.parametrize("length", [520, 550, 40_000])
def test_the_place_of_a_panic_survives_a_long_backtrace(length):
    place = "[location=components/raftstore/src/store/peer.rs:1234] [thread_name=apply-0]"
    (line,) = explain_exit(1, [f'[FATAL] [lib.rs:563] ["oops"] [backtrace="{"x" * length}"] {place}'], PROFILE)[1]
    assert len(line) < 1300
    assert line.endswith(place)


@pytest.mark.parametrize(("between", "is_joined"), [([INFO] * 12, True), ([INFO, TIKV], False)])
def test_a_panic_gets_its_place_back_if_another_logger_has_torn_its_line(between, is_joined):
    torn = f'[FATAL] [lib.rs:563] ["oops"] [backtrace="{"x" * 9000}{INFO}'
    rest = '  47: __clone"] [location=src/peer.rs:496] [thread_name=apply-0]'
    line = explain_exit(1, [torn, *between, rest], PROFILE)[1][0]
    assert line.endswith(" [location=src/peer.rs:496] [thread_name=apply-0]") == is_joined
