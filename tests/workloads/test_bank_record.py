"""Records: what is read is exactly what was written for this account in this run, or it is corrupt."""

import itertools
import json

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from quorumquake.workloads.parts.bank_record import AccountKeys, AccountRecord, CorruptRecord, RecordCodec

numbers = st.integers(0, 2**53)
records = st.builds(
    AccountRecord, st.integers(0, 10**6), st.integers(-(2**53), 2**53), numbers, numbers, st.integers(-1, 2**53)
)
CODEC = RecordCodec("run-1")


@given(records)
def test_round_trip(record):
    assert CODEC.decode(record.account, CODEC.encode(record)) == record


def test_every_changed_bit_of_one_record_is_detected():
    good = CODEC.encode(AccountRecord(3, 95, 12, 4711, 4690))
    for bit in range(8 * len(good)):
        bad = bytearray(good)
        bad[bit // 8] ^= 1 << bit % 8
        with pytest.raises(CorruptRecord) as caught:
            CODEC.decode(3, bytes(bad))
        assert (caught.value.account, caught.value.data) == (3, bytes(bad))


@given(records, st.integers(0, 10**6))
def test_a_record_under_the_wrong_key_is_corrupt(record, account):
    if account != record.account:
        with pytest.raises(CorruptRecord):
            CODEC.decode(account, CODEC.encode(record))


@given(records)
def test_a_record_of_another_run_is_corrupt(record):
    with pytest.raises(CorruptRecord):
        CODEC.decode(record.account, RecordCodec("run-2").encode(record))


@given(st.binary(max_size=300))
@example(b"")
@example(b"null")
@example(b'{"balance":1}')
def test_other_bytes_are_corrupt(data):
    with pytest.raises(CorruptRecord):
        CODEC.decode(0, data)


@given(records)
def test_a_record_in_another_form_is_corrupt(record):
    data = CODEC.encode(record)
    for other in (
        data + b"\n",
        json.dumps(json.loads(data)).encode(),
        data.replace(b'"previous"', b'"previou\\u0073"'),
    ):
        with pytest.raises(CorruptRecord):
            CODEC.decode(record.account, other)


@given(st.integers(2, 300))
def test_keys_are_sorted_within_the_range_and_spread_over_regions(accounts):
    layout = AccountKeys("r", accounts)
    assert list(layout.keys) == sorted(layout.keys)
    assert all(layout.start < key < layout.end for key in layout.keys)
    assert [layout.account_of(key) for key in layout.keys] == list(range(accounts))
    assert layout.account_of(layout.start + b"x") == accounts
    splits = layout.split_keys()
    assert len(splits) == min(4, accounts) - 1
    bounds = [layout.start, *splits, layout.end]
    sizes = [sum(a <= key < b for key in layout.keys) for a, b in itertools.pairwise(bounds)]
    assert max(sizes) - min(sizes) <= 1


def test_runs_have_separate_keys():
    one, two = AccountKeys("a", 3), AccountKeys("ab", 3)
    assert not any(one.start <= key < one.end for key in two.keys)
    assert not any(two.start <= key < two.end for key in one.keys)
