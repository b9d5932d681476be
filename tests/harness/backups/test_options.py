"""Which runs and searches have backups."""

import pytest

from quorumquake.cluster.tikv.setup.store import StoreSetup
from quorumquake.cluster.tikv_in_docker import cluster as tikv_in_docker
from quorumquake.harness.campaigns.announcements import announce_notes
from quorumquake.harness.core.errors import QuorumquakeError
from quorumquake.harness.explore.rounds.choices import RAW, possible_workloads
from quorumquake.harness.run.clusters import needs_of, without_engine
from quorumquake.harness.run.plan import make_spec, plan_run


@pytest.fixture
def plan(monkeypatch):
    """Plans a run in Docker, as root and without an engine."""
    monkeypatch.setattr(tikv_in_docker, "engine_answers", lambda: False)
    monkeypatch.setattr("os.geteuid", lambda: 0)
    with without_engine(lambda _: None):
        yield lambda workload="bank", **options: plan_run(make_spec(workload, **{"cluster": "docker", **options}))


def test_the_storage_has_faults_only_with_backups(plan):
    assert "backup-storage" in {fault.kind for fault in plan(backups=True, time_limit=300).schedule.faults}
    assert "backup-storage" not in plan().spec.nemesis


@pytest.mark.parametrize(("version", "is_warned"), [("v7.5.1", True), ("v7.5.2", False), ("nightly", False)])
def test_a_release_with_known_bugs_of_backups_is_accepted_with_a_note(plan, capsys, version, is_warned):
    announce_notes([], [plan(backups=True, nemesis="none", version=version).spec])
    assert ("tikv#16809" in "".join(capsys.readouterr())) == is_warned


def test_the_bound_of_the_checkpoint_holds_whatever_the_users_file_says(plan, tmp_path):
    (tmp_path / "kv.toml").write_text('[log-backup]\nenable = false\nmax-flush-interval = "3m"\n')
    spec = plan(backups=True, nemesis="none", kv_config=str(tmp_path / "kv.toml")).spec
    settings = StoreSetup(spec.docker, needs_of(spec)).public_settings("tikv")
    assert {"log-backup.enable = true", 'log-backup.max-flush-interval = "10000ms"'} <= set(settings)


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ({"cluster": "sim"}, "--cluster docker"),
        ({"workload": "raw"}, "is for transactions"),
        ({"commit": "pipelined"}, "pipelined"),
        ({"version": "v6.1.0"}, "needs TiKV 7.5 or later"),
        ({"api_version": 2}, "API version 2"),
        ({"backups": False, "nemesis": "backup-storage"}, "needs --backups"),
    ],
)
def test_what_cannot_work_is_refused(plan, options, words):
    with pytest.raises(QuorumquakeError, match=words):
        plan(**{"backups": True, "nemesis": "none", **options})


def test_a_user_without_root_is_told_so(plan, monkeypatch):
    monkeypatch.setattr("os.geteuid", lambda: 1000)
    with pytest.raises(QuorumquakeError, match="--backups needs root"):
        plan(backups=True, nemesis="none")


def test_a_search_with_backups_draws_only_transactions():
    assert RAW in possible_workloads({}, (), ["kill"])
    assert RAW not in possible_workloads({"backups": True}, (), ["kill"])
