"""Two records of a real TiKV, unchanged and with planted bugs.

``sound`` had churn. ``retried-flush`` had all faults, and tikv#19897; its logs keep only the lines on flushes.
"""

import gzip
import shutil
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from quorumquake.checkers.backups.checker import BackupChecker, judge
from quorumquake.checkers.backups.log import ANNOUNCED
from quorumquake.checkers.shipped.record import RunRecord
from quorumquake.checkers.shipped.runs import recognise_anomaly
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records import backups
from quorumquake.harness.records.backups import BACKUPS, Announced, Flushed, Found, Ingested, Restored, Summed
from quorumquake.harness.records.commits import ABSENT, Attempt, Began, Complete, Outcome, Settled
from quorumquake.harness.records.results import Results
from quorumquake.reports.run.story import build_story

pytestmark = pytest.mark.usefixtures("nonsense")

HERE = Path(__file__).parent
OTHER_VALUE = "other#0123456789abcdef#5"


def lines_of(name):
    return gzip.decompress((HERE / name / "backups.jsonl.gz").read_bytes())


def entries_of(name):
    return msgspec.json.Decoder(backups.Entry).decode_lines(lines_of(name))


@pytest.fixture
def record():
    return entries_of("sound")


def of(record, kind, **fields):
    found = (entry for entry in record if isinstance(entry, kind))
    return [entry for entry in found if all(getattr(entry, name) == value for name, value in fields.items())]


def rows(record):
    return [row for flush in of(record, Flushed) for row in flush.rows]


def some_row(record, kind, is_long=False):
    """Return a commit record of a transaction that a client has attempted."""
    attempted = {attempt.start_ts for attempt in of(record, Attempt)}
    fitting = (row for row in rows(record) if row.kind == kind and row.start_ts in attempted)
    return next(row for row in fitting if kind == "delete" or (row.value == ABSENT) == is_long)


def copies(record, row, kind=None):
    wanted = kind or row.kind, row.key, row.start_ts
    return [stored for stored in rows(record) if (stored.kind, stored.key, stored.start_ts) == wanted]


def remove(record, doomed):
    for flush in of(record, Flushed):
        flush.rows = [row for row in flush.rows if row not in doomed]


def change(found, **fields):
    for entry in found:
        for name, value in fields.items():
            setattr(entry, name, value)


def change_sum(summed, **differences):
    first = summed.sums[0]
    summed.sums[0] = replace(
        first, **{name: getattr(first, name) ^ difference for name, difference in differences.items()}
    )


def one_replica(views, change_values):
    """Let the last store of the first view that has keys differ from the others."""
    at, view = next((at, view) for at, view in enumerate(views) if view.values)
    values = dict(view.values)
    change_values(values)
    views.insert(at + 1, replace(view, stores=[view.stores.pop()], values=values))


def postpone_first_flush(record):
    flush = next(flush for flush in of(record, Flushed) if any(row.kind == "put" for row in flush.rows))
    late = [copy for row in flush.rows for copy in copies(record, row)]
    remove(record, late)
    record.append(Flushed(0, "late.meta", late))


def store_failed_commit(record):
    row = some_row(record, "put")
    record += [Attempt(row.commit_ts + 1, {row.key: row.value}), Outcome(row.commit_ts + 1, 0)]
    record.append(Flushed(0, "x.meta", [replace(row, start_ts=row.commit_ts + 1, commit_ts=row.commit_ts + 2)]))


def tear_unanswered_ingest(record):
    request = next(ingest for ingest in of(record, Ingested, outcome="ok") if len(ingest.values) > 1)
    request.outcome = "unknown"
    for view in of(record, Found)[0].views:
        view.values.pop(next(iter(request.values)), None)


def restore_too_early(record):
    restored = of(record, Restored)[-1]
    restored.ts = restored.since


MISSING, WRONG = "log-backup-missing-write", "log-backup-wrong-write"
BUGS = {
    "a put is lost": (MISSING, lambda r: remove(r, copies(r, some_row(r, "put")))),
    "a delete is lost": (MISSING, lambda r: remove(r, copies(r, some_row(r, "delete")))),
    "a long value is lost": (MISSING, lambda r: remove(r, copies(r, some_row(r, "put", True), "value"))),
    "a later flush hides a gap": (MISSING, postpone_first_flush),
    "a short value changes": (WRONG, lambda r: change(copies(r, some_row(r, "put")), value=OTHER_VALUE)),
    "a long value changes": (WRONG, lambda r: change(copies(r, some_row(r, "put", True), "value"), value=OTHER_VALUE)),
    "a put becomes a delete": (WRONG, lambda r: change(copies(r, some_row(r, "put")), kind="delete", value=ABSENT)),
    "a commit moves": (WRONG, lambda r: change(copies(r, row := some_row(r, "put")), commit_ts=row.commit_ts + 1)),
    "a failed commit is stored": ("log-backup-phantom-write", store_failed_commit),
    "a file has another hash": ("log-backup-damaged-file", lambda r: change(of(r, Flushed)[:1], damage="hash")),
    "a backup has another value": ("backup-differs", lambda r: change_sum(of(r, Summed, what="full backup")[0], crc=1)),
    "an increment miscounts": ("backup-differs", lambda r: change_sum(of(r, Summed, what="increment")[0], count=1)),
    "an increment has all keys": (
        "backup-differs", lambda r: change(first := of(r, Summed, what="increment")[:1], since=first[0].ts - 1)),
    "a checksum has another size": ("wrong-checksum", lambda r: change_sum(of(r, Summed, what="checksum")[0], size=1)),
    "a restore passes its point": ("restore-differs", restore_too_early),
    "a replica lacks an account": ("restore-differs", lambda r: one_replica(of(r, Restored)[0].views, dict.popitem)),
    "a replica lacks an ingested key": ("ingest-differs", lambda r: one_replica(of(r, Found)[0].views, dict.popitem)),
    "a refused ingest acts": ("ingest-differs", lambda r: change(of(r, Ingested, outcome="ok")[:1], outcome="refused")),
    "half an ingest acts": ("ingest-differs", tear_unanswered_ingest),
}  # fmt: skip


def test_a_sound_record_is_valid_and_restores_the_money(record):
    verdict = judge(record, is_bank=True)
    assert verdict.valid is True, verdict
    assert verdict.details["judged_writes"] == verdict.details["writes"] == 284
    assert "15 accounts with a total of 800" in verdict.details["measured"]


@pytest.mark.long
@pytest.mark.parametrize("bug", BUGS)
def test_a_planted_bug_gives_its_anomaly_and_no_other(record, bug):
    anomaly, plant = BUGS[bug]
    plant(record)
    assert set(judge(record).counts) == {anomaly}


def test_duplicates_aborted_values_and_unanswered_ingests_are_no_fault(record):
    long_value = copies(record, some_row(record, "put", True), "value")[0]
    unused_ts = long_value.start_ts + 10_000
    record.append(Flushed(0, "again.meta", [*rows(record), replace(long_value, start_ts=unused_ts)]))
    change(of(record, Ingested), outcome="unknown")
    assert judge(record).valid is True


def test_the_verdict_carries_the_worst_lag_for_the_limit_of_a_gate(record):
    verdict = judge(record)
    worst_s = max(lag for _, lag in verdict.details["lags_ns"]) / 1e9
    assert Results(verdicts=[verdict]).measures() == {"backup-lag": worst_s}
    assert worst_s > 0
    assert not judge(record, has_log=False).measures


def forget_outcome(record, row):
    return [entry for entry in record if not (isinstance(entry, Outcome) and entry.start_ts == row.start_ts)]


def without_settling(record):
    return [entry for entry in record if not isinstance(entry, Settled)]


def test_a_commit_without_an_answer_is_owed_once_a_store_has_confirmed_it(record):
    row = some_row(record, "put")
    remove(record, [stored for stored in rows(record) if stored.start_ts == row.start_ts])
    unknown = forget_outcome(without_settling(record), row)
    assert not judge(unknown).counts
    assert set(judge([*unknown, Settled(row.commit_ts, {row.start_ts: row.commit_ts}, [])]).counts) == {MISSING}


def test_the_log_may_have_an_unanswered_commit_unless_a_store_has_ruled_it_out(record):
    row = some_row(record, "put")
    unknown = forget_outcome(without_settling(record), row)
    assert not judge(unknown).counts
    assert "log-backup-phantom-write" in judge([*unknown, Settled(row.commit_ts, {}, [row.start_ts])]).counts


def test_a_difference_in_a_key_of_an_unknown_commit_is_unknown(record):
    restored = of(record, Restored)[-1]
    key = next(iter(restored.views[0].values))
    restored.views[0].values[key] = OTHER_VALUE
    verdict = judge([*record, Attempt(restored.ts - 1, {key: OTHER_VALUE})])
    assert (verdict.valid, verdict.counts) == ("unknown", {})


@pytest.mark.parametrize(("place", "counts"), [(-1, {MISSING}), (-2, {MISSING, "restore-differs"})])
def test_only_the_newest_write_of_a_key_explains_its_wrong_restore(record, place, counts):
    restored = of(record, Restored)[-1]
    restored.since = of(record, Began)[0].ts
    view = next(view for view in restored.views if view.values)
    key = next(iter(view.values))
    view.values[key] = OTHER_VALUE
    commits = {row.commit_ts: row for row in rows(record) if row.key == key and 0 < row.commit_ts <= restored.ts}
    remove(record, copies(record, commits[sorted(commits)[place]]))
    assert set(judge(record).counts) == counts


@pytest.mark.parametrize("lost", [Complete, Restored, Announced])
def test_a_record_that_shows_too_little_is_unknown(record, lost):
    assert judge([entry for entry in record if not isinstance(entry, lost)]).valid == "unknown"


@pytest.mark.parametrize(
    ("save", "valid"),
    [
        (lambda lines: b"\xef\xbb\xbf" + lines.replace(b"\n", b"\r\n") + b"\r\n", True),
        (lambda lines: lines[: len(lines) // 2], "unknown"),
        (lambda lines: lines.replace(b'["flushed"', b'["flu', 1), "unknown"),
        (lambda _: b"", "unknown"),
    ],
)
def test_a_changed_file_raises_no_false_alarm(tmp_path, save, valid):
    folder = RunFolder(tmp_path)
    BACKUPS.path(folder).write_bytes(save(lines_of("sound")))
    assert BackupChecker(BACKUPS.read(folder)).check(None, None).valid == valid


def relations(folder):
    verdict = judge(entries_of("retried-flush"))
    assert (set(verdict.counts), verdict.details["missing_writes"]) == ({MISSING}, 44)
    history = History.from_ops([Op(0, 0, 0, INVOKE, "read"), Op(0, 1, 0, OK, "read")])
    record = RunRecord(history, {"TiKV": ["9.0.0-beta.2"]}, folder=RunFolder(folder))
    labels = [recognise_anomaly(anomaly, record, {}) for anomaly in verdict.anomalies]
    return {(label.id, label.relation) for label in labels}


def test_the_story_has_the_flushes_of_the_store_that_announced_too_much():
    verdict = judge(entries_of("retried-flush"))
    history = History.from_ops([Op(0, 0, 0, INVOKE, "read"), Op(0, 1, 0, OK, "read")])
    results = Results(valid=False, verdicts=[verdict], cluster="docker")
    story = build_story(RunFolder(HERE / "retried-flush"), results, history)
    (store,) = {step.who for step in story.steps}
    assert store == verdict.anomalies[0].about.node
    assert [step.what for step in story.steps][-2:] == ["failed to flush", "finished a flush"]


def test_a_checkpoint_after_a_retried_flush_is_recognised():
    assert relations(HERE / "retried-flush") == {("early-log-checkpoint", "matches")}


@pytest.mark.parametrize("instead", ["something else", "log backup flush done", "Welcome to TiKV"])
def test_the_same_gap_without_a_failed_flush_only_resembles_that_bug(tmp_path, instead):
    shutil.copytree(HERE / "retried-flush/logs", tmp_path / "logs")
    for log in tmp_path.glob("logs/*.log"):
        log.write_text(log.read_text().replace("backup steam do flush fail", instead))
    assert relations(tmp_path) == {("early-log-checkpoint", "resembles")}


QUEUED = """\
2027-01-03T13:27:45.039130579Z [INFO] [router.rs:809] ["backup stream trigger flush task by tick"]
2027-01-03T13:27:46.062224696Z [INFO] [endpoint.rs:1054] ["min_ts prepared for flushing"] [min_ts=471592564425228289]
"""


@pytest.mark.parametrize(
    ("log", "expected"),
    [
        (QUEUED, ("queued-flush", "matches")),
        (QUEUED.replace("45.039", "46.039"), ("early-log-checkpoint", "resembles")),  # the commit came first
        (QUEUED.replace("228289", "228290"), ("early-log-checkpoint", "resembles")),
        (QUEUED.replace("trigger", "other"), ("early-log-checkpoint", "resembles")),
    ],
)
def test_a_commit_behind_a_queued_flush_is_another_bug(tmp_path, log, expected):
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs/kv4.log").write_text(log)
    facts = Facts(kind=ANNOUNCED, nodes=("kv4",), timestamps=(471592564425228289, 471592564399013889))
    history = History.from_ops([Op(0, 0, 0, INVOKE, "read"), Op(0, 1, 0, OK, "read")])
    record = RunRecord(history, {"TiKV": ["9.0.0-beta.2"]}, folder=RunFolder(tmp_path))
    label = recognise_anomaly(Anomaly(MISSING, [], "", facts=facts), record, {})
    assert (label.id, label.relation) == expected


def label_on(version, anomaly, folder=None):
    history = History.from_ops([Op(0, 0, 0, INVOKE, "read"), Op(0, 1, 0, OK, "read")])
    label = recognise_anomaly(anomaly, RunRecord(history, {"TiKV": [version]}, folder=folder and RunFolder(folder)), {})
    return label and (label.id, label.relation)


def overwritten(record, name, *, entries_later=0, keeps_rows=False):
    """Give the fullest file this name, and let a later flush write it again."""
    first = max(of(record, Flushed), key=lambda flush: len(flush.rows))
    first.file = name
    record.insert(record.index(first) + 1 + entries_later, replace(first, rows=first.rows if keeps_rows else []))


WITHOUT_PD = "0000000000000000-06A0000000000001-06A0000000000001-06A0000000000009.meta"


@pytest.mark.parametrize("is_announced", [False, True])
def test_the_writes_of_overwritten_metadata_are_missing_and_no_store_is_blamed(record, is_announced):
    first = max(of(record, Flushed), key=lambda flush: len(flush.rows))
    until_last = record.index(of(record, Announced)[-1]) - record.index(first) - 1
    overwritten(record, WITHOUT_PD, entries_later=until_last if is_announced else 0)
    (anomaly,) = judge(record).anomalies
    assert (anomaly.name, anomaly.about.file, anomaly.about.nodes) == (MISSING, WITHOUT_PD, ())
    assert label_on("8.5.4", anomaly) == ("overwritten-log-metadata", "matches")
    assert label_on("8.5.5", anomaly) == ("overwritten-log-metadata", "regression")


def test_metadata_that_is_overwritten_with_a_timestamp_is_another_bug(record):
    overwritten(record, WITHOUT_PD.replace("0", "1", 1))
    assert label_on("8.5.4", judge(record).anomalies[0]) is None


def test_metadata_that_is_written_again_with_its_rows_loses_nothing(record):
    overwritten(record, WITHOUT_PD, keeps_rows=True)
    assert judge(record).valid is True


@pytest.mark.parametrize(
    ("version", "flush_ts", "expected"),
    [
        ("8.5.4", 0, "overwritten-log-metadata"),
        ("8.5.4", 471592564425228289, "early-log-checkpoint"),
        ("8.5.5", 0, "early-log-checkpoint"),
        ("7.5.1", 0, "checkpoint-during-flush"),
        ("7.5.2", 0, "early-log-checkpoint"),
        ("nightly", 0, "early-log-checkpoint"),
    ],
)
def test_a_missing_write_without_a_proof_resembles_the_bug_of_its_release(tmp_path, version, flush_ts, expected):
    (tmp_path / "logs").mkdir()
    (tmp_path / "logs/kv4.log").write_text(f"{QUEUED.splitlines()[1]} [flush_ts={flush_ts}]\n")
    anomaly = Anomaly(MISSING, [], "", facts=Facts(kind=ANNOUNCED, nodes=("kv4",)))
    assert label_on(version, anomaly, tmp_path) == (expected, "resembles")
