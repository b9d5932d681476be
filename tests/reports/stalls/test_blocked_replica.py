"""Reports on stalls without an operation or an event, and on runs that the harness stopped early.

blocked-replica.log is from a real store without tikv#19030. It had kept its removed replica of region 27, and refused
one of region 2104 from 110 s on. One of these six lines is cut before the id of its region.
"""

import datetime as dt
import re
from pathlib import Path

import pytest

from quorumquake.checkers.stalls.explain import explain, facts_of
from quorumquake.checkers.stalls.sweeps import Stall
from quorumquake.harness.campaigns import trial
from quorumquake.harness.core.errors import EarlyStop, EnvironmentFailure, ExitCode
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.stalls.probes import Attempt
from quorumquake.harness.run import run as whole_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import Finished
from quorumquake.reports.run.html import render_report
from quorumquake.reports.run.story import build_story
from quorumquake.reports.statistics.overview import overview
from tests.reports import made

pytestmark = pytest.mark.usefixtures("nonsense")

LOG = Path(__file__).with_name("blocked-replica.log").read_text()
ORIGIN = dt.datetime(2027, 1, 4, 5, 3, 55, tzinfo=dt.UTC)
HISTORY = History.from_ops(made.bank_run(seconds=3).ops(), PlainEncoder())  # it ends long before the stall


def stall(kind="replica", start_s=111, node="kv1"):
    attempt = Attempt(kind, 2104, node, node, "the store has no such replica")
    found = Stall(start_s * SECOND, 175 * SECOND, attempt, proof=attempt, bound_ns=64 * SECOND)
    text = f"stalled-{kind}: {explain(found, [])}"
    return Anomaly(f"stalled-{kind}", [], text, start_ns=found.start, end_ns=found.end, facts=facts_of(found))


def results_with(anomaly, **changes):
    verdict = Verdict("progress", False, [anomaly], {anomaly.name: 1})
    return made.results(False, verdicts=[verdict], cluster="docker", **changes)


def logged(text, *seconds):
    return "".join(f"{ORIGIN + dt.timedelta(seconds=at):%Y-%m-%dT%H:%M:%S}Z {text}\n" for at in seconds)


def story_of(path, anomaly, **logs):
    folder = RunFolder(path)
    folder.logs.mkdir()
    folder.write_origin(int(ORIGIN.timestamp()) * SECOND)
    for node, text in logs.items():
        (folder.logs / f"{node}.log").write_text("".join(sorted(text.splitlines(keepends=True))))
    return build_story(folder, results_with(anomaly), HISTORY)


@pytest.mark.parametrize("kind", ["replica", "region", "key", "resolved-ts"])
def test_the_story_quotes_the_repeated_reason_and_follows_the_region_that_it_names(tmp_path, kind):
    noise = logged('[INFO] [raft.rs:1] ["starting a new election"] [region_id=2104]', *range(120, 140))
    story = story_of(tmp_path, stall(kind), kv1=LOG + noise)
    assert story.has_evidence
    assert re.search(r'kv1 .*"msg is overlapped with exist region" 5 times.*region 27', story.observed[1])
    followed = [step.what for step in story.steps if step.where == "region 27" and step.is_central]
    assert "index 10" in followed[-2]
    assert "removed" in followed[-1]
    assert "removed replica of region 27" in story.inferred[0]
    assert sum("msg is overlapped" in line.text for line in story.logs) == 2  # the first and the last
    assert story.regions == [2104]  # `shrink` and the storm aim at it


def test_a_replica_that_was_destroyed_is_not_said_to_be_kept(tmp_path):
    story = story_of(tmp_path, stall(), kv1=LOG + logged('[INFO] ["peer destroy itself"] [region_id=27]', 2))
    assert "region 27" in story.observed[1]
    assert story.inferred == []


def test_a_reason_that_ended_before_the_stall_is_not_quoted(tmp_path):
    story = story_of(tmp_path, stall(start_s=150), kv1=LOG)
    assert "overlapped" not in " ".join(story.observed)
    assert "region 2104" in " ".join(story.missing)


def test_the_region_is_found_at_the_end_of_a_long_line(tmp_path):
    line = f'[INFO] ["region overlapped"] [snap="id: 2104 start_key: {"7" * 900}"] [exist="id: 27"] [region_id=2104]'
    assert "region 27" in story_of(tmp_path, stall(), kv1=logged(line, 120, 121, 122)).observed[1]


@pytest.mark.parametrize(
    ("anomaly", "node", "line"),
    [
        (stall(), "kv2", '[ERROR] [snap.rs:1] ["failed to send snap"] [err="no \\"room\\""] [region_id=2104]'),
        (stall(), "kv1", '[WARN] [store.rs:1] ["failed to write"] [err="no \\"room\\" start_key: 7171"]'),
        (stall("timestamps", node="pd1"), "pd1", '[ERROR] [tso.go:1] ["failed to save"] [error="no \\"room\\""]'),
        (
            Anomaly("stalled-checkpoint", [], "the checkpoint stood.", start_ns=111 * SECOND, end_ns=175 * SECOND),
            "kv2",
            '[WARN] [errors.rs:1] ["backup stream meet error"] [err="no \\"room\\""]',
        ),
    ],
    ids=["leader", "whole store", "PD", "log backup"],
)
def test_other_repeated_reasons_are_quoted_with_their_error(tmp_path, anomaly, node, line):
    elsewhere = logged('[WARN] ["failed to flush"] [region_id=5]', *range(120, 130))
    story = story_of(tmp_path, anomaly, **{node: logged(line, 120, 121, 122) + elsewhere})
    assert story.has_evidence
    assert re.search(rf'{node} .*no "room".* 3 times', story.observed[-1])
    assert not re.search("7171|failed to flush", " ".join(story.observed))


def test_a_replica_without_an_event_gets_those_of_the_other_replicas(tmp_path):
    story = story_of(tmp_path, stall(), kv1="", kv2=logged('["became leader at term 6"] [region_id=2104]', 100))
    assert [(step.who, step.what) for step in story.steps] == [("kv2", "became leader")]


@pytest.mark.parametrize(
    ("anomaly", "first_s", "last_s"),
    [(stall(), 111, 175), (Anomaly("server-crash", [], "kv1 crashed", start_ns=SECOND, end_ns=SECOND), 1, 1)],
)
def test_the_picture_shows_an_anomaly_that_has_no_operations(anomaly, first_s, last_s):
    page = render_report(results_with(anomaly), HISTORY)
    (picture,) = re.findall(r'<svg[^>]*class="timeline".*?</svg>', page, re.DOTALL)
    ticks = [float(label) for label in re.findall(r">([\d.]+) s</text>", picture)]
    assert first_s - 15 < min(ticks) <= first_s + 10
    assert last_s - 10 <= max(ticks) < last_s + 15
    assert f">{anomaly.name}" in picture


@pytest.mark.parametrize(("kind", "is_error"), [("early-stop", False), ("faults-left", True)])
def test_an_early_stop_is_no_error(tmp_path, kind, is_error):
    results = results_with(stall(), failure="it ended: why", failure_kind=kind)
    folder = RunFolder(tmp_path)
    (note,) = re.findall(r'<div class="note">(.*: why.*)</div>', render_report(results, HISTORY))
    (line,) = re.findall(r".*: why", made.screen(results, overview(HISTORY), folder))
    assert ("error" in note.lower(), "error" in line) == (is_error, is_error)


@pytest.mark.usefixtures("true_sentences")
def test_the_summary_of_a_trial_that_stopped_early_tells_the_anomaly(tmp_path, monkeypatch):
    results = results_with(stall(), failure="it gave up", failure_kind="early-stop")
    finished = Finished(RunFolder(tmp_path), results, HISTORY, ExitCode.ANOMALY, results.failure)
    monkeypatch.setattr(trial, "run", lambda _: finished)
    assert "region 2104" in trial.RunTrial(make_spec("bank", nemesis="none")).carry_out().summary


def test_an_early_stop_does_not_hide_a_fault_that_was_left(tmp_path, monkeypatch):
    record = whole_run.record_run

    def stopped(*arguments):
        live = record(*arguments)
        live.failure = EarlyStop("no store answers")
        return live

    monkeypatch.setattr(whole_run, "record_run", stopped)
    monkeypatch.setattr(whole_run, "faults_left", lambda *_: EnvironmentFailure("a partition is still in force"))
    results = whole_run.run(
        plan_run(make_spec("set", seed=1, nemesis="none", time_limit="1s", out=str(tmp_path)))
    ).results
    assert results.stopped_early
    assert "a partition is still in force" in results.warnings
