"""The network faults of real nodes: cuts and degradations, each verified by measuring.

This module remembers which faults should be in force, and every call brings the nodes into that state. So calls can be
repeated. A cancelled call leaves the nodes in the state before or after it, and the next call corrects that. Only
``clear`` and ``residue`` start from the state of the nodes, so they find the faults of other programs, too.
"""

import asyncio
import functools
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, ClassVar, Final

from quorumquake.cluster.api import ASPECTS, Capability, Cut, Degradation, Evidence, Link
from quorumquake.cluster.linux import netfilter, shaping
from quorumquake.cluster.linux.degradation_proof import measure_degradation, measure_links
from quorumquake.cluster.linux.links import CUT_S, LinkResult, probe_links
from quorumquake.cluster.linux.machine import Machine
from quorumquake.cluster.linux.network_state import NetworkState
from quorumquake.cluster.linux.network_tools import TryCommands, try_capabilities
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.system.aio import all_of

_SECOND_ATTEMPT: Final = 4  # is this much longer, because queues may still have held packets in the first


class NodeNetworks:
    """The networks of a cluster's nodes.

    Args:
        nodes: returns the current nodes, because servers join and leave.
        try_commands: runs commands in a network like theirs that nobody uses, and blocks. A missing program gives the
            status ``NOT_INSTALLED``. Without it, a fault that the nodes do not support fails when it is injected.

    Attributes:
        cut_s: a cut is verified if nothing arrives for this long.
        state: the faults that should be in force.
    """

    cut_s: ClassVar[float] = CUT_S

    def __init__(self, nodes: Callable[[], Sequence[Machine]], try_commands: TryCommands | None = None) -> None:
        self._nodes = nodes
        self._try_commands = try_commands
        self._lock = asyncio.Lock()
        self.state = NetworkState()

    def capabilities(self) -> dict[str, Capability]:
        """Whether ``partition``, ``degrade`` and each of its aspects work on this machine, and why not.

        The first call tries it in a new namespace, which blocks for some milliseconds.
        """
        return dict(self._capabilities)

    @functools.cached_property
    def _capabilities(self) -> dict[str, Capability]:
        return try_capabilities(self._nodes, self._try_commands)

    async def partition(self, cut: Cut) -> Evidence:
        """Cut these links, in addition to other cuts in force.

        The evidence contains ``links``, their number. ``before`` and ``during`` say over how many links datagrams
        arrived, and how many connection attempts were answered. ``dropped`` is the number of packets that the rules
        caught, and ``carrying`` lists links that are open by mistake. If only one direction of a link is cut,
        ``reverse`` describes the other one. ``spared`` describes some other links of the same nodes, which must work.

        Raises:
            EnvironmentFailure: the rules cannot be written.
        """
        async with self._lock:
            nodes = self._by_name()
            links = _existing(cut, nodes)
            before = await self._probe(nodes, links)
            self.state.cuts[cut] = None
            await self._apply(nodes, {target for _, target in links})
            evidence = await self._verify_cut(nodes, links, self.cut_s)
            if not evidence.verified:
                evidence = await self._verify_cut(nodes, links, _SECOND_ATTEMPT * self.cut_s)
            evidence.measured = {"links": len(links), "before": _summary(before), **evidence.measured}
            return _add_absent(evidence, cut, links)

    async def heal(self, cut: Cut) -> Evidence:
        """Remove a network partition; verified if its links work again, except those that another partition cuts.

        In the evidence, ``links`` is their number, and ``dropped`` counts the dropped packets. ``during`` and ``after``
        count the links that worked before and after the removal. ``silent`` lists links that are still cut by mistake,
        and ``carrying`` those that are open by mistake. ``held_by_others`` counts those that stay cut.

        Raises:
            EnvironmentFailure: the rules cannot be written.
        """
        async with self._lock:
            nodes = self._by_name()
            links = _existing(cut, nodes)
            during = await self._probe(nodes, links) if cut in self.state.cuts else {}
            dropped = await self._dropped(nodes, links)
            self.state.cuts.pop(cut, None)
            await self._apply(nodes, {target for _, target in links})
            held = [link for link in links if link in self.state.cut_links()]
            after = await self._probe(nodes, links)
            silent = [_text(link) for link in links if self.state.must_carry(link) and after[link].is_silent]
            wrong = [_text(link) for link in held if after[link].is_open]
            measured: dict[str, Any] = {"links": len(links)} | ({"during": _summary(during)} if during else {})
            measured |= {"dropped": sum(dropped.values()), "after": _summary(after), "silent": silent}
            measured |= ({"held_by_others": len(held)} if held else {}) | ({"carrying": wrong} if wrong else {})
            return _add_absent(Evidence(not silent and not wrong, measured), cut, links)

    async def _verify_cut(self, nodes: Mapping[str, Machine], links: Sequence[Link], cut_s: float) -> Evidence:
        """Show that links are cut, and that their reverse links and some others are open."""
        reverse, spared = self.state.links_beside(nodes, links)
        cut_s += max((self.state.link_faults.of(link).delay_ns for link in links), default=0) / SECOND
        dropped = await self._dropped(nodes, links)
        results = await self._probe(nodes, [*links, *reverse, *spared], cut_s)
        caught = {link: count - dropped[link] for link, count in (await self._dropped(nodes, links)).items()}
        carrying = [_text(link) for link in links if results[link].is_open]
        measured: dict[str, Any] = {"during": _summary({link: results[link] for link in links})}
        measured |= {"dropped": sum(caught.values()), "carrying": carrying}
        for name, others in (("reverse", reverse), ("spared", spared)):
            if others:
                measured[name] = {"links": len(others), "datagrams": sum(results[link].arrived > 0 for link in others)}
        is_cut = bool(links) and not carrying and all(count > 0 for count in caught.values())
        return Evidence(is_cut and not any(results[link].is_silent for link in (*reverse, *spared)), measured)

    async def _probe(
        self, nodes: Mapping[str, Machine], links: Sequence[Link], cut_s: float | None = None
    ) -> dict[Link, LinkResult]:
        return await probe_links(nodes, links, self.state.cut_links(), cut_s or self.cut_s)

    async def _dropped(self, nodes: Mapping[str, Machine], links: Sequence[Link]) -> dict[Link, int]:
        """For each link, the number of packets that its rule has caught."""
        targets = sorted({target for _, target in links})
        states = await all_of(netfilter.read(nodes[name]) for name in targets)
        state_of = dict(zip(targets, states, strict=True))
        return {(a, b): state_of[b].dropped_from(nodes[a].address) for a, b in links}

    async def degrade(self, nodes: Sequence[str], how: Degradation) -> Evidence:
        """Replace the degradation of these nodes; ``Degradation()`` removes it.

        Loss affects both directions, and a link has the loss of its worse end. Everything else affects only what leaves
        the node. The evidence contains datagrams ``sent``, ``lost`` and ``expected`` to be lost, and the packets that
        the rules ``dropped``. For the datagrams that left the nodes it has ``fastest_ns``, ``slowest_ns``,
        ``overtaken`` and ``twice``. ``kbit`` is the rate that tc reports.

        It does not measure links that have a fault of their own, because their datagrams would seem lost.

        Raises:
            EnvironmentFailure: this machine does not support it.
        """
        self._check_supported(how)
        async with self._lock:
            present = self._by_name()
            named = [name for name in nodes if name in present]
            for name in nodes:
                self.state.degraded.pop(name, None)
                if how != Degradation():
                    self.state.degraded[name] = how
            await self._apply(present, present)
            await self._shape(present, named)
            reports = [found[shaping.OTHERS] for found in (await self._disciplines(present, named)).values()]
            evidence = await measure_degradation(present, self.state.links_to_measure(present, named), named, how)
            kind = (shaping.discipline(how) or [""])[0]
            shaped = all(each.get("kind", "") == kind and shaping.rate_kbit(each) == how.kbit for each in reports)
            absent = [name for name in nodes if name not in present]
            measured = evidence.measured | ({"kbit": shaping.rate_kbit(reports[0])} if how.kbit and reports else {})
            measured |= {"absent": absent} if absent else {}
            return Evidence(evidence.verified and shaped and not absent, measured)

    async def change_links(self, cut: Cut, how: Degradation, *, on: bool) -> None:
        """Add a degradation to ``link_faults`` or remove it, and write the rules for its loss and its rate."""
        async with self._lock:
            nodes = self._by_name()
            links = _existing(cut, nodes)
            self.state.link_faults.switch(cut, how, on=on)
            if how.loss_ppm:
                await self._apply(nodes, {target for _, target in links})
            if how.kbit:
                await self._shape(nodes, {source for source, _ in links})

    async def verify_links(self, cut: Cut, how: Degradation, queued_ns: Callable[[Link], int]) -> Evidence:
        """Show that these links, and some beside them, have just what the faults in force give them.

        ``how`` has just been added or removed. ``queued_ns`` returns how long a link's packets wait in queues. The
        evidence is that of ``measure_links``. With a rate, it has the ``kbit`` that tc reports for each link.
        """
        async with self._lock:
            nodes = self._by_name()
            links = _existing(cut, nodes)
            reverse, spared = self.state.links_beside(nodes, links)
            planned = {link: self.state.planned(link, queued_ns(link)) for link in (*links, *reverse, *spared)}
            groups = {"named": links, "reverse": reverse, "spared": spared}
            evidence = await measure_links(nodes, groups, planned, how)
            if not evidence.verified:
                evidence = await measure_links(nodes, groups, planned, how)
            if how.kbit:
                rates = await self._verify_rates(nodes, links)
                evidence = Evidence(evidence.verified and rates.verified, evidence.measured | rates.measured)
            return _add_absent(evidence, cut, links)

    async def _verify_rates(self, nodes: Mapping[str, Machine], links: Sequence[Link]) -> Evidence:
        """Show that the packets of each limited link pass a discipline with its rate, and that the others have none."""
        found = await self._disciplines(nodes, {source for source, _ in links})
        rates: dict[str, int] = {}
        verified = True
        for source, target in links:
            address = nodes[target].address
            report = found[source].get(address, {})
            rates[_text((source, target))] = shaping.rate_kbit(report)
            if wanted := self.state.leaving(nodes, source).get(address):
                verified &= shaping.rate_kbit(report) == wanted.kbit and report.get("packets", 0) > 0
            elif not self.state.leaving(nodes, source).keys() - {shaping.OTHERS}:
                verified &= (await shaping.read_shaping(nodes[source])).get("kind") != "htb"
        return Evidence(verified, {"kbit": rates})

    async def _shape(self, nodes: Mapping[str, Machine], names: Iterable[str]) -> None:
        await all_of(shaping.shape(nodes[name], self.state.leaving(nodes, name)) for name in names)

    async def _disciplines(self, nodes: Mapping[str, Machine], names: Collection[str]) -> dict[str, dict[str, Any]]:
        found = await all_of(shaping.read_disciplines(nodes[name], self.state.leaving(nodes, name)) for name in names)
        return dict(zip(names, found, strict=True))

    def _check_supported(self, how: Degradation) -> None:
        amounts = (how.loss_ppm, how.delay_ns, how.duplicate_ppm, how.reorder_ppm, how.kbit)
        for aspect, amount in zip(ASPECTS, amounts, strict=True):
            if amount and not self._capabilities[aspect].available:
                raise EnvironmentFailure(f"no {aspect} on this machine: {self._capabilities[aspect].reason}")

    async def clear(self) -> None:
        """Remove our iptables rules and tc queueing disciplines from all nodes, also those of another harness.

        Raises:
            EnvironmentFailure: the first failure, after everything else was removed.
        """
        async with self._lock:
            self.state = NetworkState()
            nodes = self._nodes()
            await all_of(
                [netfilter.write(node, netfilter.Rules()) for node in nodes]
                + [shaping.shape(node, {}) for node in nodes]
            )

    async def residue(self) -> list[str]:
        """Return one sentence for each of our iptables rules and tc queueing disciplines that is in force on a node.

        Raises:
            EnvironmentFailure: the state of a node cannot be read.
        """
        nodes = self._nodes()
        names = {node.address: node.name for node in nodes}
        filters = await all_of(netfilter.read(node) for node in nodes)
        reports = await all_of(shaping.read_shaping(node) for node in nodes)
        sentences: list[str] = []
        for node, state, report in zip(nodes, filters, reports, strict=True):
            sentences += netfilter.describe(node.name, state, names)
            if report:
                sentences.append(shaping.describe(node.name, report))
        return sentences

    def _by_name(self) -> dict[str, Machine]:
        return {node.name: node for node in self._nodes()}

    async def _apply(self, nodes: Mapping[str, Machine], affected: Iterable[str]) -> None:
        """Write the packet filter rules of the affected nodes."""
        cut = self.state.cut_links()
        addresses = {name: node.address for name, node in nodes.items()}

        def rules(name: str) -> netfilter.Rules:
            loss_from = {source: self.state.link_faults.of((source, name)).loss_ppm for source in nodes}
            return netfilter.rules_for(name, cut, self.state.loss(), addresses, loss_from)

        await all_of(netfilter.write(nodes[name], rules(name)) for name in sorted(affected))


def _existing(cut: Cut, nodes: Mapping[str, Machine]) -> list[Link]:
    return [link for link in dict.fromkeys(cut.links) if all(name in nodes for name in link)]


def _add_absent(evidence: Evidence, cut: Cut, links: Sequence[Link]) -> Evidence:
    """Return a copy of ``evidence`` that lists under ``absent`` the links of ``cut`` that are not in ``links``.

    The partition skipped these links because one of their nodes does not exist.
    """
    absent = [_text(link) for link in dict.fromkeys(cut.links) if link not in links]
    return Evidence(evidence.verified, evidence.measured | ({"absent": absent} if absent else {}))


def _text(link: Link) -> str:
    return f"{link[0]}>{link[1]}"


def _summary(results: Mapping[Link, LinkResult]) -> dict[str, int]:
    """Over how many links datagrams arrived, and how many connection attempts were answered."""
    return {
        "datagrams": sum(result.arrived > 0 for result in results.values()),
        "connections": sum(result.answered for result in results.values()),
    }
