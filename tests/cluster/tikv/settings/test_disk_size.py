"""The size of a node's disk follows from its configuration."""

import tomllib

import pytest

from quorumquake.cluster.tikv.settings.disk_size import disk_size
from quorumquake.cluster.tikv.setup.layout import config_of
from quorumquake.harness.config.given_options import docker_options

GB = 1 << 30


@pytest.mark.parametrize(
    ("role", "config", "size", "reserve"),
    [
        ("tikv", "", 18 * GB, 5 * GB),
        ("tikv", "no TOML", 18 * GB, 5 * GB),
        ("tikv", "storage.reserve-space = 0", 8 * GB, 0),
        ("tikv", 'storage.reserve-space = "1.5GiB"', 11 * GB, 1.5 * GB),
        ("tikv", 'storage.reserve-space = "1KB"\nraftstore.capacity = "20GB"', 20 * GB, GB),
        ("tikv", 'raftstore.capacity = "1GB"', 10 * GB, 5 * GB),
        ("pd", "", 9 * GB, 0),
        ("pd", 'quota-backend-bytes = "2GiB"', 3 * GB, 0),
    ],
)
def test_the_disk_has_room_beside_the_reserve(role, config, size, reserve):
    assert disk_size(role, config.encode()) == (size, reserve)


@pytest.mark.parametrize("deep", [False, True])
def test_our_configuration_has_a_reserve_only_on_disks(deep):
    with_disks, without = (config_of(docker_options({"disks": on, "deep": deep}), "tikv") for on in (True, False))
    assert tomllib.loads(with_disks.decode())["storage"]["reserve-space"] == "256MB"
    assert disk_size("tikv", without).reserve == 0
