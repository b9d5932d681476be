"""One number is changed in the record of a sound run: a checker names what is wrong, or a usage error the line."""

import copy
import random

import pytest

from quorumquake.checkers.bank.balance import TotalBalance
from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.bank.strict_serializability import StrictSerializability
from quorumquake.checkers.evidence import merge, run_checks
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import FAIL, INVOKE, OK
from quorumquake.harness.history.history import History

CHECKERS = (StrictSerializability(), TotalBalance(8, 800))
REQUEST = ("id", "from", "to", "amount")


def numbers_that_count(history, ops):
    """Return the position and path of each number in the operations that must be right."""
    for at, op in enumerate(ops):
        if not op.is_regular:
            continue
        outcome = op.type if op.type != INVOKE else ops[history.pair[at]].type
        yield from ((at, [name]) for name in (REQUEST if outcome == OK else ["id"]) if name in op.value)
        for kind in ("read", "write"):
            if op.type == OK or (op.type == FAIL and kind == "read"):
                rows = range(len(op.value.get(kind, [])))
                yield from ((at, [kind, row, column]) for row in rows for column in range(5))


def verdict(ops):
    """Return the verdict of the checkers; None if the history is malformed."""
    try:
        return merge(run_checks(CHECKERS, History.from_ops(ops, BANK_ENCODER), CheckContext()))
    except UsageError:
        return None


@pytest.mark.long
def test_every_change_to_a_recorded_run_is_detected(judged):
    _, history = judged(seed=5, time_limit=8, rate=20)
    ops = list(history.ops())
    assert verdict(ops) is True
    rng = random.Random(1)
    verdicts = []
    for at, (*path, last) in rng.sample(list(numbers_that_count(history, ops)), 80):
        value = copy.deepcopy(ops[at].value)
        node = value
        for step in path:
            node = node[step]
        node[last] += rng.choice([-1, 1, 2, 100])
        changed = [*ops[:at], ops[at].replace(value=value), *ops[at + 1 :]]
        verdicts.append(verdict(changed))
        assert verdicts[-1] in (False, None), (ops[at], value)
    assert verdicts.count(False) > len(verdicts) / 2  # most changes get past the encoder
