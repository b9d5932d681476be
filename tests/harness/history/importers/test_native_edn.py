"""The Go program reads EDN with the same result as Python, or leaves it to Python."""

from __future__ import annotations

import math
import random
from collections import Counter

import pytest

from quorumquake.checkers.kinds import KINDS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history import native, reader
from quorumquake.harness.history.history import History
from quorumquake.harness.history.importers import jepsen
from quorumquake.harness.history.source import Source
from tests.harness.history.importers import edn_histories, json_histories
from tests.support import properties
from tests.support.needs import need_go

pytestmark = pytest.mark.long  # the first test builds the program


@pytest.fixture(scope="module", autouse=True)
def program():
    need_go()
    assert native.reader_program()


@pytest.fixture
def both(monkeypatch):
    """Read a history with and without the program. Count whether the program has read it, and whether it is one."""
    seen = Counter()

    def counted(*given):
        chunks = native.read_natively(*given)
        seen["native"] += bool(chunks)
        return chunks

    monkeypatch.setattr(reader, "read_natively", counted)

    def read(content: bytes, kind: str, block: int = 1 << 20, ignored=()):
        seen.clear()
        monkeypatch.setattr(native, "_BLOCK", block)
        monkeypatch.setattr(native, "_WORTHWHILE", 0)
        fast = outcome(content, kind, ignored)
        monkeypatch.setattr(native, "_WORTHWHILE", math.inf)
        assert fast == outcome(content, kind, ignored), content
        return seen + Counter(accepted=not isinstance(fast, str))

    return read


def outcome(content, kind, ignored):
    """The error, or all that a history knows."""
    source = Source.of(content, "some.edn")
    source.ignored_fields = ignored
    try:
        history = History.load(source, KINDS[kind].encoder())
    except UsageError as error:
        return str(error)
    return plain({name: part for name, part in vars(history).items() if name not in ("_source", "_form")})


def plain(value):
    """Something that can be compared, with the types of arrays and the order of dicts."""
    if hasattr(value, "tolist"):
        return str(value.dtype), value.tolist()
    if isinstance(value, dict):
        return [(name, plain(each)) for name, each in value.items()]
    return plain(vars(value)) if hasattr(value, "__dict__") else value


def drawn(seed, oddity=0.0):
    rng = random.Random(seed)
    kind = rng.choice(list(json_histories.KINDS))
    return rng, kind, edn_histories.lines(rng, kind, rng.randrange(5, 40), oddity)


def test_the_program_reads_what_jepsen_writes(both):
    for seed in range(30 * properties.SEEDS):
        _, kind, text = drawn(seed)
        seen = both("".join(text).encode(), kind)
        assert (seen["native"], seen["accepted"]) == (1, 1), seed


def test_odd_entries_and_fields_are_read_as_python_reads_them(both):
    read = 0
    for seed in range(120 * properties.SEEDS):
        rng, kind, text = drawn(seed, oddity=0.03 if seed % 2 else 1e-9)  # the latter has only odd fields
        ignored = rng.sample(edn_histories.FIELDS, 2)
        seen = both("".join(text).encode(), kind, rng.choice((90, 400, 1 << 20)), ignored)
        assert seen["accepted"], seed
        read += seen["native"]
    assert 20 < read < 90 * properties.SEEDS


def test_broken_histories(both):
    seen = Counter()
    for seed in range(120 * properties.SEEDS):
        rng, kind, text = drawn(seed, oddity=0.01 * (seed % 2))
        seen += both(edn_histories.broken(rng, text), kind, rng.choice((400, 1 << 20)))
    assert 10 < seen["native"] < 90 * properties.SEEDS


WRITE = "{:type :invoke, :process 0, :f :write, :value 1%s}\n{:type :ok, :process 0, :f :write, :value 1%s}\n"


@pytest.mark.parametrize("value", edn_histories.WRONG, ids=lambda value: value[:20])
def test_a_wrong_value_is_noticed_where_no_column_needs_it(both, value):
    assert not both((WRITE % ("", f", :error {value}")).encode(), "register")["native"]


@pytest.mark.parametrize("untimed", [0, 10, 29])
@pytest.mark.parametrize("gap", [1, 10, 29])
def test_assumptions_have_the_order_of_pythons_blocks(both, monkeypatch, untimed, gap):
    monkeypatch.setattr(jepsen, "_BLOCK", 500)
    ends = [f", :index {at + (at >= gap)}" + ", :time 5" * (at != untimed) for at in range(30)]
    assert both((WRITE * 15 % tuple(ends)).encode(), "register")["accepted"]


@pytest.mark.parametrize(("length", "is_native"), [(1 << 17, 1), (1 << 19, 0)])
def test_python_reads_a_history_with_a_very_long_entry(both, length, is_native):
    text = WRITE % ("", "") * 5 + WRITE % ("", f', :error "{"x" * length}"') + WRITE % ("", "")
    assert both(text.encode(), "register", 100) == Counter(accepted=1, native=is_native)


@pytest.mark.parametrize("nothing", ["nil", "null", "##NaN", "#a nil"])
def test_a_field_is_noticed_although_its_first_value_was_nil(both, nothing):
    assert both((WRITE % (f", :table {nothing}", "") + WRITE % (", :table 1", "")).encode(), "register")["accepted"]
