from itertools import pairwise
from typing import Any

import hypothesis.strategies as st
from hypothesis import given, settings

from quorumquake.checkers.run.stats import by_kind
from quorumquake.harness.core.op import Op
from quorumquake.harness.core.time import MILLISECOND as MS
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.reports.statistics.overview import Overview, overview
from tests.support.properties import examples


def client(begin: int, end: int, type_: Any, process: int = 0, f: str = "read") -> list[Op]:
    return [Op(0, begin, process, "invoke", f), Op(0, end, process, type_, f)]


def nemesis(f: str, begin: int, end: int, identity: int, **completion: Any) -> list[Op]:
    done = {"id": identity, "targets": ["kv1"], "evidence": {"verified": True, "measured": {}}}
    return [
        Op(0, begin, "nemesis", "info", f, {"id": identity}),
        Op(0, end, "nemesis", "info", f, done, completion.get("error")),
    ]


def seen(*parts: list[Op]) -> Overview:
    return overview(History.from_ops(sorted((op for part in parts for op in part), key=lambda op: op.time)))


def test_overlapping_faults_of_one_kind_are_distinguished_by_id() -> None:
    found = seen(
        nemesis("start-kill", 1 * MS, 2 * MS, 1),
        nemesis("start-kill", 3 * MS, 4 * MS, 2),
        nemesis("stop-kill", 5 * MS, 6 * MS, 1),
        nemesis("stop-kill", 9 * MS, 10 * MS, 2),
    ).faults
    assert [(fault.start_ns, fault.end_ns, fault.healed) for fault in found] == [
        (1 * MS, 6 * MS, True),
        (3 * MS, 10 * MS, True),
    ]


def test_heal_all_ends_faults_whose_stop_failed() -> None:
    parts = [
        nemesis("start-pause", 1 * MS, 2 * MS, 1),
        nemesis("stop-pause", 3 * MS, 4 * MS, 1, error="it does not answer"),
    ]
    (fault,) = seen(*parts, client(20 * MS, 30 * MS, "ok")).faults
    assert (fault.healed, fault.end_ns, fault.recovery) == (False, 30 * MS, None)
    (fault,) = seen(*parts, nemesis("heal-all", 8 * MS, 9 * MS, 2), client(20 * MS, 30 * MS, "ok")).faults
    assert (fault.healed, fault.end_ns) == (True, 9 * MS)


def test_recovery_counts_only_operations_that_started_after_the_fault() -> None:
    (fault,) = seen(
        nemesis("start-kill", 1 * MS, 2 * MS, 1),
        nemesis("stop-kill", 9 * MS, 10 * MS, 1),
        client(5 * MS, 11 * MS, "ok", 0),
        client(12 * MS, 13 * MS, "fail", 1),
        client(14 * MS, 40 * MS, "ok", 2),
        client(15 * MS, 20 * MS, "ok", 3),
    ).faults
    assert fault.recovery is not None
    assert fault.recovery.first_ns == 10 * MS


def test_a_fault_that_failed_is_not_verified() -> None:
    (fault,) = seen(nemesis("start-kill", 1 * MS, 2 * MS, 1, error="no such node")).faults
    assert not fault.verified
    assert fault.error == "no such node"
    (fault,) = seen(nemesis("start-kill", 1 * MS, 2 * MS, 1)[:1]).faults
    assert not fault.verified
    assert fault.error


def test_outages_include_both_ends_of_the_run() -> None:
    failed, ok = client(0, 5 * SECOND, "fail"), client(5 * SECOND, 6 * SECOND, "ok")
    outage = seen(failed, ok, client(7 * SECOND, 8 * SECOND, "ok")).longest_outage
    assert outage is not None
    assert (outage.begin, outage.end) == (0, 6 * SECOND)
    outage = seen(client(0, SECOND, "ok"), client(SECOND, 9 * SECOND, "info")).longest_outage
    assert outage is not None
    assert (outage.begin, outage.end) == (SECOND, 9 * SECOND)


@settings(deadline=None, derandomize=True, max_examples=examples(60))
@given(st.lists(st.tuples(st.integers(0, 50), st.integers(0, 50), st.sampled_from(["ok", "fail", "info"])), min_size=1))
def test_statistics_agree_with_a_simple_count(given: list[tuple[int, int, Any]]) -> None:
    parts = [client(begin, begin + took, type_, n, f"f{n % 3}") for n, (begin, took, type_) in enumerate(given)]
    history = History.from_ops(sorted((op for part in parts for op in part), key=lambda op: op.time))
    found = overview(history)
    outcomes = [type_ for *_, type_ in given]
    assert (found.ok, found.fail, found.info) == tuple(map(outcomes.count, ("ok", "fail", "info")))
    table = by_kind(history)
    assert len(table) == len({n % 3 for n in range(len(given))})
    for name, row in table.items():
        mine = [(took, type_) for n, (_, took, type_) in enumerate(given) if f"f{n % 3}" == name]
        latencies = sorted(took for took, type_ in mine if type_ == "ok")
        assert [row[outcome] for outcome in ("ok", "fail", "info")] == [
            sum(type_ == outcome for _, type_ in mine) for outcome in ("ok", "fail", "info")
        ]
        quantiles = row["latency_ns"].get("ok", {})
        assert quantiles.get("max") == (latencies[-1] if latencies else None)
        if latencies:
            assert quantiles["p50"] in latencies
            assert sum(latency <= quantiles["p50"] for latency in latencies) * 2 >= len(latencies)
    times = sorted({begin + took for begin, took, type_ in given if type_ == "ok"})
    marks = [min(begin for begin, *_ in given), *times, max(begin + took for begin, took, _ in given)]
    longest = max(b - a for a, b in pairwise(marks))
    assert (found.longest_outage.length if found.longest_outage else 0) == longest
