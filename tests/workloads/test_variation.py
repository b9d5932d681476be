"""On SQL, append and rw-register vary their keys and pauses."""

import asyncio
from collections import Counter

import pytest

from quorumquake.harness.core.interfaces import Context
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.run.plan import make_spec
from quorumquake.workloads.parts.modes import Modes
from quorumquake.workloads.parts.registry import make_workload

URL = "postgresql://me@127.0.0.1/test"


def draw(name="append", cluster=URL, seed=1, count=4000, **options):
    """Return a workload and its first transactions, one per millisecond."""
    spec = make_spec(name, cluster=cluster, **options)
    workload = make_workload(name, spec.workload_options, "t")
    workload.modes = Modes.of(spec)
    main, streams = workload.generator(), Streams(seed)
    return workload, [main.next(Context(ms * MILLISECOND, (0,), {0: 0}, streams)) for ms in range(count)]


def pauses(op):
    return (op.ext or {}).get("pauses_ms", [])


def writes(ops):
    return [(key, value) for op in ops for f, key, value in op.value if f != "r"]


@pytest.mark.parametrize("name", ["append", "rw-register"])
def test_keys_of_every_lifetime_get_unique_values_and_a_final_read(name):
    workload, ops = draw(name)
    written = writes(ops)
    assert len(set(written)) == len(written)
    assert {1, 2, 4, 32} <= set(Counter(key for key, _ in written).values())
    assert {key for key, _ in written} <= {key for _, reads in workload.final_operations() for _, key, _ in reads}


def test_the_pauses_come_from_the_seed():
    first, again, other = ([pauses(op) for op in draw(seed=seed)[1]] for seed in (1, 1, 2))
    assert first == again != other
    assert 0.1 < sum(map(any, first)) / len(first) < 0.5


def test_other_clusters_and_steady_runs_do_not_vary():
    _, simulated = draw(cluster="sim")
    assert draw(steady=True)[1] == simulated
    assert not any(map(pauses, simulated))


def test_the_options_of_the_workload_still_hold():
    assert {len(op.value) for op in draw(count=1000, workload_options={"length": 1})[1]} == {1}
    assert writes(draw(count=1000, workload_options={"read_share": 100})[1]) == []


def test_the_client_pauses_before_the_transaction_and_after_its_steps(monkeypatch):
    events = []

    class Store:
        start_ts = for_update_ts = committed_by = None
        read_sources = ()

        def __getattr__(self, name):
            if name not in ("begin", "put", "get", "commit"):
                raise AttributeError(name)

            async def call(*_):
                events.append(name)
                return self if name == "begin" else None

            return call

    async def sleep(seconds):
        events.append(seconds)

    monkeypatch.setattr(asyncio, "sleep", sleep)
    client = make_workload("rw-register", make_spec("rw-register").workload_options, "t").client(Store())
    op = Op(0, 0, 0, INVOKE, "txn", [["w", 1, 1], ["r", 2, None], ["r", 3, None]], ext={"pauses_ms": [5, 20, 0, 7]})
    assert asyncio.run(client.invoke(op)).value == op.value
    assert events == [0.005, "begin", "put", 0.02, "get", "get", 0.007, "commit"]
