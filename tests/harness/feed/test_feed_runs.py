"""Whole runs with ``--change-feed``."""

import pytest

from quorumquake.cluster.sim.client_feed import SimChangeFeed
from quorumquake.harness.check.whole_run import check_run
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.feed import follower
from quorumquake.harness.feed.connection import now_s
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.feed import FEED
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.run.stored import check_of
from quorumquake.harness.shrink.simulated import simulate_and_judge

NAME = "change-feed"


def spec(workload="bank", **options):
    return make_spec(workload, **{"change_feed": True, "seed": 0, "time_limit": 30, "rate": 15, **options})


def not_valid(results):
    return {verdict.checker: verdict.valid for verdict in results.verdicts if verdict.valid is not True}


@pytest.mark.long
def test_a_seed_gives_the_same_record_in_a_folder_and_in_memory(tmp_path):
    asked = spec(deep=True, time_limit=40)
    folder = RunFolder(tmp_path)
    record_run(plan_run(asked), folder)
    results, history = simulate_and_judge(asked)
    assert not_valid(check_run(check_of(asked), folder)[0]) == not_valid(results) == {}
    assert FEED.path(folder).read_bytes() == b"".join(history.attachments[FEED.name])
    assert {"dropped", "joined"} <= results.details_of(NAME)["endings"].keys()
    assert results.details_of(NAME)["late_subscriptions"]

    FEED.path(folder).unlink()
    assert not_valid(check_run(check_of(asked), folder)[0]) == {NAME: "unknown"}
    assert not_valid(check_run(check_of(asked), folder, in_progress=True)[0]) == {}


@pytest.mark.long
@pytest.mark.figures
def test_the_feed_covers_all_epochs(tmp_path):
    finished = run(plan_run(spec(epoch_size=100, nemesis="none", time_limit=20, out=str(tmp_path))))
    assert not_valid(finished.results) == {}
    assert finished.results.details_of(NAME)["judged"]
    assert b'"00000000/1/"' in FEED.path(finished.folder).read_bytes()
    report = finished.folder.report.read_text()
    assert all(words in report for words in ("commits judged (100 %)", "lag of the feed", "total in the copy"))


@pytest.mark.long
def test_deep_garbage_collection_waits_for_a_feed_that_lags(monkeypatch):
    advance = follower._advance
    monkeypatch.setattr(follower, "_advance", lambda *what: None if 15 < now_s() < 50 else advance(*what))
    results, history = simulate_and_judge(spec(deep=True, nemesis="none", time_limit=60, rate=5))
    assert not_valid(results) == {}
    in_force = [op.value["in_force"] for op in history.nemesis_ops() if "in_force" in op.value]
    assert 1 < len(set(in_force)) < len(in_force) - 3


@pytest.mark.long
def test_a_failure_of_the_subscriber_leaves_only_the_feed_unknown(monkeypatch):
    monkeypatch.setattr(SimChangeFeed, "subscribe", lambda *_: 1 / 0)
    results, _ = simulate_and_judge(spec("register", nemesis="none", time_limit=2, rate=75))
    assert not_valid(results) == {NAME: "unknown"}


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"workload": "tso"}, "tso"),
        ({"commit": "pipelined"}, "pipelined"),
        ({"target": "http://127.0.0.1:1"}, "--target"),
        ({"cluster": "postgresql://127.0.0.1:1/bank"}, "SQL"),
        ({"cluster": "pd://127.0.0.1:1", "client": "tikv-client"}, "client-go"),
        ({"cluster": "pd://127.0.0.1:1", "client": "client-go", "workload": "raw"}, "raw"),
    ],
)
def test_what_cannot_work_is_refused(options, reason):
    with pytest.raises(UsageError, match=f"--change-feed.*{reason}"):
        plan_run(spec(**options))


@pytest.mark.parametrize("words", [[], ["--cluster", "pd://127.0.0.1:1", "--client", "client-go"]])
def test_a_dry_run_announces_the_service_safe_point_only_for_the_cluster_of_a_user(capsys, words):
    assert invoke(["run", "bank", "--change-feed", "--dry-run", *words]) == 0
    assert ("service safe point" in " ".join(capsys.readouterr().err.split())) == bool(words)
