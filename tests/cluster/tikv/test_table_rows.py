"""The keys of a run through TiDB, as TiKV has them."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.cluster.tikv import table_rows
from quorumquake.cluster.tikv.pd.api import PdApi
from quorumquake.cluster.tikv.table_rows import keep_in_table, stored, stored_prefix

PREFIX = b"qq/x/y/"


@pytest.fixture(autouse=True, scope="module")
def table():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(table_rows, "_rows_of", {})
        keep_in_table(PREFIX, 127)
        yield


def test_a_key_is_the_one_under_which_tidb_8_5_8_stored_its_row():
    assert stored(PREFIX + b"\xff5").hex().upper() == "74800000000000007F5F720171712F782F792FFFFF3500000000000000F8"


@given(st.lists(st.binary(max_size=20), min_size=2, unique=True))
def test_regions_have_the_rows_in_the_order_of_the_keys_and_within_their_range(tails):
    api = PdApi(["127.0.0.1:1"])
    keys = [PREFIX, *sorted(PREFIX + tail for tail in tails), b"qq/x/y0"]
    bounds = [api.encode(key) for key in keys]
    assert bounds == sorted(bounds)
    assert all(bound.startswith(b"t\x80") for bound in bounds)
    assert [api.decode(bound) for bound in bounds] == keys
    assert all(stored(key).startswith(stored_prefix(PREFIX)) for key in keys)


@pytest.mark.parametrize("key", [b"", b"qq/cold-keys/1/key", b"qq/x/z/1", b"qq~idle/kv1/"])
def test_other_keys_stay(key):
    assert (stored(key), stored_prefix(key)) == (key, key)
