"""The check of the writes that a library repeats in RawKV."""

from quorumquake.checkers.register.raw import RepeatedWrites
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.verdict import Doubt
from quorumquake.harness.history.history import History


def test_a_search_that_runs_out_of_time_has_that_doubt():
    entries = [(kind, f) for f in ("put", "put", "get") for kind in (INVOKE, OK)]  # two writers need a search
    history = History.from_ops([Op(at, at, 0, kind, f, [["a", 1]]) for at, (kind, f) in enumerate(entries)])
    in_time, late = (RepeatedWrites().check(history, context) for context in (CheckContext(), CheckContext(deadline=0)))
    assert (in_time.valid, in_time.doubts) == (True, [])
    assert (late.valid, late.doubts) == ("unknown", [Doubt.OUT_OF_TIME])
