"""What the timeline says about keys, and what it keeps of a history that is too long."""

import base64
import json
import random
import re
import zlib
from itertools import accumulate

import pytest

from quorumquake.harness.core.op import Op
from quorumquake.harness.core.verdict import Anomaly, Incident
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.reports.run.html import render_report
from quorumquake.reports.timeline import payload
from quorumquake.reports.timeline.embed import build_timeline
from quorumquake.reports.timeline.lives import RowCertainty, VersionOrdering
from quorumquake.reports.timeline.payload import Extras
from tests.reports import made

ORDERED, TIED, UNKNOWN, NO_VERSION = RowCertainty
NO_WRITER = -1


class Data:
    """The data in the page, read as the scripts read it."""

    def __init__(self, history, results=None, **extras):
        markup = build_timeline(history, results or Results(), Extras(**extras)).markup
        text = re.findall(r'timeline-data">([^<]*)', markup)[0]
        self.size = len(text)
        firsts = [line.split(" ")[0] for line in text.split("\n")]
        self.index, *blocks = (json.loads(zlib.decompress(base64.b64decode(block))) for block in firsts)
        self.numbers = list(accumulate(self.index["indexSteps"]))
        first_life = -(-len(self.numbers) // self.index["blockOps"])
        self.fields = [fields for block in blocks[:first_life] for fields in read_fields(block)]
        self.hits = [hits for block in blocks[:first_life] for hits in block["hits"]]
        self.lives = dict(
            zip(self.index["keys"], (life for block in blocks[first_life:] for life in block), strict=True)
        )

    def life(self, key):
        order, texts, places, writers, readers = self.lives[key]
        bases = accumulate(step or 0 for step in writers)
        return VersionOrdering(order), [
            (text, NO_WRITER if step is None else base, list(accumulate(steps, initial=base))[1:], place)
            for text, place, step, steps, base in zip(texts, places, writers, readers, bases, strict=True)
        ]


def read_fields(block):
    def column(first, values):
        totals = accumulate(0 if isinstance(value, str) else value for value in values)
        return (
            value if isinstance(value, str) else int(first) + total for value, total in zip(values, totals, strict=True)
        )

    columns = {name: column(*rest) for name, *rest in block["columns"]}
    return [{name: next(columns[name]) for name in block["shapes"][shape]} for shape in block["shapeOf"]]


def serial(*calls):
    """A history of one operation after the other; each is ``f``, the value, and optionally the outcome and ``ext``."""
    ops = []
    for process, (f, value, *rest) in enumerate(calls):
        outcome, ext = (*rest, None)[:2] if rest else ("ok", None)
        ops.append(Op(0, len(ops) * 1000, process, "invoke", f, value))
        ops.append(Op(0, len(ops) * 1000, process, outcome, f, value, ext=ext))
    return History.from_ops(ops)


def test_the_timeline_calls_a_store_as_the_faults_do():
    sources = {"read_sources": [["10.0.0.5:20160", "leader"], ["10.0.0.9:20160", "leader"]]}
    spec = made.spec(description={"nodes": {"kv1": "10.0.0.5:20160"}})
    page = render_report(made.results(), serial(("read", None, "ok", sources)), spec)
    index = re.findall(r'timeline-data">([^<\n]*)', page)[0]
    assert json.loads(zlib.decompress(base64.b64decode(index)))["stores"] == [["10.0.0.9:20160", "kv1"]]


def append(element, outcome="ok"):
    return "txn", [["append", "k", element]], outcome


def read(*elements):
    return "txn", [["r", "k", list(elements)]]


def test_lists_have_the_order_of_their_reads_and_unread_elements_have_none():
    history = serial(
        read(), append(1), append(2), append(3), append(4, "fail"), append(5, "fail"), read(2), read(2, 1, 5)
    )
    assert Data(history).life("k") == (
        VersionOrdering.LISTS,
        [
            ("empty", NO_WRITER, [0], ORDERED),
            ("[… 2]", 2, [6], ORDERED),
            ("[… 1]", 1, [], ORDERED),
            ("[… 5]", 5, [7], ORDERED),  # it failed, but it shows
            ("[… 3]", 3, [], UNKNOWN),
            ("", NO_WRITER, [4], NO_VERSION),
        ],
    )


@pytest.mark.parametrize("reads", [[read(1, 2), read(2)], [read(2), read(1, 2)], [read(1, 2, 1)]])
def test_reads_that_contradict_each_other_prove_no_order(reads):
    assert Data(serial(append(1), append(2), *reads)).life("k")[0] is VersionOrdering.DISAGREE


def test_registers_have_the_order_of_commit_timestamps_if_there_are_any():
    late, early = {"commit_ts": 2**60 + 1}, {"commit_ts": 2**60}
    calls = [("write", [7, "a"], "ok", late), ("write", [7, "b"], "ok", early), ("write", [7, "c"], "info")]
    calls.append(("read", [7, "a"]))
    rows = [("b", 1, [], ORDERED), ("a", 0, [3], ORDERED), ("c", 2, [], UNKNOWN)]
    assert Data(serial(*calls)).life("7") == (VersionOrdering.COMMITS, rows)
    order, rows = Data(serial(*(call[:3] for call in calls))).life("7")
    assert (order, [row[0] for row in rows]) == (VersionOrdering.UNPROVED, ["a", "b", "c"])


def test_a_read_of_a_value_that_was_written_twice_belongs_to_no_write():
    history = serial(("write", 1), ("cas", [1, 2]), ("write", 1), ("read", 1), ("read", 1))
    order, rows = Data(history).life("register")
    assert order is VersionOrdering.EVENTS
    assert [row[:3] for row in rows] == [
        ("1", 0, []),
        ("1", NO_WRITER, [1]),
        ("2", 1, []),
        ("1", 2, []),
        ("1", NO_WRITER, [3, 4]),
    ]


def test_two_transfers_that_wrote_one_version_are_tied():
    def transfer(identity, outcome):
        return "transfer", {"id": identity, "read": [[3, 100, 0, 0, -1]], "write": [[3, 90, 1, identity, 0]]}, outcome

    order, rows = Data(serial(transfer(1, "ok"), transfer(2, "ok"), transfer(3, "info"))).life("3")
    assert order is VersionOrdering.NUMBERS
    assert [row[1:] for row in rows] == [
        (NO_WRITER, [0, 1, 2], ORDERED),
        (0, [], TIED),
        (1, [], TIED),
        (2, [], UNKNOWN),
    ]


def test_other_workloads_have_the_versions_that_their_clients_noted():
    first = {"reads": [[1, None], ["1", None]], "writer": "0.1", "written": [1, "1"], "commit_ts": 5}
    second = {"reads": [[1, "0.1"]], "writer": "1.1", "written": [1], "deleted": [1], "commit_ts": 6}
    data = Data(serial(("pay", None, "fail", {"earlier": [first]}), ("pay", None, "ok", second)))
    assert data.life("1 (2)") == (
        VersionOrdering.COMMITS,
        [("absent", NO_WRITER, [0], ORDERED), ("version 0.1", 0, [], ORDERED)],
    )
    assert data.life("1")[1] == [
        ("version 0.1", 0, [1], ORDERED),
        ("version 1.1, deleted", 1, [], ORDERED),
        ("absent", NO_WRITER, [0], UNKNOWN),
    ]


@pytest.mark.parametrize(
    ("calls", "keys"),
    [
        ([("transfer", {"from": 1, "to": 2, "amount": 5}), ("read", {"1": 0, "2": 10})], ["1", "2"]),
        ([("put", ["a", "x"]), ("append", ["a", "y"]), ("get", ["b", ""])], ["a", "b"]),
        ([("add", 1), ("add", 2), ("read", [1, 2])], []),
        ([("timestamp", 5)], []),
    ],
)
def test_keys_of_other_tools(calls, keys):
    data = Data(serial(*calls))
    assert list(data.lives) == keys
    assert all(data.life(key)[0] is VersionOrdering.EVENTS for key in keys)


def test_values_of_any_shape_are_accepted():
    odd = [None, True, 1.5, "", [], {}, [[]], [[1], {}], [["r", [], {}]], [["append", {}, []]], {"read": [[1] * 5, 7]}]
    draw = random.Random(1)
    noted = ("reads", "written", "writer", "deleted", "earlier", "commit_ts", "read_sources")
    sound = [append(1), ("write", [1, 1]), ("write", 1), ("transfer", odd[-1]), ("transfer", {}), ("add", [1, 1])]
    for usual in [*sound, ("pay", None, "ok", {"reads": []})]:
        sample = [
            (Op(0, 0, 0, "invoke", *usual[:2]), Op(1, 0, 0, "ok", *usual[:2], ext=usual[3] if usual[3:] else None))
        ]
        accesses = payload.AccessCollector(sample)
        for number in range(400):
            f, ext = draw.choice([usual[0], "read", "cas", "readback"]), {name: draw.choice(odd) for name in noted}
            values = [draw.choice([draw.choice(odd), draw.choices(odd, k=2)]) for _ in range(2)]
            accesses.add(number, Op(0, 0, 0, "invoke", f, values[0]), Op(1, 0, 0, "ok", f, values[1], ext=ext))
        assert all(versions.rows()[1] for versions in accesses.histories.values())


def test_a_long_history_keeps_whole_windows_and_every_operation_of_a_proof(monkeypatch):
    monkeypatch.setattr(payload, "OPERATIONS", 100)
    history = serial(*(("write", number) for number in range(1000)))
    incident = Incident("other", "It happened.", start_ns=400_000, end_ns=410_000)
    results = made.results(False, verdicts=made.verdicts(Anomaly("odd", [10, 1900], "Odd.")), incidents=[incident])
    data = Data(history, results)
    assert [data.numbers[op] for op in data.index["proofs"][0]["ops"]] == [10, 1900]
    assert any(begin < 400_000 and end > 410_000 for begin, end in data.index["windows"])
    inside = {
        n for n in range(0, 2000, 2) if any(a <= n * 1000 + 1000 and n * 1000 <= b for a, b in data.index["windows"])
    }
    assert len(inside) > 90
    assert inside <= set(data.numbers)
    assert "100 of its 1,000 operations: those around the incidents" in data.index["notes"][0]
    assert sum(map(sum, data.index["overview"])) == 1000


@pytest.mark.parametrize(("room", "whole"), [(60_000, True), (12_000, False)])
def test_wide_values_are_cut_before_operations_are_left_out(monkeypatch, room, whole):
    monkeypatch.setattr(payload, "ROOM", room)
    draw = random.Random(1)
    calls = [("load", draw.randbytes(400).hex(), "ok", {"start_ts": 2**63 + number}) for number in range(600)]
    data = Data(serial(*calls), made.results(False, verdicts=made.verdicts(Anomaly("odd", [1000], "Odd."))))
    assert data.size <= room
    assert (len(data.numbers) == 600) == whole == (data.index["windows"] is None)
    assert data.fields[data.numbers.index(1000)]["value"] == calls[500][1]
    assert data.fields[0]["value"].endswith("\N{HORIZONTAL ELLIPSIS}")
    assert [fields["start_ts"] for fields in data.fields] == [2**63 + number // 2 for number in data.numbers]
    assert "may be cut" in data.index["notes"][-1]


def test_a_read_of_the_empty_string_shows_no_hash_which_would_differ_in_each_process():
    _, rows = Data(serial(("get", ["tree", ""]), ("put", ["tree", "oak"]), ("get", ["tree", "oak"]))).life("tree")
    assert [text for text, *_ in rows] == ['""', "put oak", "oak"]


@pytest.mark.parametrize("as_field", [False, True])
def test_a_long_array_is_shown_as_it_was_recorded(as_field):
    numbers = list(range(400))
    value = {"ts": 7, "text": "a" * 600, "value": numbers} if as_field else numbers
    history = History.from_ops([Op(0, 1, 0, "invoke", "read"), Op(1, 2, 0, "ok", "read", value)])
    [fields] = Data(history).fields
    assert json.loads(fields.pop("value")) == numbers
    assert fields == ({"ts": 7, "text": "a" * 600} if as_field else {})
