"""The servers outlive the recording, but not the run."""

import signal

import pytest

from quorumquake.cluster.facilities import facilities_of
from quorumquake.cluster.hosts.docker.engine import CLUSTER
from quorumquake.cluster.tikv import data_archive
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.run import run
from tests.support.docker.shell import SUBNET

pytestmark = pytest.mark.long


def test_containers_and_volumes_go_after_an_abandoned_copy_and_a_signal_in_the_check(shell, docker_engine, monkeypatch):
    images = dict(zip(("pd_image", "kv_image", "version"), shell.images[1::2], strict=True))
    servers = {"cluster": "docker", "pd": 1, "kv": 1, "subnet": SUBNET, **images}
    plan = plan_run(make_spec("register", nemesis="none", time_limit=1, concurrency=2, out=shell.folder, **servers))
    cluster = plan.cluster
    volumes = set()

    def check(*_, **__):
        assert cluster.run(cluster.servers["kv1"].answers())
        for container in docker_engine.containers.list(filters={"label": f"{CLUSTER}={cluster.layout.name}"}):
            volumes.update(mount["Name"] for mount in container.attrs["Mounts"] if "Name" in mount)
        with pytest.raises(EnvironmentFailure, match="more than"):
            cluster.run(facilities_of(cluster).save_data(shell.folder))
        signal.raise_signal(signal.SIGTERM)

    monkeypatch.setattr(data_archive, "MOST_BYTES", 0)
    monkeypatch.setattr("quorumquake.harness.run.run.check_run", check)
    usual = signal.signal(signal.SIGTERM, signal.default_int_handler)  # as in a command
    try:
        with pytest.raises(KeyboardInterrupt):
            run(plan)
    finally:
        signal.signal(signal.SIGTERM, usual)
    assert shell.clusters() == []
    assert len(volumes) == 2
    assert volumes.isdisjoint(each.name for each in docker_engine.volumes.list())
