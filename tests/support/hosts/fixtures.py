"""Hosts with a small server each, and the hosts file for them."""

import os
from pathlib import Path

import pytest

from quorumquake.cluster.tikv.clients.client_go.build import build_program
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from tests.support.hosts.bed import NUMBERS, Bed, address, wait_for

# It logs to a file and to the journal, and panics at SIGUSR2. Its second port is not in the hosts file.
SERVER = r"""
use IO::Socket::INET;
$| = 1;
$SIG{USR2} = sub { open my $log, ">>", "/tmp/it's a log"; print $log "panic: planted\n"; close $log; exit 2 };
my @ports = map { IO::Socket::INET->new(LocalPort => $_, Listen => 1000, ReuseAddr => 1) or die } 7000, 7001;
print "listening\n";
$ports[0]->accept while 1;
"""
OWN = """
[faults.flag]
on = "db3"
start = '''echo "$HOME 100% it's" >/run/flag'''
verify = "test -s /run/flag"
stop = "rm -f /run/flag"
"""


@pytest.fixture(scope="module")
def bed(tmp_path_factory):
    with Bed(tmp_path_factory.mktemp("bed")) as made:
        yield made


@pytest.fixture(scope="module")
def small_servers(bed):
    for number in NUMBERS:
        bed.sh(number, "cat >/server.pl", input=SERVER)
        bed.sh(number, """install -o tidb /dev/null "/tmp/it's a log" """)
        bed.add_unit(number, "db", "/usr/bin/perl /server.pl", "RestartSec=100ms", "StartLimitInterval=0")
    return bed


@pytest.fixture(scope="module")
def built_client_go(standin_binaries):
    """Built before ``as_user``, while Go still finds its modules in the true home folder."""
    build_program()


@pytest.fixture
def as_user(bed, monkeypatch):
    """The home folder with the key and the known hosts of the bed."""
    monkeypatch.setenv("XDG_CACHE_HOME", os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache"))
    monkeypatch.setenv("HOME", str(bed.home))
    monkeypatch.delenv("SSH_AUTH_SOCK", raising=False)


def small_file(folder):
    nodes = "".join(
        f'[nodes.db{n}]\nrole = "db"\naddress = "{address(n)}"\nports = [7000]\nreach = "ssh://tidb@{address(n)}"\n'
        f'unit = "db.service"\nlogs = ["/tmp/it\'s a log"]\n'
        for n in NUMBERS
    )
    (folder / "hosts.toml").write_text(nodes + OWN)
    return folder / "hosts.toml"


def drafted_file(shell, url):
    """Return what ``hosts`` drafts for the cluster of ``Bed.add_tikv``, once all six servers are there."""
    return wait_for(lambda: (text := shell.run("hosts", url, "--ssh", "tidb").stdout).count("[nodes.") == 6 and text)


def verified_kinds(folder):
    return {
        fault.kind
        for fault in faults_of(History.load(folder.path))
        if fault.verified and fault.removal_verified is not False
    }
