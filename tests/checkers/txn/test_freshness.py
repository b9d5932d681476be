"""Reads that miss an acknowledged write: on a model of a database, against the definition, and in runs."""

import dataclasses
import random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.txn.freshness import Freshness
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import Op
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.stored import judge
from quorumquake.reports.isolation.result import LevelRun, _examples
from tests.checkers.txn.txns import Txns, load
from tests.support.properties import examples

FAMILIES = ("rw-register", "list-append")
URL = "postgresql://me@127.0.0.1/test"


def check(ops, family="rw-register"):
    return Freshness(family).check(load(ops, family), CheckContext())


def database(seed, family, *, lag=0):  # noqa: C901 (a whole database)
    """Run four clients against read committed or InnoDB's repeatable read. Reads skip up to ``lag`` commits.

    A client may learn of a commit late, or never. It may also give up before the commit happens.
    """
    draw, ops, states, locks = random.Random(seed), [], [{}], {}
    values = iter(range(1, 10_000))
    write = "w" if family == "rw-register" else "append"

    def transaction(process):
        kinds = draw.choices(["r", write], k=draw.randint(1, 3))
        asked = [[f, draw.randrange(2), None if f == "r" else next(values)] for f in kinds]
        ops.append(Op(len(ops), len(ops), process, "invoke", "txn", asked))
        done, own, snapshot, repeats = [], {}, None, draw.random() < 0.5
        outcome = draw.choice(["ok"] * 5 + ["fail", "info", "late"])
        for f, key, value in asked:
            yield
            if f == "r":
                snapshot = (repeats and snapshot) or [states[max(0, len(states) - 1 - draw.randint(0, lag))]]
                done.append([f, key, own.get(key, snapshot[0].get(key))])
            elif locks.setdefault(key, process) == process:
                own[key] = value if f == "w" else [*own.get(key, states[-1].get(key, [])), value]
                done.append([f, key, value])
            else:
                outcome = "fail"
                break
        if outcome == "late":
            ops.append(Op(len(ops), len(ops), process, "info", "txn", asked))
        yield from range(draw.randrange(20 if outcome == "late" else 2))
        if own and (outcome == "ok" or (outcome != "fail" and draw.random() < 0.7)):
            states.append(states[-1] | own)
        for key in own:
            del locks[key]
        yield from range(draw.randrange(6))
        if outcome != "late":
            ops.append(Op(len(ops), len(ops), process, outcome, "txn", done if outcome == "ok" else asked))

    running = [transaction(process) for process in range(4)]
    for process in range(4, draw.randrange(5, 400)):
        at = draw.randrange(4)
        if next(running[at], "ended") == "ended":
            running[at] = transaction(process)
    return ops


def stale_by_definition(ops):
    """Count the stale reads with plain loops."""
    begun = {op.process: op for op in ops if op.type == "invoke"}
    acknowledged = [(begun[op.process].index, op.index, op.value) for op in ops if op.type == "ok"]

    def is_older(key, old, new, began, steps):
        if new[0] == "append":
            return new[2] not in (old or [])
        earlier = [each for _, end, others in acknowledged if end < began for each in others]
        read_before = ["r", key, old] in steps[: steps.index(new)] and ["w", key, old] not in steps
        return old is None or ["w", key, old] in earlier or ["r", key, old] in earlier or read_before

    return sum(
        any(
            is_older(key, old, new, began, steps)
            for began, end, steps in acknowledged
            for new in steps
            if end < invoked and new[0] != "r" and new[1] == key
        )
        for invoked, _, reads in acknowledged
        for f, key, old in reads
        if f == "r"
    )


@pytest.mark.long
@pytest.mark.parametrize("family", FAMILIES)
@settings(max_examples=examples(200))
@given(seed=st.integers(0, 2**32))
def test_a_sound_database_raises_no_alarm(family, seed):
    assert check(database(seed, family), family).valid is True


@pytest.mark.long
@pytest.mark.parametrize("family", FAMILIES)
@settings(max_examples=examples(200))
@given(seed=st.integers(0, 2**32), lag=st.integers(1, 4))
def test_each_stale_read_of_a_lagging_database_is_counted(family, seed, lag):
    ops = database(seed, family, lag=lag)
    assert check(ops, family).counts.get("missed-commit", 0) == stale_by_definition(ops)


def registers():
    return Txns("rw-register")


@pytest.mark.parametrize(
    ("history", "ops", "reason"),
    [
        (registers().txn(1, "w x 1").txn(2, "r x nil"), [2, 0], "before T2 began, and it wrote 1."),
        (registers().txn(1, "w x 1").txn(1, "w x 2").txn(2, "r x 1"), [4, 2, 0], "T0 wrote 1 and was acknowledged"),
        (
            registers().txn(1, "w x 1", "info").txn(2, "r x 1").txn(2, "w x 2").txn(3, "r x 1"),
            [6, 4, 2],
            "T2 read 1 and was acknowledged before T4 began.",
        ),
        (registers().begin(1, "w x 1").txn(2, "r x 1; w x 2").txn(3, "r x 1"), [3, 1, 0], "read 1 and then wrote 2."),
        (Txns().txn(1, "a x 1").txn(1, "a x 2").txn(2, "r x [1]"), [4, 2], "the list lacks its element 2."),
    ],
)
def test_the_explanation_has_the_proof(history, ops, reason):
    [anomaly] = check(history.ops, history.family).anomalies
    assert (anomaly.ops, reason in anomaly.explanation) == (ops, True), anomaly.explanation


@pytest.mark.parametrize(
    "history",
    [
        registers().txn(1, ""),
        Txns().txn(1, "r x nil"),
        registers().txn(1, "r x nil; r y 7"),
        registers().begin(1, "w x 1").begin(2, "w x 2").end(1).end(2).txn(3, "r x 1"),
        registers().txn(1, "w x 1", "info").txn(2, "w x 2").txn(3, "r x 1"),
        registers().txn(1, "w x 1").txn(2, "w x 2", "info").txn(3, "r x 2").txn(3, "r x 1"),
        registers().txn(1, "w x 1").txn(1, "w x 2").txn(1, "w x 1").txn(2, "r x 1"),
        Txns().txn(1, "a x 1").begin(1, "a x 1").txn(2, "r x [1]").end(1),
    ],
)
def test_what_proves_no_order_raises_no_alarm(history):
    assert check(history.ops, history.family).valid is True


@pytest.mark.long
@pytest.mark.parametrize(
    ("workload", "changes", "applies"),
    [
        ("rw-register", {}, True),
        ("append", {}, True),
        ("rw-register", {"server": "MariaDB 10.11.6", "isolation": "repeatable-read"}, True),
        ("append", {"model": ("strong-read-committed",)}, True),
        ("rw-register", {"model": ("strict-serializable",)}, True),
        ("append", {"model": ("read-committed",)}, False),
        ("rw-register", {"model": ("serializable",)}, False),
        ("append", {"reader": URL}, False),
        ("rw-register", {"server": "Galera (like MariaDB 10.11.6)"}, False),
        ("append", {"server": "MariaDB 10.11.6", "isolation": "read-uncommitted"}, False),
        ("rw-register", {"cluster": "sim", "server": "", "isolation": None}, False),
    ],
)
def test_it_applies_where_a_database_promises_fresh_reads(workload, changes, applies):
    family, write = ("list-append", "a") if workload == "append" else (workload, "w")
    history = load(Txns(family).txn(1, f"{write} x 1").txn(2, "r x nil").ops, family)
    spec = make_spec(workload, cluster=URL, isolation="read-committed", locks="optimistic")
    results = judge(history, dataclasses.replace(spec, **{"server": "PostgreSQL 15.1", **changes}))
    assert ("missed-commit" in results.counts()) == applies
    assert results.models["strong-read-committed"] is True
    table = _examples([LevelRun("", results.exit_code, "", 2, results)], "strong-read-committed", [])
    assert [each.name for each in table if not each.permitted] == ["missed-commit"] * applies
