"""What may differ when an old epoch is read again."""

import pytest

from quorumquake.checkers.epochs.old_data import LastState, OldEpoch
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.harness.core.op import Op

ONE, TWO = [0, 10, 3, 7, 5], [1, 10, 2, 7, 4]  # account, balance, version, writer, previous
MOVED = [[0, 9, 4, 8, 7], [1, 11, 3, 8, 7]]
TRANSFER = ("transfer", {"id": 8, "from": 0, "to": 1, "amount": 1})
CLOSING = ("transfer", {"id": 8, "from": 1, "to": 0, "amount": 10, "closes": True})
AS_READ = {
    "bank": lambda records: {"read": records},
    "register": lambda value: [1, value],
    "list-append": lambda value: [["r", 1, value]],
    "rw-register": lambda value: [["r", 1, value]],
}
APPENDS = [("txn", [["append", 1, 3], ["append", 2, 9]]), ("txn", [["r", 1, None], ["append", 1, 4]])]


@pytest.mark.parametrize(
    ("kind", "states", "undecided", "anomalies"),
    [
        ("bank", [[ONE, TWO], [ONE, TWO]], [], 0),
        ("bank", [[ONE, TWO], [ONE]], [TRANSFER], 1),
        ("bank", [[ONE, TWO], MOVED], [], 1),
        ("bank", [[ONE, TWO], MOVED, MOVED], [TRANSFER], 0),
        ("bank", [[ONE, TWO], [MOVED[0], TWO]], [TRANSFER], 1),  # half of it
        ("bank", [[ONE, TWO], MOVED, [ONE, TWO]], [TRANSFER], 1),  # it came and went
        ("bank", [[[0, 10, 5, 9, 8], [1, 10, 4, 9, 8]], MOVED], [TRANSFER], 1),  # it was there before
        ("bank", [[ONE, TWO], [[0, 20, 4, 8, 7]]], [CLOSING], 0),
        ("register", [5, None], [("read", [1, None])], 1),
        ("register", [5, 6], [("write", [2, 6])], 1),
        ("register", [5, 6, 7], [("write", [1, 6]), ("cas", [1, [6, 7]])], 0),
        ("register", [5, 6, 7, 6], [("write", [1, 6]), ("write", [1, 7])], 1),
        ("rw-register", [None, 6], [("txn", [["w", 1, 6]])], 0),
        ("rw-register", [5, 4], [("txn", [["w", 1, 6]])], 1),
        ("list-append", [[1, 2], [1, 2, 4], [1, 2, 4, 3]], APPENDS, 0),
        ("list-append", [None, [3]], APPENDS, 0),
        ("list-append", [[1, 2], [1]], APPENDS, 1),
        ("list-append", [[1, 2], None], APPENDS, 1),
        ("list-append", [[1, 2], [1, 2, 9]], APPENDS, 1),
        ("list-append", [[1, 2], [1, 2, 3, 3]], APPENDS, 1),
        ("list-append", [[1, 3], [1, 3, 3]], APPENDS, 1),
        ("list-append", [[1, 2], [1, 3, 2]], APPENDS, 1),
        ("list-append", [[1, 2], "damaged"], APPENDS, 1),
    ],
)
def test_only_an_undecided_write_may_change_a_key_and_only_once(kind, states, undecided, anomalies):
    last, *later = map(AS_READ[kind], states)
    old, found = OldEpoch(0, LastState(kind, 0, [(None, last)], undecided)), FoundAnomalies()
    for index, value in enumerate(later):
        old.compare(Op(index, 1, 0, "ok", "read", value, ext={"again": 0}), index, found)
    assert found.counts.total() == anomalies
