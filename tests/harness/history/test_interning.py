"""Each key and value of a foreign history gets an integer of its own."""

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.harness.history.interning import NIL, Interner

atoms = st.none() | st.booleans() | st.integers(-3, 3) | st.sampled_from([1.5, 0.5, "", "a", "1", "null", "[1]"])
anything = st.recursive(
    atoms, lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.sampled_from("ab"), inner, max_size=2)
)


@pytest.mark.long
@given(st.lists(anything, max_size=12))
@settings(derandomize=True, deadline=None)
def test_equal_values_get_equal_numbers(values):
    names = Interner()
    codes = [names.key(value) for value in values]
    assert [names.key(value) for value in values] == codes
    # JSON tells 1 from true, and Python would not.
    assert len(set(codes)) == len({json.dumps(value, sort_keys=True) for value in values})
    for value, code in zip(values, codes, strict=True):
        assert json.dumps(names.value(code), sort_keys=True) == json.dumps(value, sort_keys=True)


def test_integers_and_nil_keep_their_values():
    names = Interner()
    assert [names.key(value) for value in (0, -5, 2**62, None)] == [0, -5, 2**62, NIL]


@pytest.mark.parametrize("number", [2**63, -(2**63), 2**64, -(2**70)])
def test_numbers_beyond_64_bits_keep_all_digits(number):
    names = Interner()
    assert [names.value(names.code(each)) for each in (number, number + 1)] == [number, number + 1]


def test_a_whole_fraction_is_an_integer_unless_it_has_lost_digits():
    assert Interner().code(5.0) == 5
    with pytest.raises(ValueError, match="lost its last digits"):
        Interner().code(7.20576e16)


@pytest.mark.parametrize("value", [[1], {"a": 1}])
def test_lists_and_maps_are_not_values(value):
    with pytest.raises(ValueError, match="neither a number nor a string"):
        Interner().code(value)


def test_invalid_keys_are_errors():
    with pytest.raises(ValueError, match="cannot be a key"):
        Interner().key([1, {"a": "\ud800"}])
