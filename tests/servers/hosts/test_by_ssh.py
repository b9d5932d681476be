"""Faults by SSH on hosts with systemd."""

import asyncio
import shutil
import subprocess

import pytest

from quorumquake.cluster.api import Cut
from quorumquake.cluster.hosts.inventory.ssh import Ssh
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode
from quorumquake.harness.history.faults import ERROR_IN_FORCE
from tests.servers.hosts import contract
from tests.support.forked import quorumquake
from tests.support.hosts.bed import NUMBERS, address, wait_for
from tests.support.hosts.fixtures import small_file

pytestmark = [pytest.mark.xdist_group("ssh"), pytest.mark.usefixtures("as_user")]

STATE = """
iptables -S; tc qdisc show dev eth0; ls /run | grep -e flag -e quorumquake || true
systemctl list-units --all --plain --no-legend 'quorumquake*'; systemctl is-active db || true
grep -h 'State:.T' /proc/$(systemctl show --value -p MainPID db)/status 2>/dev/null || true
"""


@pytest.fixture(scope="module")
def hosts(small_servers):
    """With a firewall and a queueing discipline of the user."""
    for number in NUMBERS:
        small_servers.sh(number, "iptables -A INPUT -p tcp --dport 7000 -j ACCEPT; iptables -A INPUT -p udp -j DROP")
        small_servers.sh(number, "tc qdisc add dev eth0 root handle 7: tbf rate 1gbit burst 1mb latency 50ms")
    return small_servers


def state_of(hosts):
    return [hosts.sh(number, STATE) for number in NUMBERS]


def test_each_fault_is_verified_and_leaves_the_hosts_as_they_were(hosts, tmp_path):
    before = state_of(hosts)
    work = contract.each_fault_is_verified_and_undone(
        small_file(tmp_path), lambda: hosts.sh(2, "systemctl kill -s USR2 db")
    )
    asyncio.run(asyncio.wait_for(work, 300))
    assert state_of(hosts) == before


def test_faults_undo_themselves_if_the_harness_is_killed(hosts, tmp_path):
    before = state_of(hosts)
    contract.kill_the_harness_under_faults(small_file(tmp_path), "kill")
    wait_for(lambda: state_of(hosts) == before)


def test_faults_undo_themselves_if_ssh_is_cut_and_are_then_unverified(hosts, tmp_path):
    before = state_of(hosts)

    async def main():
        async with contract.prepared(small_file(tmp_path)) as nodes:
            await contract.inject_all(nodes, "stop")
            hosts.cut_off()
            try:
                await asyncio.to_thread(wait_for, lambda: state_of(hosts) == before)
            finally:
                hosts.connect()
            await asyncio.to_thread(wait_for, lambda: asyncio.run(_runs(f"ssh://tidb@{address(1)}")))
            undone = [
                await _again(lambda: nodes.servers.start("db1")),
                await _again(lambda: nodes.servers.resume("db2")),
                await _again(lambda: nodes.networks.heal(Cut.between(["db2"], ["db3"]))),
                await _again(lambda: nodes.servers.own_fault("flag", on=False)),
            ]
            assert all(each.verified and "from its last renewal" in each.measured[ERROR_IN_FORCE] for each in undone)

    asyncio.run(main())
    assert state_of(hosts) == before


async def _again(undo):
    """As the nemesis does: a connection that was opened during the cut may still fail."""
    for _ in range(3):
        try:
            return await undo()
        except EnvironmentFailure:
            await asyncio.sleep(1)
    return await undo()


async def _run(url, *command):
    ssh = Ssh(url)
    try:
        return (await ssh.run(command)).out
    finally:
        await ssh.close()


async def _runs(url):
    try:
        return await _run(url, "echo", "yes")
    except EnvironmentFailure:
        return False


def test_heal_removes_what_no_job_undoes_and_doctor_names_what_is_missing(hosts, tmp_path):
    before, file = state_of(hosts), small_file(tmp_path)
    file.write_text(file.read_text() + '[faults.here]\nstart = "touch it"\nverify = "test -e it"\nstop = "rm -f it"\n')
    (tmp_path / "it").touch()
    hosts.sh(1, "iptables -N QUORUMQUAKE-LEASE; iptables -I INPUT ! -i lo -j QUORUMQUAKE-LEASE")
    hosts.sh(2, "mv /usr/bin/bash /usr/bin/bash.away; usermod -s /bin/sh tidb")
    try:
        examined = quorumquake("doctor", "--hosts", str(file), cwd=hosts.home, HOME=str(hosts.home))
    finally:
        hosts.sh(2, "mv /usr/bin/bash.away /usr/bin/bash")
    assert examined.returncode == ExitCode.ENVIRONMENT
    words = " ".join(examined.stdout.split())
    assert "WRONG db1 it has rules of an earlier run" in words
    assert "ok db2 kill, stop, pause missing db2 partition, network: bash is not installed" in words
    assert "ok db3 kill, stop, pause, partition, network" in words
    healed = quorumquake("cluster", "heal", "--hosts", str(file), cwd=hosts.home, HOME=str(hosts.home))
    assert healed.returncode == 0, healed.stderr
    assert state_of(hosts) == before
    assert not (tmp_path / "it").exists()


def test_the_configuration_the_agent_and_a_jump_host_are_used(bed, tmp_path, monkeypatch):
    (tmp_path / ".ssh").mkdir()
    shutil.copy(bed.home / ".ssh/known_hosts", tmp_path / ".ssh")
    config = f"Host far\nHostName {address(2)}\nUser tidb\nProxyJump tidb@{address(1)}\n"
    (tmp_path / ".ssh/config").write_text(config)
    monkeypatch.setenv("HOME", str(tmp_path))
    with pytest.raises(EnvironmentFailure, match="it accepts none of your keys"):
        asyncio.run(_run("ssh://far", "true"))
    socket = bed.folder / "agent"
    monkeypatch.setenv("SSH_AUTH_SOCK", str(socket))
    with subprocess.Popen(["ssh-agent", "-D", "-a", socket], stdout=subprocess.PIPE) as agent:
        try:
            agent.stdout.readline()
            subprocess.run(["ssh-add", "-q", bed.home / ".ssh/id_ed25519"], check=True)
            assert asyncio.run(_run("ssh://far", "printenv", "SSH_CLIENT")).startswith(f"{address(1)} ")
            words = ["a b", "$HOME", "'; echo \"", "*", "\n"]
            assert asyncio.run(_run("ssh://far", "printf", "<%s>", *words)) == "".join(f"<{word}>" for word in words)
        finally:
            agent.terminate()


@pytest.mark.parametrize("config", ["", "StrictHostKeyChecking no", "UserKnownHostsFile none"])
def test_an_unknown_host_key_is_refused(bed, tmp_path, monkeypatch, config):
    shutil.copytree(bed.home / ".ssh", tmp_path / ".ssh", ignore=shutil.ignore_patterns("known_hosts"))
    (tmp_path / ".ssh/config").write_text(config)
    monkeypatch.setenv("HOME", str(tmp_path))
    with pytest.raises(EnvironmentFailure, match=r"key.* is unknown|key cannot be known"):
        asyncio.run(_run(f"ssh://tidb@{address(1)}", "true"))
