"""The layout of a cluster, the pause program, and the error without an engine."""

import asyncio
import ipaddress
import platform
import signal
import subprocess
import tarfile
from io import BytesIO
from pathlib import Path

import psutil
import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumquake.cluster.hosts.docker.engine import Engine
from quorumquake.cluster.hosts.docker.images import pause_archive
from quorumquake.cluster.tikv.setup.layout import ClusterLayout
from quorumquake.harness.config.given_options import docker_options, read_options
from quorumquake.harness.config.options import SERVERS
from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.core.stored_keys import encode_key
from quorumquake.harness.system.aio import until_true
from tests.support.ports import free_port


def options(**given):
    return docker_options(read_options(given, SERVERS))


@given(st.integers(1, 9), st.integers(1, 50), st.sampled_from(["198.18.0.0/24", "198.18.7.128/25", "10.0.0.0/16"]))
def test_every_node_has_its_own_address_in_the_subnet(pds, stores, subnet):
    layout = ClusterLayout.of("here", options(pd=pds, kv=stores, subnet=subnet))
    network = ipaddress.IPv4Network(subnet)
    addresses = [ipaddress.IPv4Address(node.address) for node in layout.nodes]
    assert len(set(addresses)) == len(addresses) == pds + stores
    assert all(address in network for address in addresses)
    reserved = {network.network_address, network.network_address + 1, network.broadcast_address}
    assert not reserved.intersection(addresses)
    new_store = ipaddress.IPv4Address(layout.new_store("kv99").address)
    assert new_store in network
    assert new_store not in reserved.union(addresses)


def test_the_command_lines_are_those_of_pd_and_tikv():
    layout = ClusterLayout.of("here", options(pd=2, kv=1))
    pd, store = layout.command(layout.nodes[1]), layout.command(layout.nodes[2])
    assert pd[0] == "/pd-server"
    assert "--initial-cluster=pd1=http://198.18.0.2:2380,pd2=http://198.18.0.3:2380" in pd
    assert "--advertise-client-urls=http://198.18.0.3:2379" in pd
    assert store[0] == "/tikv-server"
    assert "--pd-endpoints=198.18.0.2:2379,198.18.0.3:2379" in store
    assert "--advertise-addr=198.18.0.4:20160" in store


@pytest.mark.parametrize("name", ["", "Big", "a_b", "-a", "a" * 32])
def test_an_invalid_name_is_refused(name):
    with pytest.raises(UsageError, match="lower-case letters"):
        ClusterLayout.of(name, options())


@pytest.mark.parametrize(
    ("given_options", "message"),
    [
        ({"subnet": "198.18.0.1/24"}, "IPv4 network"),
        ({"subnet": "198.18.0.0/29"}, "too small"),
        ({"pd": 0}, "pd .*1"),
        ({"kv": 51}, "kv .*50"),
        ({"kv_config": "/no/such/file"}, "existing file"),
    ],
)
def test_invalid_options_are_refused(given_options, message):
    with pytest.raises(UsageError, match=message):
        options(**given_options)


def reaches(process, status):
    return asyncio.run(until_true(lambda: psutil.Process(process.pid).status() == status, 60, 0.001))


@pytest.mark.skipif(
    platform.machine() not in {"x86_64", "aarch64"}, reason="there is no pause program for this machine"
)
def test_the_pause_program_sleeps_until_it_is_killed(tmp_path: Path):
    with tarfile.open(fileobj=BytesIO(pause_archive())) as archive:
        (tmp_path / "pause").write_bytes(archive.extractfile("pause").read())
        (tmp_path / "pause").chmod(archive.getmember("pause").mode)
    process = subprocess.Popen([tmp_path / "pause"])
    try:
        assert reaches(process, psutil.STATUS_SLEEPING)
        process.send_signal(signal.SIGSTOP)
        assert reaches(process, psutil.STATUS_STOPPED)
        process.send_signal(signal.SIGCONT)
        assert reaches(process, psutil.STATUS_SLEEPING)
    finally:
        process.kill()
        assert process.wait() == -signal.SIGKILL


def test_the_pause_program_depends_on_the_machine():
    assert pause_archive("arm64") != pause_archive("x86_64")
    with pytest.raises(EnvironmentFailure, match="riscv64"):
        pause_archive("riscv64")


@given(st.binary(max_size=40), st.binary(max_size=40))
def test_encoded_keys_keep_their_order(left, right):
    assert (encode_key(left) < encode_key(right)) == (left < right)
    assert encode_key(left)[:8] == left[:8].ljust(8, b"\0")
    assert len(encode_key(left)) % 9 == 0


@pytest.mark.parametrize("where", ["unix://{folder}/no-engine", "tcp://127.0.0.1:{port}"])
def test_without_an_engine_the_error_says_what_to_do(where, monkeypatch, tmp_path):
    monkeypatch.setenv("DOCKER_HOST", where.format(folder=tmp_path, port=free_port()))
    with pytest.raises(EnvironmentFailure, match="no Docker engine"):
        Engine()
