"""Failpoints from the nemesis to the verdict, on a store that imitates TiKV's page /fail and the crate ``fail``."""

import asyncio
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

from quorumquake.checkers.run.coverage import Coverage, Shown
from quorumquake.cluster.api import Failpoint
from quorumquake.cluster.hosts.cluster import HostCluster
from quorumquake.cluster.hosts.host import ServerState
from quorumquake.cluster.tikv.faults import failpoints
from quorumquake.cluster.tikv.faults.failpoints import StoreFailpoints, actions_of
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.op import HEAL_ALL, INFO, NEMESIS, Op
from quorumquake.harness.history.faults import read_faults
from quorumquake.harness.history.run_folder import Journal, open_entries
from quorumquake.nemesis.client import NemesisClient
from quorumquake.nemesis.journal_healing import heal_from_journal
from quorumquake.nemesis.schedule import Schedule
from tests.support.ports import free_port

ACTION = re.compile(r"(?:\d+%)?(?:(\d+)\*)?(sleep|return|print|panic)(?:\((.*)\))?")
SPLIT, SAVE = "apply_before_split", "raft_before_save"


class Page(BaseHTTPRequestHandler):
    def answer(self):
        store, name = self.server.store, self.path.removeprefix("/fail/")
        body = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        if store.has_failpoints and self.command == "PUT":
            store.points[name], store.used[name] = body, []
        elif self.command == "DELETE":
            store.points.pop(name, None)
        self.send_response(200 if store.has_failpoints else 404)
        self.end_headers()
        self.wfile.write("\n".join(f"{name}={actions}" for name, actions in store.points.items()).encode())

    do_GET = do_PUT = do_DELETE = answer  # noqa: N815

    def log_message(self, *_):
        pass


class Store:
    """A host, and the harness around it."""

    name, role, address, port = "kv1", "tikv", "127.0.0.1", 0

    def __init__(self, status_port, journal):
        self.status, self.has_failpoints = "running", True
        self.points, self.used, self.log, self.ops = {}, {}, [], []
        self.cluster = HostCluster([self])
        self.failpoints = StoreFailpoints(self.cluster.servers, self.read_log, status_port)
        self.cluster.faults.parts += (self.failpoints,)
        self.nemesis = NemesisClient(self.cluster, Schedule(()), (), (), journal)

    async def state(self):
        return ServerState(self.status)

    async def read_log(self, _node, _since_ns):
        return "\n".join(self.log).encode()

    def visit(self, name):
        """Let a thread pass a point, with the luck to meet every probability. Return what it does."""
        for action in self.points[name].split("->"):
            most, task, argument = ACTION.fullmatch(action).groups()
            if most is None or self.used[name].count(action) < int(most):
                self.used[name].append(action)
                self.log += [argument] if task in ("print", "panic") else []
                return task
        return None

    def do(self, f, number=1, points=(SPLIT, SAVE)):
        plan = {"id": number, "on": "one", "nodes": ["kv1"], "points": points, "sleep_ms": 9}
        op = Op(0, 0, NEMESIS, INFO, f, {} if f == HEAL_ALL else plan)
        self.ops += [op, asyncio.run(self.nemesis.invoke(op))]
        return self.ops[-1]

    def coverage(self):
        kinds = {"failpoints": ("failpoint-delay", "failpoint-panic")}
        shown = Shown(main=100, final=100, operations=200, overlapped=True)
        return Coverage(0, 0, kinds).judge(shown, read_faults(self.ops, 0))


@pytest.fixture
def store(tmp_path):
    with ThreadingHTTPServer(("127.0.0.1", 0), Page) as server:
        journal = Journal(tmp_path / "journal")
        server.store = Store(server.server_port, journal)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        yield server.store
        server.shutdown()
        journal.close()


@pytest.mark.parametrize("end", ["stop-failpoint-delay", HEAL_ALL])
def test_a_point_counts_only_after_it_has_delayed_a_thread(store, end):
    store.do("start-failpoint-delay")
    assert [store.visit(SAVE) for _ in range(3)] == ["sleep", "print", "sleep"]
    store.do(end)
    (fault,) = read_faults(store.ops, 0)
    assert fault.verified
    assert fault.removal == {"fired": {"kv1": [SAVE]}}
    assert store.points == {}


@pytest.mark.parametrize("end", ["stop-failpoint-panic", HEAL_ALL])
def test_a_fault_that_never_fired_neither_counts_nor_spoils_the_run(store, end):
    store.do("start-failpoint-panic")
    store.do(end)
    assert store.coverage().valid == "unknown"
    store.do("start-failpoint-panic", 2)
    assert store.visit(SPLIT) == "panic"
    store.do(end, 2)
    assert store.coverage().valid is True
    assert store.coverage().details["faults"] == {"failpoints": {"tried": 2, "verified": 1}}


def test_a_paused_store_keeps_its_fault_until_the_healing(store, tmp_path):
    store.do("start-failpoint-delay")
    store.status = "paused"
    assert "paused" in store.do("stop-failpoint-delay").error
    assert open_entries(tmp_path / "journal")
    store.status = "running"
    assert not store.do(HEAL_ALL).error
    assert (store.points, open_entries(tmp_path / "journal")) == ({}, [])


def test_faults_that_overlap_do_not_undo_each_other(store):
    store.do("start-failpoint-delay")
    store.do("start-failpoint-panic", 2, [SAVE])
    store.do("stop-failpoint-delay")
    assert (list(store.points), store.visit(SAVE)) == ([SAVE], "panic")


def test_no_fault_relies_on_a_store_that_may_panic(store):
    store.do("start-failpoint-panic")
    assert "down already" in store.do("start-pause", 2).error


def test_the_journal_undoes_the_points_of_a_dead_harness(store, tmp_path):
    store.do("start-failpoint-delay")
    fresh = StoreFailpoints(store.cluster.servers, store.read_log, store.failpoints._port)
    healing = asyncio.run(heal_from_journal(open_entries(tmp_path / "journal"), fresh, lambda _: None))
    assert (healing.failures, store.points) == ([], {})


def test_heal_finds_our_points_and_leaves_those_of_the_user(store):
    store.points = {SAVE: actions_of(Failpoint(SAVE, "return"), "kv1"), SPLIT: "sleep(5)"}
    (found,) = asyncio.run(store.failpoints.residue())
    assert SAVE in found
    assert asyncio.run(store.failpoints.clear()) == []
    assert list(store.points) == [SPLIT]


def test_a_build_without_failpoints_is_refused(store, monkeypatch):
    asyncio.run(store.failpoints.require("my/tikv:1"))
    store.has_failpoints = False
    assert "no failpoints" in store.do("start-failpoint-delay").error  # as after an upgrade
    assert not store.do("stop-failpoint-delay").error
    monkeypatch.setattr(failpoints, "OPEN_S", 0)
    for ability in (store.failpoints, StoreFailpoints(store.cluster.servers, store.read_log, port=free_port())):
        with pytest.raises(EnvironmentFailure, match="my/tikv:1 has no failpoints"):
            asyncio.run(ability.require("my/tikv:1"))
