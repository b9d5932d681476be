import os
from pathlib import Path

import hypothesis.strategies as st
import msgspec
import pytest
from hypothesis import given, settings

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault, in_force
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.leaders import LeaderChange, changes
from quorumquake.reports.figures.plots import leader_figure
from quorumquake.reports.servers.leaders import Term, leader_moves, leader_terms, leaders_words, read_leaders
from tests.support.properties import examples

LOOKS = st.lists(
    st.dictionaries(st.sampled_from(["pd", "region 1", "region 2"]), st.sampled_from(["a", "b", "c"])), max_size=12
)


def written(looks: list[dict[str, str]]) -> list[LeaderChange]:
    """As the watch writes it, one look a second."""
    found: list[LeaderChange] = []
    for second, (before, now) in enumerate(zip([{}, *looks], looks, strict=False)):
        found += changes(before, now, second * SECOND)
    return found


@settings(deadline=None, derandomize=True, max_examples=examples(200))
@given(LOOKS)
def test_leaders_are_known_for_every_sample(looks: list[dict[str, str]]) -> None:
    rows = leader_terms(written(looks))
    for second, look in enumerate(looks):
        at = second * SECOND
        found = {
            what: reign.node
            for what, row in rows.items()
            for reign in row
            if reign.begin <= at and (reign.end is None or at < reign.end)
        }
        assert found == look
    moves = leader_moves(rows, [])
    assert sum(map(len, rows.values())) - len(rows) == sum(move.target is not None for move in moves)
    gone = {what for what, row in rows.items() if row[-1].end is not None}
    assert {move.group for move in moves if move.target is None} == gone


def test_a_leader_change_names_its_fault() -> None:
    kill = InjectedFault("kill", 3 * SECOND, 8 * SECOND, True, True, ["pd1"], {}, {}, True)
    late = InjectedFault("pause", 12 * SECOND, 13 * SECOND, True, True, ["kv1"], {}, {}, True)
    seen = [LeaderChange(0, "pd", "pd1"), LeaderChange(4 * SECOND, "pd", None), LeaderChange(6 * SECOND, "pd", "pd3")]
    (move,) = leader_moves(leader_terms(seen), [kill, late])
    assert (move.source, move.target, move.at) == ("pd1", "pd3", 6 * SECOND)
    assert (move.faults, move.without_leader) == ((kill,), 2 * SECOND)
    assert leaders_words([move]) == "1 of PD; up to 2 s without a leader"
    moment = 3 * SECOND + SECOND // 2  # within the second before it was seen
    (move,) = leader_moves(
        leader_terms(seen), [InjectedFault("pd-transfer", moment, moment, False, True, ["pd1"], {}, {}, True)]
    )
    assert [fault.kind for fault in move.faults] == ["pd-transfer"]
    (move,) = leader_moves(leader_terms(seen[:2]), [])
    assert (move.target, move.without_leader) == (None, None)


def test_malformed_lines_are_skipped(tmp_path: Path) -> None:
    path = tmp_path / "leaders.jsonl"
    assert read_leaders(RunFolder(tmp_path)) == []
    good = LeaderChange(5, "pd", "pd1")
    junk = [b"\xff\xfe", b"[]", b'{"time":"x","what":1}', b'{"time":1}', b"{" * 50_000, b'{"time":7,"what":"pd","node"']
    path.write_bytes(b"\n".join([junk[0], msgspec.json.encode(good), *junk[1:]]))
    assert read_leaders(RunFolder(tmp_path)) == [good]
    path.unlink()
    os.mkfifo(path)
    assert read_leaders(RunFolder(tmp_path)) == [], "a named pipe must not block"


@pytest.mark.figures
def test_leaders_beyond_the_figure_are_counted() -> None:
    rows = {f"region {n}": [Term("<b>&$x$</b>", 0, None)] for n in range(40)}
    figure, left_out = leader_figure({"pd": [Term("pd1", 0, None)], **rows}, [], 10 * SECOND)
    assert left_out == 41 - 12
    assert "<b>" not in figure
    assert "&lt;b&gt;" in figure


@settings(deadline=None, derandomize=True, max_examples=examples(200))
@given(LOOKS, st.lists(st.tuples(st.integers(0, 12), st.integers(0, 6), st.sampled_from([None, None, "refused"]))))
def test_a_move_has_the_faults_in_force_in_their_order(looks, spans):
    faults = [
        InjectedFault(str(at), start * SECOND, (start + length) * SECOND, True, True, [], {}, {}, True, error=error)
        for at, (start, length, error) in enumerate(spans)
    ]
    for move in leader_moves(leader_terms(written(looks)), faults):
        assert list(move.faults) == in_force(faults, move.at - (move.without_leader or 0) - SECOND, move.at)


def test_the_moves_of_a_day_are_read_and_do_not_each_look_at_all_faults(tmp_path):
    class Counted:
        looks = 0

        def __init__(self, second):
            self.start_ns = self.end_ns = second * SECOND

        @property
        def error(self):
            Counted.looks += 1

    path = tmp_path / "leaders.jsonl"
    line = '{"time":%d,"what":"region 1000","node":"kv%d"}\n'
    path.write_text("".join(line % (second * SECOND, second % 2) for second in range(86_400)))
    found = read_leaders(RunFolder(tmp_path))
    assert len(found) == 86_400
    faults = [Counted(second) for second in range(300)]
    assert len(leader_moves(leader_terms(found[:301]), faults)) == 300
    assert Counted.looks <= 3 * len(faults)
