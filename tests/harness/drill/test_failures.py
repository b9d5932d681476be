"""Which failures a drill plans, and what it refuses before anything starts."""

from pathlib import Path

import pytest

from quorumquake.cluster.linux import loop_disk
from quorumquake.cluster.tikv_in_docker import abilities
from quorumquake.cluster.tikv_in_docker import cluster as tikv_in_docker
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.failures import default_rows, scaled
from quorumquake.harness.drill.own_rows import OWN_ROWS, own_row
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.drill.table import FAILURES
from quorumquake.harness.records.stalls.bound import Timers
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.nemesis.situation import Topology

EXAMPLE = Path(__file__).parents[3] / "examples" / "topology.yaml"
DOCKER = {"cluster": "docker", "client": "client-go"}
RUNNING = {"cluster": "pd://127.0.0.1:1", "client": "client-go"}


@pytest.fixture(autouse=True)
def _no_engine(monkeypatch):
    monkeypatch.setattr(tikv_in_docker, "engine_answers", lambda: False)
    with without_engine(lambda _: None):
        yield


def with_disks(monkeypatch, why_not):
    for module in (loop_disk, abilities):
        monkeypatch.setattr(module, "why_no_disks", lambda: why_not)


def planned(**options):
    return plan_run(make_spec("payments", **{"drill": "all", **options}))


def reasons(plan):
    return {row.name: row.why_not for row in plan.schedule.drill.rows}


def hosts_file(tmp_path, pds=3, stores=3):
    nodes = [("pd", number) for number in range(1, pds + 1)] + [("tikv", number) for number in range(1, stores + 1)]
    tables = [
        f'[nodes.{role}{number}]\nrole = "{role}"\naddress = "127.0.{len(role)}.{number}"\nports = [1]\n'
        f'reach = "docker:"\ncontainer = "{role}{number}"\n'
        for role, number in nodes
    ]
    (tmp_path / "hosts.toml").write_text("cluster-id = 1\n" + "".join(tables))
    return str(tmp_path / "hosts.toml")


def test_the_default_drill_on_nine_stores_takes_at_most_half_an_hour(monkeypatch):
    with_disks(monkeypatch, "")
    plan = planned(topology=str(EXAMPLE), kv=9, **DOCKER)
    assert list(reasons(plan)) == [name for name in FAILURES if name in default_rows()]
    assert not any(reasons(plan)[name] for name in ("disk-full", "disk-hangs", "zone-lost", "rolling-restart"))
    assert 15 * 60 < plan.spec.time_limit_s < 25 * 60  # some waits may take longer
    assert (plan.spec.extends, plan.spec.docker.tick_ms) == (False, None)
    assert all(name in plan.schedule.describe() for name in reasons(plan))


def test_each_of_our_rows_is_a_file_with_the_title_of_stored_drills():
    titles = {name: title for name, title in FAILURES.items() if name not in ("upgrade", *DISASTERS)}
    assert {name: own_row(name).title for name in OWN_ROWS} == titles
    assert OWN_ROWS.keys() - default_rows() == {"graceful-restart", "tidb-dies", "tidb-cut-off"}
    assert OWN_ROWS.keys() - default_rows(with_tidb=True) == {"graceful-restart"}


def test_rows_that_cannot_run_say_why(monkeypatch):
    with_disks(monkeypatch, "it needs root")
    plan = planned(pd=1, **DOCKER)
    found = reasons(plan)
    assert not plan.cluster.layout.options.disks  # the cluster would refuse to start
    assert "root" in found["disk-hangs"]
    assert "1 member" in found["pd-dies"]
    assert "--zones" in found["zone-lost"]
    assert not found["store-dies"]
    assert "2 replicas" in reasons(planned(replicas=2, **DOCKER))["store-dies"]


def test_an_upgrade_is_the_last_row_and_needs_no_time_limit():
    plan = planned(drill="pd-dies", version="v1", upgrade_to="v2", **DOCKER)
    assert reasons(plan) == {"pd-dies": "", "upgrade": ""}
    assert plan.schedule.upgrade is None


def test_slow_timers_prolong_a_failure_but_quick_ones_do_not_shorten_it():
    plan = planned(drill="store-dies")
    [row], topology = plan.schedule.drill.rows, Topology.of(plan.cluster.nodes, (), ())
    quick, usual, slow = (scaled(row, topology, Timers(ms), None)[0].duration for ms in (10_000, 20_000, 60_000))
    assert quick == usual
    assert slow > 2 * 60 * SECOND


def test_the_hosts_file_limits_the_rows(tmp_path):
    names = "store-dies,disk-hangs,pd-dies,rolling-restart"
    found = reasons(planned(drill=names, payments=5, hosts=hosts_file(tmp_path, pds=1), **RUNNING))
    assert [name for name, why_not in found.items() if not why_not] == ["store-dies"]
    assert "majority = true" in found["pd-dies"]
    with pytest.raises(UsageError, match="has no member of PD"):
        planned(drill="pd-dies", payments=5, hosts=hosts_file(tmp_path, pds=0), **RUNNING)


@pytest.mark.parametrize("options", [{"drill": "store-dies"}, {"payments": 5}])
def test_the_user_names_the_failures_and_the_rate_on_their_own_cluster(tmp_path, options):
    with pytest.raises(UsageError, match=r"--only .* --payments"):
        planned(hosts=hosts_file(tmp_path), **RUNNING, **options)


@pytest.mark.parametrize(
    ("options", "error", "words"),
    [
        ({"drill": "store-die"}, UsageError, "store-dies"),
        ({"drill": "upgrade"}, UsageError, "--upgrade-to"),
        ({"drill": "disk-hangs,zone-lost"}, EnvironmentFailure, "disk-hangs: .*zone-lost: .*--zones"),
        ({"drill": None, "failure_time": 5}, UsageError, "--failure-time"),
        ({"nemesis": "kill"}, UsageError, "--nemesis"),
        ({"deep": True}, UsageError, "--deep"),
        ({"drill": "store-dies", "payments": 5, **RUNNING}, UsageError, "--hosts"),
    ],
)
def test_refusals(options, error, words):
    with pytest.raises(error, match=words):
        planned(**options)


def test_a_drill_needs_payments():
    with pytest.raises(UsageError, match="payments"):
        plan_run(make_spec("bank", drill="all"))


def test_the_rows_of_tidb_need_a_second_server_and_are_usual_only_with_tidb():
    assert not {"tidb-dies", "tidb-cut-off"} & reasons(planned(**DOCKER)).keys()
    assert [reasons(planned(tidb=2, **DOCKER))[name] for name in ("tidb-dies", "tidb-cut-off")] == ["", ""]
    for options in ({}, DOCKER, {"tidb": 1, **DOCKER}):
        with pytest.raises(UsageError, match="--tidb 2"):
            planned(drill="tidb-dies", **options)
