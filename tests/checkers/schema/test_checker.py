"""Each check fails on a real episode with a planted mistake, and passes on the episode as it was recorded."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from quorumquake.checkers.schema.checker import SchemaChecker
from quorumquake.checkers.schema.episodes import Episode
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import INFO, NEMESIS, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.history import History
from quorumquake.harness.records.schema.entries import (
    SCHEMA_RECORD,
    STALL_NS,
    TABLE_SCAN,
    Change,
    Commit,
    End,
    Outcome,
    Read,
    Row,
    Separate,
    Show,
    Start,
    State,
    Statement,
    Verify,
    Write,
)
from tests.support.episodes import judge, lines_of, recorded, statements, with_answer
from tests.support.properties import examples

pytestmark = pytest.mark.long

LOST = {"error": "Lost connection", "code": None}
DUPLICATE = {"error": "Duplicate entry '7' for key 't1.uk_u_idx'", "code": 1062}


@pytest.fixture(scope="module")
def sound():
    return recorded("sound")


def reads(entries, holds):
    return [each for each in statements(entries, Read) if each.rows and holds(each.intent)]


def last_scan(entries):
    return reads(entries, lambda read: read.way == TABLE_SCAN)[-1]


def committed(entries):
    """The transactions of the writers that have committed a write."""
    txns = Episode(entries[0], list(entries)).txns[1:]
    return [txn for txn in txns if txn.new and isinstance(txn.statements[-1].intent, Commit) and txn.done < 1e18]


def first_write(entries, verb):
    writes = (each for txn in committed(entries) for each in txn.statements if isinstance(each.intent, Write))
    return next(each for each in writes if each.sql.startswith(verb) and not each.error)


def last_change(entries):
    return [each for each in statements(entries, Change) if not each.error][-1]


def with_outcome(entries, change, state):
    (outcome,) = (each for each in entries if isinstance(each, Outcome) and each.change == change.intent.number)
    return with_answer(entries, outcome, state=state)


def lose_row(entries):
    return with_answer(entries, last_scan(entries), rows=last_scan(entries).rows[1:])


def double_row(entries):
    return with_answer(entries, last_scan(entries), rows=[*last_scan(entries).rows, last_scan(entries).rows[0]])


def undo_last_commit(entries):
    """The total stays right, so only the model can tell."""
    txn = max(committed(entries), key=lambda txn: txn.done)
    rows = [row for row in (*last_scan(entries).rows, *txn.old) if row not in txn.new]
    return with_answer(entries, last_scan(entries), rows=rows)


def tear_unknown_commit(entries):
    txn = max(committed(entries), key=lambda txn: txn.done)
    torn = with_answer(entries, last_scan(entries), rows=[*last_scan(entries).rows, txn.old[0]])
    return with_answer(torn, txn.statements[-1], **LOST)


def read_the_future(entries):
    first = reads(entries, lambda read: read.way == TABLE_SCAN)[0]
    return with_answer(entries, first, rows=last_scan(entries).rows)


def miss_in_locking_read(entries):
    locking = (
        each for txn in committed(entries) for each in txn.statements[:1] if each.rows and each.intent.is_locking
    )
    return with_answer(entries, next(locking), rows=[])


def lose_index_entry(entries):
    read = reads(entries, lambda read: "the index" in read.way)[-1]
    return with_answer(entries, read, rows=read.rows[1:])


def miss_in_cached_plan(entries):
    lookups = (each for each in reads(entries, lambda read: read.where) if "auditor" in each.session)
    return with_answer(entries, next(each for each in lookups if each.is_prepared), rows=[])


def lose_default(entries):
    read = reads(entries, lambda read: "the column" in read.way)[-1]
    return with_answer(entries, read, rows=[(read.rows[0][0], None), *read.rows[1:]])


def deny_commit(entries):
    return with_answer(entries, committed(entries)[-1].statements[-1], error="Write conflict", code=9007)


def commit_twice(entries):
    again = [replace(each, session="twin") for txn in committed(entries)[:1] for each in (txn.begin, *txn.statements)]
    return [*entries[:-1], *again, entries[-1]]


def make_money(entries):
    return with_answer(entries, entries[0], total=entries[0].total - 1)


def miss_in_update(entries):
    return with_answer(entries, first_write(entries, "UPDATE"), count=0)


def refuse_insert(entries):
    return with_answer(entries, first_write(entries, "INSERT"), **DUPLICATE)


def refuse_commit(entries):
    return with_answer(entries, committed(entries)[0].statements[-1], **DUPLICATE)


def refuse_change(entries):
    return with_answer(entries, last_change(entries), **DUPLICATE)


def repeat_id(entries):
    writes = (each for txn in committed(entries) for each in txn.statements if isinstance(each.intent, Write))
    first, *_, last = (each for each in writes if each.first_id and not each.intent.new[0].id)
    return with_answer(entries, last, first_id=first.first_id)


def pass_forbidden_insert(entries):
    blunder = [each for each in statements(entries, Write) if each.intent.count is None][-1]
    return with_answer(entries, blunder, error="", code=None, count=2)


def with_definition(entries, old, new):
    show = statements(entries, Show)[-1]
    return with_answer(entries, show, rows=[(show.rows[0][0], show.rows[0][1].replace(old, new, 1))])


def claim_unique_places(entries):
    return with_definition(entries, "\n) ", ",\n  UNIQUE KEY `uk_p_idx` (`p`)\n) ")


def lose_not_null(entries):
    return with_definition(entries, "`p` int NOT NULL", "`p` int")


def cancel_with_trace(entries):
    return with_answer(entries, last_change(entries), error="Cancelled DDL job", code=8214)


def roll_back_with_trace(entries):
    return with_answer(with_outcome(entries, last_change(entries), "rolled back"), last_change(entries), **LOST)


def fail_admin_check(entries):
    return with_answer(entries, statements(entries, Verify)[-1], error="data inconsistency in table", code=8223)


def panic(entries):
    return with_answer(entries, last_scan(entries), rows=[], error="runtime error: index out of range", code=1105)


def stall(entries, for_ns=STALL_NS + SECOND):
    end = entries[-1].time
    return [*entries[:-1], State(last_change(entries).intent.number, "write only", end, end + for_ns), entries[-1]]


MISTAKES = {
    lose_row: "rows-differ",
    double_row: "rows-differ",
    undo_last_commit: "rows-differ",
    tear_unknown_commit: "rows-differ",
    read_the_future: "rows-differ",
    miss_in_locking_read: "rows-differ",
    lose_index_entry: "ways-differ",
    miss_in_cached_plan: "ways-differ",
    lose_default: "ways-differ",
    deny_commit: "G1a",
    commit_twice: "lost-update",
    make_money: "wrong-total",
    miss_in_update: "wrong-count",
    refuse_insert: "false-duplicate",
    refuse_commit: "false-duplicate",
    refuse_change: "false-duplicate",
    repeat_id: "repeated-id",
    pass_forbidden_insert: "broken-constraint",
    claim_unique_places: "broken-constraint",
    lose_not_null: "wrong-schema",
    cancel_with_trace: "wrong-schema",
    roll_back_with_trace: "wrong-schema",
    fail_admin_check: "inconsistent-data",
    panic: "statement-panic",
    stall: "stalled-job",
}
IN_OTHER_EPISODE = {repeat_id: "generated", lose_default: "bugs-list"}


def test_a_sound_episode_is_valid(sound):
    verdict = judge(sound)
    assert (verdict.valid, verdict.counts, verdict.details["complete"]) == (True, {}, 1)


@pytest.mark.parametrize(("plant", "anomaly"), MISTAKES.items(), ids=[plant.__name__ for plant in MISTAKES])
def test_a_planted_mistake_is_found_and_passes_for_no_known_bug(sound, plant, anomaly):
    def new_anomalies(entries):
        return {each.name for each in judge(entries).anomalies if not each.about.kind}

    entries = recorded(IN_OTHER_EPISODE[plant]) if plant in IN_OTHER_EPISODE else sound
    assert entries is sound or not new_anomalies(entries)
    assert anomaly in new_anomalies(plant(entries))


def test_an_anomaly_names_the_statement_the_state_of_the_job_and_both_answers(sound):
    states = [each for each in sound if isinstance(each, State) and each.state == "write only"]
    indexed = reads(sound, lambda read: "the index" in read.way)
    read = next(each for each in indexed if any(s.since < each.start and each.end < s.until for s in states))
    (anomaly,) = judge(with_answer(sound, read, rows=[*read.rows[1:], (-77,) * len(read.rows[0])])).anomalies
    assert all(words in anomaly.text for words in (read.sql, "'write only'", "(-77", f"({read.rows[0][0]}"))


@settings(max_examples=examples(100), deadline=None)
@given(data=st.data(), name=st.sampled_from(["sound", "generated"]))
def test_lost_answers_cause_no_anomaly(data, name):
    entries = recorded(name)
    lost = data.draw(st.sets(st.sampled_from([id(each) for each in statements(entries, Commit | Change)[2:]])))
    assert judge([replace(each, **LOST) if id(each) in lost else each for each in entries]).counts == {}


def test_only_an_exchange_excuses_the_rows_that_it_moves(sound):
    (separation,) = statements(sound, Separate)
    assert "rows-differ" in judge(with_answer(sound, separation, intent=None)).counts


def test_a_shared_value_may_collide_with_a_row_that_the_same_statement_changes_later(sound):
    """TiDB checks unique values row by row."""
    update = first_write(sound, "UPDATE")
    one, two = Row(-901, 901, 0, 0, 9001), Row(-902, -1, 0, 0, 9002)

    def refused(u):
        swap = Write([one, two], [one._replace(u=u, ver=9003), two._replace(u=902, ver=9004)], 2)
        return "false-duplicate" in judge(with_answer(sound, update, intent=swap, **DUPLICATE)).counts

    assert (refused(-1), refused(-2)) == (False, True)


def test_a_change_without_an_answer_or_a_job_may_have_happened(sound):
    change = last_change(sound)
    assert judge(with_answer(with_outcome(sound, change, ""), change, **LOST)).valid is True


def test_a_job_may_wait_for_the_leases_after_the_last_fault(sound):
    end = sound[-1].time
    kill = InjectedFault("kill", end, end + 2 * SECOND, True, True, ["tidb1"], {}, {}, True)
    assert judge(stall(sound, STALL_NS - 60 * SECOND)).valid is True
    assert judge(stall(sound), [kill]).valid is True


def test_only_states_with_reads_and_writes_count(sound):
    assert all(kind["states"] for kind in judge(sound).details["kinds"].values())
    unheld = judge([replace(each, until=each.since) if isinstance(each, State) else each for each in sound])
    assert (unheld.valid, unheld.shortfall) == ("unknown", True)


def test_a_named_group_of_changes_must_have_met_the_load(sound):
    assert judge(sound, named=["index"]).valid is True
    assert judge(sound, named=["index", "rename"]).valid == "unknown"


def test_an_episode_that_was_cut_short_is_unknown(sound):
    later = Start(2, sound[-1].time, 100)
    assert judge([*sound, later]).valid == "unknown"
    assert judge([*sound, later, End(later.time, "the run was stopped")]).valid == "unknown"


def test_a_record_without_its_end_raises_no_alarm_over_the_statements_that_it_lacks(sound):
    without_commits = [each for each in sound[:-1] if not (isinstance(each, Statement) and each.sql == "COMMIT")]
    assert judge(without_commits).valid == "unknown"


@pytest.mark.parametrize("line", [b'{"is":"state"}\n', b"\xff\n"])
def test_a_damaged_record_is_unknown(sound, line):
    lines = lines_of(lose_row(sound))
    checker = SchemaChecker(SCHEMA_RECORD.parse([*lines[:9], line, *lines[9:]]))
    verdict = checker.check(History.from_ops([Op(0, 0, NEMESIS, INFO, "heal-all", {})] * 2), CheckContext())
    assert verdict.valid == "unknown"
    assert "line 10" in verdict.note
