import pytest

from quorumquake.checkers.bank.columns import BANK_ENCODER, FINAL, OLD_SNAPSHOT, PESSIMISTIC, READ_LATER
from quorumquake.harness.core.op import Op

TRANSFER = {"id": 3, "from": 1, "to": 2, "amount": 4, "mode": "pessimistic"}
READS = [[1, 10, 0, 0, -1], [2, 20, 5, 2, 1]]
WRITES = [[1, 6, 1, 3, 0], [2, 24, 6, 3, 2]]


def encode(kind, f, value, error=None, process=0, **ext):
    return BANK_ENCODER.encode(Op(0, 0, process, kind, f, value, error, ext=ext or None))


@pytest.mark.parametrize(
    ("mode", "ext", "flags"),
    [
        ("pessimistic", {}, PESSIMISTIC | READ_LATER),
        ("pessimistic", {"final": True}, PESSIMISTIC | READ_LATER),
        ("pessimistic", {"locks": "pessimistic"}, PESSIMISTIC),
        ("pessimistic", {"for_update_ts": 7}, PESSIMISTIC),
        ("optimistic", {}, 0),
    ],
)
def test_the_read_time_of_pessimistic_transfers_is_unknown_in_older_histories(mode, ext, flags):
    assert encode("fail", "transfer", TRANSFER | {"mode": mode, "ts": 7}, "write-conflict", **ext)[0][3] == flags


def test_read():
    value = {"id": 4, "via": "old-snapshot", "final": True, "ts": None, "read": READS}
    assert encode("ok", "read", value) == ((4, -1, -1, FINAL | OLD_SNAPSHOT, *[-1] * 4), [0, *READS[0], 0, *READS[1]])


@pytest.mark.parametrize(
    ("f", "change"),
    [
        ("transfer", {"id": None}),
        ("transfer", {"id": 0}),
        ("transfer", {"id": 2**63}),
        ("transfer", {"to": 1}),
        ("transfer", {"mode": "hasty"}),
        ("transfer", {"read": READS[:1]}),
        ("transfer", {"write": []}),
        ("transfer", {"write": [WRITES[0], WRITES[0]]}),
        ("transfer", {"write": [WRITES[0], [3, 24, 6, 3, 2]]}),
        ("transfer", {"write": [WRITES[0], [2, 24, 6, 4, 2]]}),
        ("transfer", {"write": [WRITES[0], [2, 24, 0, 3, 2]]}),
        ("transfer", {"read": [READS[0], [2, 20, 5, 2]]}),
        ("transfer", {"read": [READS[0], [2, 20, 5.0, 2, 1]]}),
        ("transfer", {"read": [READS[0], [2, True, 5, 2, 1]]}),
        ("transfer", {"read": [READS[0], [2, 20, -1, 2, 1]]}),
        ("read", {"read": READS[::-1]}),
        ("read", {"via": "telepathy"}),
        ("read", {"read": {"1": 10}}),
        ("deposit", {}),
        ("readback", {"of": 0}),
        ("readback", {"ts": None}),
        ("readback", {"accounts": [2]}),
        ("readback", {"read": READS[::-1]}),
    ],
)
def test_malformed_values_are_explained(f, change):
    value = {
        "transfer": TRANSFER | {"read": READS, "write": WRITES},
        "readback": {"id": 9, "of": 3, "ts": 12, "accounts": [1, 2], "read": READS},
    }.get(f, {"id": 4, "via": "scan", "read": READS})
    assert f == "deposit" or encode("ok", f, value)
    with pytest.raises(ValueError, match=r"bank|transfer|read"):
        encode("ok", f, value | change)
