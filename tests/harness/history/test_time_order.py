"""A history in the order of its times."""

import numpy as np

from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.history import History
from quorumquake.harness.history.time_order import Reordered, sort_by_time


def test_every_way_to_read_operations_follows_the_new_order():
    history = History.from_ops(Op(0, 0, process, each, "write", process) for process in (0, 1) for each in (INVOKE, OK))
    view = Reordered(history, sort_by_time(history, np.array([3, 4, 1, 2])))

    assert [view.op(position).value for position in range(4)] == [1, 1, 0, 0]
    assert [op.value for op in view.ops_at(np.arange(4))] == [1, 1, 0, 0]
    assert [(op.index, op.value) for op in view.ops(OK_CODE)] == [(1, 1), (3, 0)]
