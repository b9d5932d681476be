"""Each weak read is judged by its own promise."""

import pytest

from quorumquake.checkers.store.weak_reads import find_wrong_reads
from quorumquake.harness.core.op import Op
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History


def anomalies(text, read):
    """``w1`` begins the write of 1, which ``ok1``, ``fail1`` or ``info1`` ends. ``r`` begins a read; ``=1`` ends it.

    A value commits at its own timestamp.
    """
    ops = []
    for at, word in enumerate(text.split()):
        if word[0] in "r=":
            value = int(word[1:]) if word[1:] else None
            ops.append(Op(at, at, 0, "invoke" if word == "r" else "ok", read, [[7, value]]))
        else:
            kind, value = word[:-1].replace("w", "invoke"), int(word[-1])
            ops.append(Op(at, at, value, kind, "write", [[7, value]], ext={"commit_ts": value}))
    return "".join(name for name, *_ in find_wrong_reads(History.from_ops(ops, PlainEncoder())))


@pytest.mark.parametrize(
    ("text", "at_read_committed", "at_highest"),
    [
        ("w1 ok1 r =1", "", ""),
        ("w1 r ok1 =", "", ""),
        ("r w1 =1", "", ""),
        ("w1 ok1 r =", "", "outdated-answer"),
        ("w1 w2 ok2 ok1 r =1", "", "outdated-answer"),
        ("w1 w2 ok2 ok1 r =2", "", ""),
        ("w1 info1 w2 ok2 r =1", "", ""),
        ("w1 info1 r =", "", ""),
        ("w1 r =1 fail1", "uncommitted-read", "uncommitted-read"),
        ("r =1 w1 ok1", "uncommitted-read", "uncommitted-read"),
    ],
)
def test_promises(text, at_read_committed, at_highest):
    assert anomalies(text, "read-committed") == anomalies(text, "read-committed-follower") == at_read_committed
    assert anomalies(text, "highest") == at_highest
