"""Partitions and loss between the nodes of an inventory, one fault at a time, each with a lease.

The rules are in a chain of their own, and match only TCP on the ports of the servers. So SSH and all else go on. They
drop packets where these arrive. Nodes that share an address cannot be told apart, so links are those between addresses.
"""

import re
import shlex
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from quorumquake.cluster.api import Cut, Degradation, Evidence, Link
from quorumquake.cluster.hosts.inventory.lease import Lease, LeasedJob
from quorumquake.cluster.hosts.inventory.node import InventoryHost
from quorumquake.cluster.linux.links import probe_links
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.history.faults import ERROR_IN_FORCE
from quorumquake.harness.system.aio import all_of, until

CHAIN: Final = "QUORUMQUAKE-LEASE"
CUT_S: Final = 1.0  # for a connection over a link that should be cut
LOSS_S: Final = 10.0  # for the first packet to be lost
_JUMP: Final = f"! -i lo -j {CHAIN}"
_UNDO: Final = f"""
for attempt in 1 2 3 4 5; do
    iptables -w -F {CHAIN}; iptables -w -D INPUT {_JUMP}; iptables -w -X {CHAIN}
    rules=$(iptables -w -S) && case $rules in *{CHAIN}*) ;; *) exit 0 ;; esac
    sleep 1
done
exit 1
"""
_TOOLS: Final = """
for program in iptables iptables-restore bash timeout; do
    command -v "$program" >/dev/null || { echo "$program is not installed"; exit 1; }
done
iptables -w -S INPUT >/dev/null
"""


class PortNetworks:
    """Injects partitions and packet loss between the nodes of a hosts file. Implements ``Network``."""

    def __init__(self, hosts: Mapping[str, InventoryHost]) -> None:
        self._hosts = hosts
        self._leases: list[Lease] = []

    async def partition(self, cut: Cut) -> Evidence:
        """Cut links. Verified if each has no connection, and its rules have counted packets."""
        links = self._between_addresses(cut)
        await self._begin(self._rules_on(links, "-j DROP"))
        evidence = await self._verify_cut(links, CUT_S)
        return evidence if evidence.verified else await self._verify_cut(links, 4 * CUT_S)

    def _rules_on(self, links: Sequence[Link], drop: str) -> dict[str, list[str]]:
        """Return for each destination the rules that apply ``drop`` to these links."""
        rules: dict[str, list[str]] = {}
        for source, target in links:
            address = self._hosts[source].address
            rules.setdefault(target, []).extend(
                [f"-s {address} -p tcp --dport {port} {drop}" for port in self._ports_at(target)]
                + [f"-s {address} -p tcp --sport {port} {drop}" for port in self._ports_at(source)]
            )
        return rules

    async def _verify_cut(self, links: Sequence[Link], cut_s: float) -> Evidence:
        tried = await probe_links(self._hosts, links, links, cut_s)
        counted = await self._counters({target for _, target in links})
        dropped = {(a, b): counted[b].get(self._hosts[a].address, 0) for a, b in links}
        carrying = [f"{a}>{b}" for (a, b), result in tried.items() if result.connection != "timeout"]
        measured = {"links": len(links), "dropped": sum(dropped.values()), "carrying": carrying}
        return Evidence(bool(links) and not carrying and all(dropped.values()), measured)

    async def heal(self, cut: Cut) -> Evidence:
        """Remove the cut. Verified if each link has a connection again."""
        links = self._between_addresses(cut)
        measured = await self._end()
        silent = links
        for _ in range(3):
            tried = await probe_links(self._hosts, silent, ())
            silent = [link for link in silent if not tried[link].answered]
        return Evidence(not silent, {"links": len(links), "silent": [f"{a}>{b}" for a, b in silent], **measured})

    async def degrade(self, nodes: Sequence[str], how: Degradation) -> Evidence:
        """Drop ``how.loss_ppm`` of a million packets that arrive for these servers; ``Degradation()`` ends the loss.

        Other fields of ``how`` are ignored. The loss is verified when each node's rules have dropped a packet.
        """
        if how == Degradation():
            return Evidence(verified=True, measured=await self._end())
        drop = _random_drop(how)
        rules: dict[str, list[str]] = {}
        for node in dict.fromkeys(map(self._first_at, nodes)):
            peers = [host for host in self._hosts.values() if host.address != self._hosts[node].address]
            rules[node] = [f"-p tcp --dport {port} {drop}" for port in self._ports_at(node)]
            rules[node] += [f"-s {h.address} -p tcp --sport {port} {drop}" for h in peers for port in h.entry.ports]
        return await self._lose(rules, all)

    async def degrade_links(self, cut: Cut, how: Degradation, *, on: bool, measures: bool = True) -> Evidence:  # noqa: ARG002
        """Drop ``how.loss_ppm`` of a million packets on these links; verified when the rules have dropped one."""
        if not on:
            return Evidence(verified=True, measured=await self._end())
        return await self._lose(self._rules_on(self._between_addresses(cut), _random_drop(how)), any)

    async def _lose(self, rules: Mapping[str, Sequence[str]], is_proof: Callable[[list[int]], bool]) -> Evidence:
        """Install the rules, and wait until the numbers of packets that each node has dropped prove the loss."""
        await self._begin(rules)

        async def count_lost() -> list[int]:
            return [sum(counted.values()) for counted in (await self._counters(set(rules))).values()]

        lost = await until(count_lost, is_proof, LOSS_S, 0.3)
        return Evidence(is_proof(lost), {"lost": sum(lost)})

    def _first_at(self, node: str) -> str:
        """Return the first node with the same address as ``node``. It represents all nodes at that address."""
        return next(name for name, host in self._hosts.items() if host.address == self._hosts[node].address)

    def _ports_at(self, node: str) -> list[int]:
        address = self._hosts[node].address
        return [port for host in self._hosts.values() if host.address == address for port in host.entry.ports]

    def _between_addresses(self, cut: Cut) -> list[Link]:
        links = dict.fromkeys((self._first_at(a), self._first_at(b)) for a, b in cut.links)
        return [(a, b) for a, b in links if a != b]

    async def _begin(self, rules: Mapping[str, Sequence[str]]) -> None:
        if self._leases:
            raise EnvironmentFailure("another fault of the network is in force")
        for node, own in rules.items():
            lines = ["*filter", f":{CHAIN} - [0:0]", *(f"-A {CHAIN} {rule}" for rule in own), f"-I INPUT 1 {_JUMP}"]
            apply = f"printf '%s\\n' {shlex.join([*lines, 'COMMIT'])} | iptables-restore --noflush --wait"
            host = self._hosts[node]
            self._leases.append(Lease(host, LeasedJob(f"{host.job_prefix}network", apply, _UNDO, "network")))
        await all_of(lease.begin() for lease in self._leases)

    async def _end(self) -> dict[str, Any]:
        """End all network jobs and remove their rules. Return ``{ERROR_IN_FORCE: reason}`` if the fault ended early."""
        hosts = [self._hosts[lease.node.name] for lease in self._leases]
        try:
            await all_of(host.state() for host in hosts)  # a container that has started again has a new network
            were_there = await all_of(map(has_rules, hosts))
        except EnvironmentFailure:  # the leases then say until when they were there
            were_there = []
        lapses = await all_of(lease.end() for lease in self._leases)
        await all_of(map(remove_rules, hosts))
        self._leases = []
        gone = [f"the rules on {host.name} had gone" for host, was in zip(hosts, were_there, strict=False) if not was]
        return next(({ERROR_IN_FORCE: why} for why in (*lapses, *gone) if why), {})

    def abandon(self) -> None:
        """Stop renewing the leases of the remaining network faults, so that the nodes undo them by themselves."""
        for lease in self._leases:
            lease.abandon()

    async def _counters(self, nodes: set[str]) -> dict[str, dict[str, int]]:
        """For each node, the packets that its rules have dropped, by their source."""

        async def read(node: str) -> dict[str, int]:
            counted: dict[str, int] = {}
            for rule in (await self._hosts[node].run(["iptables", "-w", "-v", "-S", CHAIN])).out.splitlines():
                source = re.search(r"-s ([\d.]+)", rule)
                packets = re.search(r"-c (\d+) ", rule)
                address = source[1] if source else ""
                counted[address] = counted.get(address, 0) + (int(packets[1]) if packets else 0)
            return counted

        return dict(zip(nodes, await all_of(map(read, nodes)), strict=True))


def _random_drop(how: Degradation) -> str:
    return f"-m statistic --mode random --probability {how.loss_ppm / 1e6:.6f} -j DROP"


async def has_rules(host: InventoryHost) -> bool:
    """Return whether the harness's iptables chain exists on a node."""
    return not (await host.run(["iptables", "-w", "-S", CHAIN])).status


async def remove_rules(host: InventoryHost) -> None:
    """Remove the harness's iptables chain if it still exists: a killed helper container cannot remove it."""
    if await has_rules(host) and (result := await host.run(["sh", "-c", _UNDO])).status:
        raise EnvironmentFailure(f"the chain {CHAIN} cannot be removed from {host.name}: {result.complaint}")


async def why_no_network_faults(host: InventoryHost) -> str:
    """Return what a node lacks for faults of the network; empty if they work."""
    result = await host.run(["sh", "-c", _TOOLS])
    return result.complaint if result.status else ""
