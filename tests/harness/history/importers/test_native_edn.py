"""The Go program reads EDN with the same result as Python, or leaves it to Python."""

from __future__ import annotations

import math
import random
from collections import Counter

import pytest

from quorumquake.checkers.kinds import KINDS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.history.history import History
from quorumquake.harness.history.importers import jepsen, native, native_edn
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
    """Read a history with and without the program. Count its questions, and whether it has read the history."""
    seen = Counter()
    answer, finish = native_edn.EdnAnswers.answer, native_edn.EdnAnswers.finish

    def counted(name, result):
        seen[name] += bool(result)
        return result

    monkeypatch.setattr(native_edn.EdnAnswers, "answer", lambda *given: counted("questions", answer(*given)))
    monkeypatch.setattr(native_edn.EdnAnswers, "finish", lambda *given: counted("native", finish(*given)))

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


def test_what_jepsen_writes_needs_few_questions(both):
    for seed in range(30 * properties.SEEDS):
        _, kind, text = drawn(seed)
        seen = both("".join(text).encode(), kind)
        assert (seen["native"], seen["accepted"]) == (1, 1), seed
        assert seen["questions"] <= 3, seed  # for two other fields, and for the end


def test_odd_entries_go_to_python_alone(both):
    questions = 0
    for seed in range(60 * properties.SEEDS):
        rng, kind, text = drawn(seed, oddity=0.03)
        ignored = rng.sample(edn_histories.FIELDS, 2)
        seen = both("".join(text).encode(), kind, rng.choice((90, 400, 1 << 20)), ignored)
        assert seen["accepted"], seed
        questions += seen["questions"] * seen["native"]  # a field that may mean something needs a translation
    assert questions > 100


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


def test_python_reads_alone_if_most_entries_are_odd(both, monkeypatch):
    monkeypatch.setattr(native_edn, "_FREE_QUESTIONS", 5)
    odd = (WRITE % ("N", "")).encode()
    assert both(odd * 20, "register") == Counter(accepted=1, questions=5)
    assert both((odd + (WRITE % ("", "")).encode() * 10) * 20, "register")["native"]
