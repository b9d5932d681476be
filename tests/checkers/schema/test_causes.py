"""The findings in TiDB are proved in the real episodes that met them, and not without their triggers."""

import pytest
from msgspec.structs import replace

from quorumquake.checkers.schema.causes import LIST_PANIC, PROVABLE
from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.checkers.shipped.runs import recognise_anomaly
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.schema.entries import SCHEMA_RECORD, TABLE_SCAN, Read, Statement
from tests.support.episodes import FOLDER, judge, recorded, statements, with_answer

pytestmark = pytest.mark.long

WITH_BUGS = sorted(path.name.removesuffix(".jsonl.gz") for path in FOLDER.glob("bugs-*"))


def causes(entries):
    return {anomaly.about.kind for anomaly in judge(entries).anomalies}


def episode_with(cause):
    return next(entries for entries in map(recorded, WITH_BUGS) if cause in causes(entries))


def test_each_anomaly_of_the_real_episodes_matches_its_finding():
    record = RunRecord(None, {"TiDB": ["8.5.8"]})
    anomalies = [anomaly for name in WITH_BUGS for anomaly in judge(recorded(name)).anomalies]
    labels = [recognise_anomaly(anomaly, record, {}) for anomaly in anomalies]
    assert {(label.id, label.relation) for label in labels} == {(cause, "matches") for cause in PROVABLE}


def test_a_row_that_stays_lost_is_new_beside_the_known_bugs():
    entries = recorded("bugs-partition-by")
    scan = [each for each in statements(entries, Read) if each.intent.way == TABLE_SCAN][-1]
    assert "" in causes(with_answer(entries, scan, rows=scan.rows[1:]))


def test_a_frequent_bug_hides_no_other_one_with_the_same_anomaly():
    entries = recorded("bugs-rename")
    scan = next(each for each in statements(entries, Read) if each.intent.way == TABLE_SCAN)
    anomalies = judge([*recorded("bugs-list") * 6, *with_answer(entries, scan, rows=scan.rows[1:])]).anomalies
    assert "" in {each.about.kind for each in anomalies if each.name == "rows-differ"}


@pytest.mark.parametrize(
    ("cause", "without_trigger"),
    [
        ("cached-partition", lambda each: replace(each, is_prepared=False)),
        ("replace-false-duplicate", lambda each: replace(each, sql=each.sql.replace("REPLACE", "INSERT"))),
        ("id-after-rename", lambda each: replace(each, sql=each.sql.replace("_CACHE 1", "_CACHE 100"))),
        (LIST_PANIC, lambda each: replace(each, error=each.error.replace("index out of range", "nil pointer"))),
    ],
)
def test_the_same_symptom_without_the_trigger_is_new(cause, without_trigger):
    found = causes([without_trigger(each) if isinstance(each, Statement) else each for each in episode_with(cause)])
    assert "" in found
    assert cause not in found


def test_a_logged_panic_matches_only_beside_its_statement(tmp_path):
    entries = episode_with(LIST_PANIC)
    node = next(each.about.node for each in judge(entries).anomalies if each.about.kind == LIST_PANIC)
    message = "runtime error: index out of range [3] with length 1 at /tidb/pkg/table/tables/partition.go:1454"
    logged = Anomaly("statement-panic", [], message, facts=Facts.of_crash(node, message))
    folder = RunFolder(tmp_path)
    assert recognise_anomaly(logged, RunRecord(None, {"TiDB": ["8.5.8"]}, folder=folder), {}).relation == "resembles"
    SCHEMA_RECORD.append(folder, entries)
    assert recognise_anomaly(logged, RunRecord(None, {"TiDB": ["8.5.8"]}, folder=folder), {}).relation == "matches"
