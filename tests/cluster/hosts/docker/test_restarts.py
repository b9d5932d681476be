"""Servers that give up while they start: the harness starts them again, unless a fault holds them down."""

import time

import pytest

from quorumquake.checkers.run.server_exits import ServerExits
from quorumquake.cluster.hosts import exits, servers
from quorumquake.cluster.hosts.docker.engine import NODE
from quorumquake.cluster.hosts.servers import Server
from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.harness.config.docker_options import DockerOptions
from quorumquake.harness.core.errors import EnvironmentFailure
from tests.cluster.virtual_time import in_virtual_time

PANIC = '[FATAL] [server.rs:429] ["failed to get timestamp from PD"] [backtrace="0: x"]'
WRONG = [  # as TiKV and PD report it
    "invalid auto generated configuration file /quorumquake/config.toml, err expected an equals, found an identifier",
    "Near line 1 (last key parsed 'this'): expected key separator '=', but got 'i' instead",
    "toml: cannot load TOML value of type string into a Go integer",
    "unknown flag: --no-such-flag",
]


class Engine:
    """An engine whose servers give up in their first starts, each with a line of its log; None: this start succeeds."""

    version = "29.0.0"

    def __init__(self, **gives_up):
        self.gives_up = {name: list(lines) for name, lines in gives_up.items()}  # by node
        self.running: dict[str, bool] = {}
        self.starts: list[str] = []
        self.log = ""
        self._events = []
        self.api = self

    async def call(self, function, *arguments, **options):
        return function(*arguments, **options)

    def call_blocking(self, function, *arguments, **options):
        return function(*arguments, **options)

    def start(self, container):
        node = container.rpartition("-")[2]
        if self.running.get(node):
            return
        self.starts.append(node)
        self._event("start", node)
        left = self.gives_up.get(node)
        line = left.pop(0) if left else None
        self.running[node] = line is None
        if line is not None:
            self.log = line
            self._event("die", node, exitCode="1")

    def kill(self, container, _signal):
        node = container.rpartition("-")[2]
        self.running[node] = False
        self._event("die", node, exitCode="137")

    def inspect_container(self, container):
        running = self.running.get(container.rpartition("-")[2], False)
        return {"State": {"Running": running, "Paused": False, "Pid": int(running), "ExitCode": 1}}

    def logs(self, _container, **_):
        return self.log.encode()

    def _event(self, action, node, **attributes):
        actor = {"ID": node, "Attributes": {NODE: node, **attributes}}
        self._events.append({"Action": action, "Actor": actor, "timeNano": time.time_ns()})

    def events(self, since, _until, _filters, decode):
        assert decode
        return [event for event in self._events if event["timeNano"] >= int(since.replace(".", ""))]


class Pd:
    """PD, which elects a leader after so many questions."""

    def __init__(self, elects_after=0):
        self.elects_after = elects_after

    async def leader(self):
        self.elects_after -= 1
        return "pd1" if self.elects_after < 0 else None


def made(monkeypatch, engine, pd=None, tidb=0):
    """A cluster with one member of PD and one store, and its restarts."""
    monkeypatch.setattr(exits, "RESTART_AFTER_NS", 0)

    async def answers(node):
        return engine.running.get(node.name, False)

    monkeypatch.setattr(Server, "answers", answers)
    options = DockerOptions(pd=1, kv=1, tidb=tidb, pd_image="pd", kv_image="kv", version="1", subnet="198.18.0.0/24")
    cluster = DockerCluster(engine, ClusterLayout.of("test", options), "existing")
    cluster.api.leader = (pd or Pd()).leader
    return cluster


@pytest.mark.parametrize("log", [PANIC, "killed"])
def test_a_store_that_gives_up_after_a_fault_is_started_until_it_serves(monkeypatch, log):
    engine = Engine(kv1=[log, log])
    cluster = made(monkeypatch, engine)
    evidence = in_virtual_time(cluster.faults.start("kv1"))
    assert evidence.verified
    assert evidence.measured["answers"] is True
    assert engine.starts == ["kv1"] * 3
    (found,) = in_virtual_time(cluster.find_exits(0))
    assert (found.node, found.failed_starts, found.recovered) == ("kv1", 2, True)


def test_a_store_that_had_served_before_a_fault_may_give_up_after_it(monkeypatch):
    engine = Engine(kv1=[None, PANIC])
    cluster = made(monkeypatch, engine)

    async def main():
        await cluster.faults.start("kv1")
        await cluster.faults.kill("kv1")
        evidence = await cluster.faults.start("kv1")
        assert evidence.verified
        assert engine.starts == ["kv1"] * 3

    in_virtual_time(main())


def test_a_store_starts_when_pd_hands_out_timestamps(monkeypatch):
    pd = Pd(elects_after=3)
    engine = Engine()
    cluster = made(monkeypatch, engine, pd)
    in_virtual_time(cluster.faults.start("kv1"))
    assert pd.elects_after == -1
    # PD itself waits for nothing.
    in_virtual_time(cluster.faults.start("pd1"))
    assert pd.elects_after == -1
    assert engine.starts == ["kv1", "pd1"]


def test_a_store_that_gave_up_waits_for_pd(monkeypatch):
    engine = Engine(kv1=[PANIC])
    cluster = made(monkeypatch, engine)

    async def main():
        await cluster.servers["kv1"].order("start")
        cluster.api.leader = Pd(elects_after=2).leader
        for starts in (1, 1, 2):
            await cluster.find_exits(0)
            assert len(engine.starts) == starts

    in_virtual_time(main())


def test_a_fault_holds_a_server_down_that_gave_up_before(monkeypatch):
    engine = Engine(kv1=[PANIC, PANIC])
    cluster = made(monkeypatch, engine)

    async def main():
        await cluster.servers["kv1"].order("start")
        evidence = await cluster.faults.kill("kv1")
        assert evidence.verified
        for _ in range(3):
            await cluster.find_exits(0)
        assert engine.starts == ["kv1"]
        assert (await cluster.faults.start("kv1")).verified  # the fault ends
        assert engine.starts == ["kv1"] * 3

    in_virtual_time(main())


@pytest.mark.parametrize(("signal", "cause", "starts"), [("SIGSEGV", "crash", 2), ("SIGKILL", "other", 1)])
def test_a_server_that_ends_after_it_has_served_is_started_again_only_if_it_crashed(monkeypatch, signal, cause, starts):
    engine = Engine()
    cluster = made(monkeypatch, engine)

    async def main():
        await cluster.faults.start("kv1")
        engine.log = PANIC if cause == "crash" else ""
        engine.kill("qq-test-kv1", signal)
        (found,) = [await cluster.find_exits(0) for _ in range(3)][-1]
        assert (found.cause, found.failed_starts, found.restarted is None) == (cause, 0, starts == 1)
        assert engine.starts == ["kv1"] * starts

    in_virtual_time(main())


def check_start(cluster, attempts=20):
    """Let the cluster start as far as its servers do; return what was reported."""
    said = []

    async def main():
        await cluster.servers["kv1"].order("start")
        for _ in range(attempts):
            await cluster.servers.check(said.append)

    in_virtual_time(main())
    return said


def test_a_cluster_whose_server_gives_up_starts_nevertheless(monkeypatch):
    engine = Engine(kv1=[PANIC, PANIC])
    assert [line.split()[:2] for line in check_start(made(monkeypatch, engine))] == [["warning:", "kv1"]] * 2
    assert engine.starts == ["kv1"] * 3


def test_a_cluster_does_not_start_if_a_server_gives_up_for_a_minute(monkeypatch):
    monkeypatch.setattr(servers, "START_S", 0)
    with pytest.raises(EnvironmentFailure) as failure:
        check_start(made(monkeypatch, Engine(kv1=[PANIC + "x" * 40_000] * 50)))
    assert str(failure.value).startswith("kv1 did not start")
    assert len(str(failure.value)) < 1000


@pytest.mark.parametrize("line", WRONG)
def test_a_wrong_configuration_is_reported_at_once(monkeypatch, line):
    with pytest.raises(EnvironmentFailure) as failure:
        check_start(made(monkeypatch, Engine(kv1=[line] * 50)), attempts=1)
    assert str(failure.value).endswith(line)


def test_a_tidb_that_cannot_reach_pd_at_its_start_has_not_crashed_but_one_that_panics_later_has(monkeypatch):
    fatal = '[FATAL] [terror.go:309] ["unexpected error"] [error="[pd] failed to get cluster id"] [stack="main.main"]'
    engine = Engine(tidb1=[fatal, fatal])
    cluster = made(monkeypatch, engine, tidb=1)
    assert in_virtual_time(cluster.faults.start("tidb1")).measured["answers"]
    assert ServerExits(in_virtual_time(cluster.find_exits(0))).judge([]).valid is True

    # No poll has seen this process serve, so its log must show that.
    engine.running["tidb1"] = False
    engine.log = '[INFO] [server.go:315] ["server is running MySQL protocol"]\npanic: runtime error: index out of range'
    engine._event("start", "tidb1")
    engine._event("die", "tidb1", exitCode="2")
    (crash,) = ServerExits(in_virtual_time(cluster.find_exits(0))).judge([]).anomalies
    assert (crash.name, crash.about.node) == ("server-crash", "tidb1")
