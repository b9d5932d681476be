"""The kind of a history is detected from its operations, without guessing."""

import random
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.evidence import run_checks
from quorumquake.checkers.kind_detection import SAMPLE, detect_kind
from quorumquake.checkers.kinds import KINDS
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.history.history import History
from tests.checkers.bank.bank_sim import Chaos
from tests.support.properties import examples

CORPUS = Path(__file__).resolve().parent.parent / "corpus"
FOLDERS = {"formats/*.log": "register", "formats/kv-*.txt": "kv", "formats/*.edn": "list-append",
           "elle-verdicts/edn/*.edn": "list-append"}  # fmt: skip


@pytest.mark.parametrize(("pattern", "kind"), FOLDERS.items())
def test_the_kind_of_corpus_files_is_detected(pattern, kind):
    files = sorted(CORPUS.glob(pattern))
    assert files
    assert {detect_kind(History.load(path).ops()).name for path in files} == {kind}


def op(f, value, kind="ok", process=0):
    return Op(0, 0, process, kind, f, value)


@pytest.mark.parametrize(
    ("kind", "ops"),
    [
        ("register", [op("read", None), op("write", 3)]),
        ("register", [op("read", [1, None]), op("cas", [1, [2, 3]])]),
        ("kv", [op("get", ["a", ""]), op("put", ["a", "b"])]),
        ("set", [op("add", 3), op("read", [3])]),
        ("set", [op("add", 3, "invoke"), op("read", [3, 4])]),
        ("set", [op("add", [0, 3]), op("read", [0, [3, 4]])]),
        ("counter", [op("add", [0, 3], "invoke"), op("read", [0, 3])]),
        ("lock", [op("acquire", None, "invoke"), op("release", None)]),
        ("bank-totals", [op("read", None, "invoke"), op("read", {"0": 10, "1": 10})]),
        ("counter", [op("add", 3), op("read", 3)]),
        ("queue", [op("enqueue", 3), op("dequeue", 3)]),
        ("list-append", [op("txn", [["r", 1, None]]), op("txn", [["append", 1, 2]])]),
        ("rw-register", [op("txn", [["r", 1, None]]), op("txn", [["w", 1, 2]])]),
    ],
)
def test_the_kind_of_small_histories_is_detected(kind, ops):
    nemesis = Op(0, 0, NEMESIS, INFO, "kill", {"id": 1})
    assert detect_kind([nemesis, *ops]).name == kind
    assert detect_kind(ops[::-1]).name == kind


def test_an_ambiguous_history_needs_kind():
    for ops in ([], [Op(0, 0, NEMESIS, INFO, "kill", {"id": 1})]):
        with pytest.raises(UsageError, match="it has no operations of clients"):
            detect_kind(ops, "it")
    for ops, done in (([op("dance", 1)], "'dance'"), ([op("write", 1), op("enqueue", 2)], "'enqueue', 'write'")):
        with pytest.raises(UsageError, match=f"it, with {done}, is no register history"):
            detect_kind(ops, "it")
    with pytest.raises(UsageError, match=r"it could be of several kinds \(list-append, rw-register\): choose"):
        detect_kind([op("txn", [["r", 1, None]])], "it")


@pytest.mark.parametrize(
    ("kind", "good", "bad"),
    [
        ("list-append", op("txn", [["append", 1, 2]]), op("txn", [["app", 1, 2]])),
        ("register", op("write", 3), op("wrote", 3)),
        ("set", op("read", [3]), op("read", 3)),
    ],
)
def test_a_foreign_operation_does_not_hide_the_kind(kind, good, bad):
    adds = [op("add", 1)] if kind == "set" else []
    assert detect_kind([*adds, good, good, bad]).name == kind
    assert detect_kind([*adds, bad, good, good]).name == kind


def test_only_the_first_operations_are_examined():
    ops = iter([op("write", 1)] * SAMPLE + [op("dance", 1)])
    assert detect_kind(ops).name == "register"
    assert next(ops).f == "dance"


@pytest.mark.long
@pytest.mark.parametrize(
    ("first", "last", "kind"),
    [
        (op("add", 1), op("read", [1, 2, 3]), "set"),
        (op("add", 1), op("read", 7), "counter"),
        (op("add", ["k", 1]), op("read", ["k", [1]]), "set"),
        (op("read", None), op("write", 1), "register"),
        (op("txn", [["r", 1, None]]), op("txn", [["append", 1, 1]]), "list-append"),
        (op("txn", [["r", 1, None]]), op("txn", [["r", 1, 5]]), "rw-register"),
        (Op(0, 0, NEMESIS, INFO, "start"), op("write", 1), "register"),
    ],
)
def test_the_kind_may_show_late(first, last, kind):
    assert detect_kind([first] * 3 * SAMPLE + [last]).name == kind


def test_a_bank_history_is_detected_and_judged():
    chaos = Chaos(random.Random(5), 40, wild=0)
    chaos.draw()
    history = History.from_ops(chaos.log.ops, BANK_ENCODER)
    kind = detect_kind(history.ops())
    assert kind is KINDS["bank"]
    assert kind.encoder().name == BANK_ENCODER.name
    verdicts = run_checks(kind.checkers(), history, CheckContext())
    assert [verdict.checker for verdict in verdicts if verdict.valid is not True] == []
    assert set(verdicts[0].models) <= set(kind.models)


# Whatever stands in an operation.

scalars = st.none() | st.integers(-2, 4) | st.sampled_from(["a", "", True, 2.5, 2**62, 2**63, -(2**63), 10**30])
lists = st.lists(scalars, max_size=3)
micro = st.tuples(st.sampled_from(["append", "r", "w", "x"]), st.integers(0, 2), scalars | lists).map(list)
sound_micro = st.tuples(st.sampled_from(["append", "r", "w"]), st.integers(0, 2), st.integers(0, 9)).map(list)
maps = st.dictionaries(st.sampled_from(["id", "from", "to", "amount", "read", "0"]), scalars, max_size=4)
values = st.one_of(
    scalars, lists, st.lists(micro, max_size=3), st.lists(sound_micro, max_size=3), maps, st.lists(lists)
)
names = st.sampled_from([
    "txn",
    "read",
    "write",
    "cas",
    "get",
    "put",
    "append",
    "add",
    "enqueue",
    "dequeue",
    "drain",
    "transfer",
    "timestamp",
])
entries = st.lists(st.tuples(names, values, values, st.sampled_from(["ok", "fail", "info"])), min_size=1, max_size=3)


class OneByOne:
    """An encoder without its fast path."""

    def __init__(self, encoder):
        for name in ("name", "version", "fields", "row_fields", "encode"):
            setattr(self, name, getattr(encoder, name))


def outcome(ops, encoder):
    try:
        return History.from_ops(ops, encoder).n
    except UsageError as error:
        return str(error)


@pytest.mark.long
@pytest.mark.parametrize("kind", KINDS)
@given(entries)
@settings(derandomize=True, deadline=None, max_examples=examples(80))
def test_an_encoder_accepts_a_value_or_explains_the_error(kind, entries):
    ops = []
    for process, (f, asked, done, end) in enumerate(entries):
        ops += [op(f, asked, "invoke", process), op(f, done if process % 2 else asked, end, process)]
    said = outcome(ops, KINDS[kind].encoder())
    assert said == len(ops) or "line " in str(said)
    assert said == outcome(ops, OneByOne(KINDS[kind].encoder()))
