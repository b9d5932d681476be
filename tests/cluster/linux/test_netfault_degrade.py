"""Loss and limited rates between real network namespaces, verified with independent code."""

import asyncio
import math
import shutil
import socket
import threading
import time

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from quorumquake.cluster.api import ASPECTS, Cut, Degradation
from quorumquake.cluster.linux import netfilter, netns, shaping
from quorumquake.cluster.linux.netns import try_commands
from quorumquake.cluster.linux.network import NodeNetworks
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.nemesis.registry import select
from tests.cluster.linux.namespaces import inside, require
from tests.support.properties import examples

pytestmark = pytest.mark.xdist_group("degrade")

NAMES = ["n1", "n2", "n3", "n4", "n5"]


@pytest.fixture
def networks(lab):
    return NodeNetworks(lambda: lab.nodes, try_commands)


def arrivals(source, destination, count=600):
    """How many of ``count`` datagrams arrive. This does not use the code under test."""
    receiver, sender = (inside(pid, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM))
                        for pid in (destination[0], source[0]))  # fmt: skip
    with receiver, sender:
        receiver.bind((destination[1], 0))
        receiver.setblocking(False)
        arrived = 0
        for k in range(count):
            try:
                sender.sendto(b"x", receiver.getsockname())
            except PermissionError:
                continue  # the sender's packet filter dropped it
            if k % 50 == 49:
                arrived += drained(receiver)
        time.sleep(0.05)
        return arrived + drained(receiver)


def drained(receiver):
    count = 0
    try:
        while receiver.recv(10):
            count += 1
    except BlockingIOError:
        return count


def location(lab, name):
    if name == "gateway":
        return lab.gateway, "10.99.0.1"
    node = next(node for node in lab.nodes if node.name == name)
    return node.pid, node.address


def assert_lost(lab, source, destination, share, count=600):
    arrived = arrivals(location(lab, source), location(lab, destination), count)
    assert abs(count - arrived - count * share) <= 5 * math.sqrt(count * share * (1 - share)), (source, destination)


def test_loss_affects_both_directions(lab, networks):
    evidence = asyncio.run(networks.degrade(["n1"], Degradation(loss_ppm=300_000)))
    assert evidence.verified
    expected = evidence.measured["expected"]
    assert evidence.measured["lost"] == pytest.approx(expected, abs=5 * math.sqrt(expected * 0.7))
    for link in (("n1", "n2"), ("n2", "n1"), ("gateway", "n1"), ("n1", "gateway")):
        assert_lost(lab, *link, 0.3)
    for link in (("n2", "n3"), ("gateway", "n2"), ("n1", "n1")):
        assert_lost(lab, *link, 0.0)
    assert asyncio.run(networks.degrade(["n1"], Degradation())).verified
    assert_lost(lab, "n1", "n2", 0.0)
    assert asyncio.run(networks.residue()) == []


def test_a_link_has_the_loss_of_its_worse_end(lab, networks):
    asyncio.run(networks.degrade(["n1", "n2"], Degradation(loss_ppm=200_000)))
    assert asyncio.run(networks.degrade(["n3"], Degradation(loss_ppm=400_000))).verified
    for link, share in ((("n1", "n2"), 0.2), (("n1", "n3"), 0.4), (("n3", "n1"), 0.4), (("n4", "n2"), 0.2)):
        assert_lost(lab, *link, share)


def test_a_cut_is_verified_and_healed_despite_loss(lab, networks):
    asyncio.run(networks.degrade(["n1", "n2"], Degradation(loss_ppm=400_000)))
    cut = Cut.one_way(["n1"], ["n2", "n3"])
    assert asyncio.run(networks.partition(cut)).verified
    assert_lost(lab, "n1", "n3", 1.0, 50)
    assert_lost(lab, "n3", "n1", 0.4)
    assert asyncio.run(networks.heal(cut)).verified
    assert_lost(lab, "n1", "n3", 0.4)


def test_missing_loss_is_detected(lab, networks, monkeypatch):
    original = netfilter.rules_for
    monkeypatch.setattr(netfilter, "rules_for", lambda node, cut, _, *rest: original(node, cut, {}, *rest))
    evidence = asyncio.run(networks.degrade(["n1"], Degradation(loss_ppm=300_000)))
    assert not evidence.verified
    assert evidence.measured["lost"] == 0


def test_loss_that_was_not_removed_is_detected(lab, networks, monkeypatch):
    asyncio.run(networks.degrade(["n1"], Degradation(loss_ppm=300_000)))

    async def nothing(*_):
        pass

    monkeypatch.setattr(NodeNetworks, "_apply", nothing)
    assert not asyncio.run(networks.degrade(["n1"], Degradation())).verified


@pytest.mark.parametrize("has_rule", [True, False])
def test_more_loss_than_expected_is_verified_only_if_our_rule_drops_packets(lab, networks, monkeypatch, has_rule):
    foreign = ("INPUT", "-m", "statistic", "--mode", "random", "--probability", "0.6", "-j", "DROP")
    if not has_rule:
        monkeypatch.setattr(netfilter, "rules_for", lambda *_: netfilter.Rules())
    lab.run(lab.nodes[0], "iptables", "-A", *foreign)
    try:
        evidence = asyncio.run(networks.degrade(["n1"], Degradation(loss_ppm=50_000)))
        removal = asyncio.run(networks.degrade(["n1"], Degradation()))
    finally:
        lab.run(lab.nodes[0], "iptables", "-D", *foreign)
    assert evidence.measured["lost"] > 3 * evidence.measured["expected"]
    assert (evidence.verified, removal.verified) == (has_rule, False)


def test_without_tc_the_faults_of_iptables_work_and_heal(lab, networks, monkeypatch):
    which = shutil.which
    monkeypatch.setattr(shutil, "which", lambda name, **where: None if name == "tc" else which(name, **where))
    selection = select(["partition", "network"], networks.capabilities())
    assert (selection.kinds, selection.aspects) == (("partition", "network"), ("loss",))
    assert selection.skipped.keys() >= {f"network by {aspect}" for aspect in ASPECTS if aspect != "loss"}
    assert asyncio.run(networks.degrade(["n1"], Degradation(loss_ppm=300_000))).verified
    assert asyncio.run(networks.degrade(["n1"], Degradation())).verified
    assert asyncio.run(networks.partition(Cut.between(["n1"], ["n2"]))).verified
    assert len(asyncio.run(networks.residue())) == 2
    asyncio.run(networks.clear())
    assert asyncio.run(networks.residue()) == []


def test_the_loss_of_an_isolated_node_is_not_verified(lab, networks):
    asyncio.run(networks.partition(Cut.between(["n1"], NAMES[1:])))
    evidence = asyncio.run(networks.degrade(["n1"], Degradation(loss_ppm=300_000)))
    assert not evidence.verified
    assert evidence.measured["sent"] == 0


def kbit_of(lab, source, destination, size):
    """The rate of a TCP connection that transfers ``size`` bytes."""
    one, other = (next(node for node in lab.nodes if node.name == name) for name in (source, destination))
    stream = lab.connect(one.pid, other, timeout=20)
    end = lab.accepted(other, stream)
    sender = threading.Thread(target=stream.sendall, args=(b"x" * size,))
    began = time.monotonic()
    sender.start()
    with stream, end:
        left = size
        while left:
            left -= len(end.recv(65536))
        took = time.monotonic() - began
        sender.join()
    return size * 8 / 1000 / took


def test_a_limited_rate_is_verified_and_effective(lab, networks):
    evidence = asyncio.run(networks.degrade(["n1"], Degradation(kbit=4_000)))
    assert evidence.verified
    assert evidence.measured["kbit"] == 4_000
    assert asyncio.run(networks.residue()) == ["n1 sends through tbf, 4000 kbit/s at most"]
    assert kbit_of(lab, "n1", "n2", 400_000) < 5_000
    # Without a limit, the transfer must be large, or a short wait for a processor would look like one.
    assert kbit_of(lab, "n2", "n1", 8_000_000) > 10_000  # it limits only what leaves the node
    assert asyncio.run(networks.degrade(["n1"], Degradation(kbit=9_000))).measured["kbit"] == 9_000
    assert asyncio.run(networks.degrade(["n1"], Degradation())).verified
    assert kbit_of(lab, "n1", "n2", 8_000_000) > 20_000
    assert asyncio.run(networks.residue()) == []


def test_clear_keeps_the_disciplines_of_others(lab, networks):
    one, other = lab.nodes[:2]
    asyncio.run(networks.degrade(["n1"], Degradation(kbit=64, loss_ppm=10_000)))
    lab.run(other, "tc", "qdisc", "replace", "dev", "eth0", "root", "handle", "77:", "pfifo")
    asyncio.run(NodeNetworks(lambda: lab.nodes, try_commands).clear())
    assert "tbf" not in lab.run(one, "tc", "qdisc", "show", "dev", "eth0")
    assert "77:" in lab.run(other, "tc", "qdisc", "show", "dev", "eth0")
    assert asyncio.run(networks.residue()) == []
    lab.run(other, "tc", "qdisc", "del", "dev", "eth0", "root")


_HOWS = st.builds(
    Degradation,
    st.integers(0, 1_000_000),
    st.integers(0, 10_000).map(lambda ms: ms * MILLISECOND),
    st.integers(0, 1_000_000),
    st.integers(0, 1_000_000),
    st.sampled_from([0, 1, 64, 1_000, 10_000_000]),
)
_GRAMMAR = ("What is", "Illegal", "Usage", "Garbage", "invalid", "must be")


@given(hows=st.lists(_HOWS.filter(shaping.discipline), min_size=20, max_size=20))
@settings(max_examples=examples(10), deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
def test_tc_understands_every_command(hows):
    require("tc")
    commands = [["tc", "qdisc", "replace", "dev", "lo", "root", *shaping.discipline(how)] for how in hows]
    for command, done in zip(commands, try_commands(commands), strict=True):
        assert done.status == 0 or "qdisc kind is unknown" in done.complaint, (command, done)
        assert not any(word in done.err for word in _GRAMMAR)


def test_tc_detects_a_wrong_command():
    require("tc")
    (done,) = try_commands([["tc", "qdisc", "replace", "dev", "lo", "root", "netem", "delay", "soon"]])
    assert done.status != 0
    assert any(word in done.err for word in _GRAMMAR)


def test_capabilities_agree_with_the_kernel(lab, networks):
    capabilities = networks.capabilities()
    assert set(capabilities) == {"partition", "degrade", "queued_delay", "link_rate", *ASPECTS}
    disciplines = {"netem": "netem delay 1ms", "tbf": "tbf rate 1mbit burst 2kb latency 1ms"}
    commands = [["tc", "qdisc", "add", "dev", "lo", "root", *words.split()] for words in disciplines.values()]
    tried = {name: try_commands([command])[0].status == 0 for name, command in zip(disciplines, commands, strict=True)}
    for name in ("delay", "duplicate", "reorder"):
        assert capabilities[name].available == tried["netem"]
    assert capabilities["rate"].available == tried["tbf"]
    assert capabilities["partition"].available
    assert capabilities["loss"].available
    if not tried["netem"]:
        assert capabilities["delay"].reason == "tc says 'Specified qdisc kind is unknown': this kernel has no netem"
        with pytest.raises(EnvironmentFailure, match="no delay on this machine: tc says"):
            asyncio.run(networks.degrade(["n1"], Degradation(delay_ns=MILLISECOND)))


def test_missing_programs_are_reported(monkeypatch):
    monkeypatch.setattr(netns, "_PATH", "")
    monkeypatch.setenv("PATH", "/nowhere")
    require()
    capabilities = NodeNetworks(list, try_commands).capabilities()
    assert "apt install iptables" in capabilities["partition"].reason
    assert "apt install iproute2; RHEL: dnf install iproute-tc" in capabilities["rate"].reason
    assert not capabilities["degrade"].available
