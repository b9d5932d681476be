"""Blind writes of many clients, and one transaction that read the future and so ties the whole history together."""

import random

import pytest

from quorumquake.checkers.graph.explain import PATH
from quorumquake.checkers.models import ALL_MODELS
from quorumquake.harness.core.op import Op
from tests.checkers.txn.txns import judge
from tests.support import properties

CLIENTS = 16
KEYS = 6
WRITES_OF_A_KEY = 16


def history(size, seed, first=(), *, is_seen=False, stale=0.0):
    """Draw concurrent transactions on a serial store; ``first`` ends before all others begin.

    With ``is_seen`` others read what it wrote. A share of ``stale`` only reads, as of some hundred transactions before.
    """
    rng = random.Random(seed)
    state = {key: what for f, key, what in first if f == "w" and is_seen}
    written, ops, states = {}, [], []
    ops += [Op(0, 0, CLIENTS, kind, "txn", [list(each) for each in first]) for kind in ("invoke", "ok") if first]
    running = {}
    made = 0
    while made < size or running:
        client = rng.randrange(CLIENTS)
        if client not in running:
            if made < size:
                made += 1
                value = []
                is_stale = rng.random() < stale
                for _ in range(rng.randint(1, 4)):
                    slot = rng.randrange(KEYS)
                    if is_stale or rng.random() < 0.5:
                        value.append(["r", (slot, written.get(slot, 0) // WRITES_OF_A_KEY), None])
                    else:
                        written[slot] = written.get(slot, 0) + 1
                        value.append(["w", (slot, (written[slot] - 1) // WRITES_OF_A_KEY), written[slot]])
                if made == size:
                    value.append(["w", "later", 1])
                running[client] = ("stale" if is_stale else "invoke", [[f, str(key), what] for f, key, what in value])
                ops.append(Op(0, 0, client, "invoke", "txn", running[client][1]))
            continue
        stage, value = running[client]
        if stage != "done":
            done = []
            shown = states[-rng.randint(1, min(len(states), 500))] if stage == "stale" and states else state
            for f, key, what in value:
                if f == "w":
                    state[key] = what
                done.append([f, key, shown.get(key) if f == "r" else what])
            running[client] = ("done", done)
            states.append(state.copy())
        else:
            ops.append(Op(0, 0, client, "ok", "txn", value))
            del running[client]
    return ops


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2 * properties.SEEDS))
def test_stale_snapshots_break_only_the_order_in_real_time(seed):
    models = judge(history(1000, seed, stale=0.3), "rw-register").models
    assert models["serializable"] is True
    assert models["strict-serializable"] is False


@pytest.mark.long
@pytest.mark.parametrize("seed", range(properties.SEEDS))
def test_a_transaction_that_read_the_future_may_be_the_last(seed):
    """No read saw its write to the first key, so that may be the last write there: only real-time order is broken."""
    first = [["r", "later", 1], ["w", "(0, 0)", 0]]
    verdict = judge(history(3000, seed, first), "rw-register")
    assert verdict.models["serializable"] is True
    assert verdict.models["strong-read-committed"] is False
    assert verdict.anomalies[0].name == "G1c-realtime"
    assert len(verdict.anomalies[0].cycle) == 2


@pytest.mark.long
@pytest.mark.parametrize("seed", range(properties.SEEDS))
def test_a_transaction_that_read_the_future_and_was_read_decides_every_model(seed):
    """All transactions that read its writes must come after the last one, which decides every model.

    The test requests all models, because the search for models that were not requested has a time limit.
    """
    first = [["r", "later", 1], *(["w", f"({slot}, 0)", 0] for slot in range(KEYS))]
    verdict = judge(history(3000, seed, first, is_seen=True), "rw-register", models=ALL_MODELS)
    assert "unknown" not in verdict.models.values()
    assert verdict.models["strong-read-committed"] is False
    assert {edge.label == PATH for edge in verdict.anomalies[0].cycle} == {False}
