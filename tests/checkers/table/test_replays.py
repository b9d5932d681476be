"""Judges answers of a real TiKV, as the Go program has decoded them, also with errors that its test has planted."""

import functools
import gzip
from pathlib import Path

import msgspec
import pytest

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.table.checker import TableChecker
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import OK, Op
from quorumquake.harness.history.history import History
from quorumquake.harness.records.table.selects import KIND_WORDS, Part, Query
from quorumquake.harness.system.go_program import GO_SOURCES
from quorumquake.workloads.parts.table_client import RowCodec

BALANCES = [100] * 90


def lines_of(path):
    return msgspec.json.Decoder().decode_lines(gzip.decompress(path.read_bytes()))


DECODED = lines_of(GO_SOURCES / "table/testdata/parts.jsonl.gz")
NAMES = {part["store"]: f"store-{part['store'][-7]}" for decoded in DECODED for part in decoded["parts"]}


@functools.cache
def recorded_parts(place, select):
    """Return as JSON what a client records of the answers in ``DECODED[place]``."""
    query, answers = msgspec.json.decode(select, type=Query), msgspec.convert(DECODED[place]["parts"], list[Part])
    return msgspec.json.encode([RowCodec("any").checked(query, answer) for answer in answers])


def ops_with(planted=""):
    places = {decoded["select"]: at for at, decoded in enumerate(DECODED) if decoded["planted"] in ("", planted)}
    ops = []
    for line in lines_of(Path(__file__).with_name("history.jsonl.gz")):
        value = line["value"]
        if line["type"] == OK and "select" in value:
            parts = recorded_parts(places[value["id"]], msgspec.json.encode(value["select"]))
            value["parts"] = msgspec.json.decode(parts)
        ops.append(Op(line["index"], line["time"], line["process"], line["type"], line["f"], value))
    return ops


def verdict_on(ops):
    return TableChecker(BALANCES, NAMES).check(History.from_ops(ops, BANK_ENCODER), CheckContext())


def test_the_real_answers_are_right_and_have_every_form():
    verdict = verdict_on(ops_with())
    assert verdict.valid is True
    assert verdict.details["selects"].keys() == KIND_WORDS.keys()
    assert all(verdict.details[form] for form in ("pages", "batched", "cached", "chunks", "looked_up"))


@pytest.mark.long
@pytest.mark.parametrize(
    ("planted", "anomaly", "words"),
    [
        ("stale hit", "stale-cache", "cached at"),
        ("hit without an offer", "damaged-answer", "offered no"),
        ("page that claims the rest", "wrong-index", "left out account"),
        ("page without progress", "damaged-answer", "page"),
        ("swapped tasks", "wrong-rows", "account"),
        ("changed note", "damaged-answer", "no transfer has written"),
        ("changed sum", "wrong-sum", "but there were"),
        ("cut rows", "damaged-answer", "end too early"),
        ("doubled rows", "wrong-index", "index lookup"),
    ],
)
def test_a_planted_error_is_found_and_names_its_store(planted, anomaly, words):
    verdict = verdict_on(ops_with(planted))
    assert verdict.counts == {anomaly: 1}
    (found,) = verdict.anomalies
    assert words in found.explanation
    assert found.about.node in NAMES.values()
    assert found.about.node in found.explanation


@pytest.mark.long
def test_rows_in_another_order_or_beyond_the_limit_are_wrong():
    def changed(change):
        ops = ops_with()
        selects = (op.value for op in ops if op.type == OK and op.value.get("select", {}).get("limit") == 70)
        change(
            next(
                decoded
                for decoded in selects
                if decoded["select"]["kind"] == "index" and len(decoded["parts"][-1]["rows"]) > 6
            )
        )
        return verdict_on(ops).anomalies[0].explanation

    assert "before account" in changed(lambda value: value["parts"][-1]["rows"].reverse())
    assert "did not belong" in changed(lambda value: value["select"].update(limit=6))


@pytest.mark.long
def test_a_run_without_a_select_after_the_faults_is_unknown():
    assert verdict_on([op for op in ops_with() if not op.value.get("final")]).valid == "unknown"


@pytest.mark.long
@pytest.mark.parametrize("damage", [{"parts": None}, {"ts": None}, {"select": {"kind": "join", "ranges": []}}])
def test_a_malformed_select_is_refused(damage):
    ops = ops_with()
    next(op for op in ops if op.type == OK and "select" in op.value).value.update(damage)
    with pytest.raises(UsageError, match="no select"):
        verdict_on(ops)
