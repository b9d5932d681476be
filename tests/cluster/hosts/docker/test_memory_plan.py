"""When stores drop their debug information, when a cluster is refused, and when an exit is blamed on memory."""

import asyncio
import dataclasses
from functools import partial
from types import SimpleNamespace

import pytest

from quorumquake.checkers.run.server_exits import ServerExits
from quorumquake.cluster.api import ignore_step
from quorumquake.cluster.hosts.docker import free_memory, memory_plan
from quorumquake.cluster.hosts.docker.engine import NODE
from quorumquake.cluster.hosts.docker.events import find_events
from quorumquake.cluster.hosts.exits import ExitFinder, OrderedStops
from quorumquake.cluster.hosts.host import ServerProfile
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.run.clusters import make_cluster
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.system.memory import CGROUP, GB, MACHINE, MB, Memory, Room

SIZES = {"published": 1900 * MB, "own": 0}


@pytest.fixture
def plan_with(monkeypatch):
    """Prepare three members of PD and four stores, with so many GB for the containers and for the harness."""

    def size(_engine, image, _program):
        if image not in SIZES:
            raise EnvironmentFailure("it cannot be read")
        return SIZES[image]

    def prepare(free, harness=100, *, image="published", later=(), wish=None, joining=0, restarts=False):
        monkeypatch.setattr(free_memory.FreeMemory, "at_most", lambda _: Room(free * GB, 0, MACHINE))
        monkeypatch.setattr(free_memory.FreeMemory, "of_harness", lambda _: Room(min(free, harness) * GB, 0, CGROUP))
        plan = memory_plan.MemoryPlan(None, "test", "/tikv-server", wish, shares_machine=True)
        plan.joining, plan.restarts = joining, restarts
        asyncio.run(plan.prepare(7, [image] * 4, later, ignore_step))
        return [plan.image_to_run(each) for each in (image, *later)]

    monkeypatch.setattr(memory_plan, "_announced", set())
    monkeypatch.setattr(memory_plan, "inflated_size", size)
    monkeypatch.setattr(memory_plan, "ensure_derived_image", lambda _engine, image, _program: f"derived {image}")
    return prepare


@pytest.mark.parametrize(
    ("given", "images", "said"),
    [
        ({"free": 4}, ["derived published"], "1.9 GB"),
        ({"free": 12}, ["derived published"], "12 GB"),  # the stores fit, but not one more and the harness
        ({"free": 24, "harness": 4}, ["derived published"], "cgroup"),
        ({"free": 24}, ["published"], ""),
        ({"free": 24, "restarts": True}, ["derived published"], "restart"),
        ({"free": 24, "restarts": True, "wish": "keep"}, ["published"], ""),
        ({"free": 24, "restarts": True, "image": "own"}, ["own"], ""),
        ({"free": 24, "wish": "drop"}, ["derived published"], "--debug-info drop"),
        ({"free": 10, "wish": "keep"}, ["published"], ""),
        ({"free": 24, "harness": 4, "wish": "keep"}, ["published"], "warning"),
        ({"free": 4, "image": "own"}, ["own"], ""),
        ({"free": 4, "image": "own", "later": ["published"]}, ["own", "derived published"], "published"),
        ({"free": 4, "image": "script"}, ["script"], ""),
        ({"free": 4, "image": "script", "wish": "drop"}, ["script"], "warning"),
    ],
)
def test_stores_drop_their_debug_information_if_they_restart_or_memory_is_short(plan_with, capsys, given, images, said):
    assert plan_with(**given) == images
    lines = capsys.readouterr().err.splitlines()
    assert [said in line for line in lines] == [True] * bool(said)


@pytest.mark.parametrize(
    ("given", "words"),
    [
        ({"free": 8, "wish": "keep"}, "9.0 GB.*--debug-info drop"),
        ({"free": 10, "wish": "keep", "joining": 1}, "joins later.*11 GB"),
        ({"free": 1}, "1.4 GB.*--kv"),
        ({"free": 1, "image": "own"}, "1.4 GB.*--kv"),
    ],
)
def test_nodes_that_do_not_fit_are_refused(plan_with, given, words):
    with pytest.raises(EnvironmentFailure, match=words):
        plan_with(**given)


@pytest.mark.usefixtures("assumed_engine")
@pytest.mark.parametrize(
    ("options", "restarts"),
    [
        ({}, False),
        ({"nemesis": ("partition", "pause", "clock", "network", "pd", "schedule")}, False),
        *(({"nemesis": (name,)}, True) for name in ("kill", "stop", "membership", "failpoints", "raft", "outage")),
        *(({"nemesis": (name,)}, True) for name in ("power-loss", "disk-full", "damage", "stale-lease", "zone-loss")),
        ({"upgrade_to": "v8.5.8"}, True),
        ({"drill": ("store-dies",)}, True),
        ({"lab": True}, True),
    ],
)
def test_a_run_knows_whether_its_stores_restart(options, restarts):
    spec = make_spec("bank", cluster="docker", nemesis="none", version="v8.5.4")
    assert make_cluster(dataclasses.replace(spec, **options)).memory.restarts == restarts


def test_without_a_derived_image_the_original_runs_if_it_fits(plan_with, monkeypatch, capsys):
    def fail(*_):
        raise EnvironmentFailure("no space left")

    monkeypatch.setattr(memory_plan, "ensure_derived_image", fail)
    assert plan_with(12) == ["published"]
    assert "no space left" in capsys.readouterr().err
    with pytest.raises(EnvironmentFailure, match="debug information"):
        plan_with(4)


def test_the_cgroup_of_a_container_counts_and_swap_does_not(tmp_path):
    files = {
        "proc/meminfo": "MemTotal: 24000000 kB\nMemAvailable: 20000000 kB\nSwapFree: 8000000 kB\n",
        "proc/self/mountinfo": "1 0 0:1 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n",
        "proc/self/cgroup": "0::/user\n",
        "proc/7/cgroup": "0::/docker/container\n",
        "sys/fs/cgroup/docker/memory.max": str(4 * GB),
        "sys/fs/cgroup/docker/memory.current": str(GB),
        "sys/fs/cgroup/docker/memory.stat": "anon 1\n",
    }
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(content)
    assert Memory(tmp_path, process=7).shared(with_swap=False) == Room(3 * GB, 4 * GB, CGROUP)
    assert Memory(tmp_path).shared(with_swap=False).where == MACHINE


def exits_after(events, *, code=137, log=b"", is_ordered=False):
    """The exits of kv1, which has served, if the engine has these events by second. ``die`` is at 100 s."""

    def reported(since, until, filters, **_):
        for at, action in sorted({**events, 100: "die"}.items()):
            if float(since) <= at <= float(until) and action in filters["event"]:
                actor = {"ID": "id", "Attributes": {NODE: "kv1", "exitCode": str(code)}}
                yield {"Action": action, "Actor": actor, "timeNano": round(at * SECOND)}

    api = SimpleNamespace(events=reported, logs=lambda *_, **__: log)
    engine = SimpleNamespace(api=api, call_blocking=lambda function, *words, **options: function(*words, **options))
    stops = OrderedStops()
    stops.include = lambda *_: is_ordered
    profile = ServerProfile()
    profile.has_served = lambda _: True
    finder = ExitFinder(partial(find_events, engine, "test"), stops, profile)
    finder._since = 0
    asyncio.run(finder.look())
    return finder.found(0)


@pytest.mark.parametrize(
    ("events", "code", "is_oom"),
    [
        ({99: "oom"}, 137, True),
        ({100.2: "oom"}, 137, True),
        ({99: "oom", 100.2: "start"}, 137, True),
        ({}, 137, False),
        ({50: "oom"}, 137, False),  # with cgroups v1, that of a neighbour
        ({98: "oom", 99: "kill"}, 137, False),
        ({98: "oom", 99: "start"}, 137, False),
        ({100.1: "start", 100.2: "oom"}, 137, False),
        ({99: "oom"}, 139, False),
    ],
)
def test_an_exit_is_blamed_on_memory_only_if_the_engine_says_so(events, code, is_oom):
    (ended,) = exits_after(events, code=code)
    assert (ended.out_of_memory, "memory" in ended.describe()) == (is_oom, is_oom)


def test_a_kill_for_memory_is_no_crash_and_our_kill_is_not_for_memory():
    exits = exits_after({99: "oom"}, log=b"the last line\n")
    verdict = ServerExits(exits).check(History.from_ops([Op(0, 0, 0, INVOKE, "read")], PlainEncoder()), None)
    assert (verdict.valid, verdict.anomalies, "lack of memory" in verdict.note) == ("unknown", [], True)
    assert exits_after({99: "oom"}, is_ordered=True) == []


def test_a_panic_before_a_kill_for_memory_stays_a_crash():
    (ended,) = exits_after({99: "oom"}, log=b"panic: planted\n")
    assert (ended.cause, ended.out_of_memory) == ("crash", False)
