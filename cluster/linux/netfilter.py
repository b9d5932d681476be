"""Cuts and loss by packet filter rules (iptables) in the network namespace of a node.

The destination drops packets by the address of their source. So a cut has a direction, it also affects established
connections, and the sender's kernel does not notice it. Loss between two nodes works in the same way, with random
drops. Only the answers to clients are lost at the sender, because the clients' filters are not ours.

Our rules are in two chains of their own. ``write`` replaces their whole content at once, or changes nothing if it is
right already, so that the packet counters continue.
"""

import re
from collections.abc import Collection, Mapping
from typing import Final

import msgspec

from quorumquake.cluster.linux.machine import Machine, run_checked
from quorumquake.harness.core.errors import EnvironmentFailure

IN: Final = "QUORUMQUAKE"
OUT: Final = "QUORUMQUAKE-OUT"
ALWAYS: Final = 1_000_000  # ppm

# Packets on the loopback device never left the node.
_JUMPS: Final = frozendict({IN: f"INPUT ! -i lo -j {IN}", OUT: f"OUTPUT ! -o lo -j {OUT}"})


class Rule(msgspec.Struct, frozen=True):
    """What happens to the packets of one address.

    Attributes:
        peer: the source of arriving packets, or the destination of leaving ones; empty: any address.
        ppm: how many packets in a million the rule catches.
        target: ``DROP`` drops them, ``RETURN`` lets them pass.
    """

    peer: str = ""
    ppm: int = ALWAYS
    target: str = "DROP"


class Rules(msgspec.Struct, frozen=True):
    """Our rules on a node for arriving and for leaving packets."""

    arriving: tuple[Rule, ...] = ()
    leaving: tuple[Rule, ...] = ()


class FilterState(msgspec.Struct, frozen=True):
    """What iptables reports of our rules.

    Attributes:
        rules: the rules.
        jumps: for each of our chains that exists, the number of rules that lead to it.
        first: the chains whose jump is the first rule, so that no other rule precedes ours.
        packets: for each rule for arriving packets, how many it has caught.
    """

    rules: Rules
    jumps: dict[str, int]
    first: frozenset[str]
    packets: dict[Rule, int]

    def dropped_from(self, address: str) -> int:
        """How many packets from this address were dropped by a cut."""
        return self.packets.get(Rule(address), 0)

    @property
    def dropped_by_loss(self) -> int:
        """How many arriving packets the node's own loss has dropped. Its rule is the only one without an address."""
        return sum(packets for rule, packets in self.packets.items() if not rule.peer)


def rules_for(
    node: str,
    cut: Collection[tuple[str, str]],
    loss: Mapping[str, int],
    addresses: Mapping[str, str],
    loss_from: Mapping[str, int],
) -> Rules:
    """The rules that a node needs.

    Args:
        node: the name of the node.
        cut: the links (source, destination) that are cut.
        loss: the loss of each node with a bad network, in ppm. A link has the loss of its worse end.
        addresses: the addresses of all nodes.
        loss_from: the loss of single links to this node, in ppm by their source. The worse loss counts.
    """
    others = {name: address for name, address in addresses.items() if name != node}
    arriving = [Rule(address) for name, address in others.items() if (name, node) in cut]
    own = loss.get(node, 0)
    for name, address in others.items():
        ppm = max(loss.get(name, 0), loss_from.get(name, 0))
        if (name, node) not in cut and ppm > own:
            arriving += [Rule(address, ppm), *([Rule(address, ALWAYS, "RETURN")] if own else [])]
    if not own:
        return Rules(tuple(arriving))
    to_nodes = [Rule(address, ALWAYS, "RETURN") for address in others.values()]
    return Rules((*arriving, Rule("", own)), (*to_nodes, Rule("", own)))


async def read(node: Machine) -> FilterState:
    """Return the harness's iptables filter rules on a node, with their packet counters.

    Raises:
        EnvironmentFailure: iptables fails.
    """
    return parse(await run_checked(node, ["iptables-save", "-c", "-t", "filter"]))


async def write(node: Machine, rules: Rules) -> FilterState:
    """Replace the harness's iptables filter rules on a node in one step; return what iptables reports afterwards.

    Raises:
        EnvironmentFailure: iptables fails, or reports other rules afterwards.
    """
    state = await read(node)
    changes = changes_to(state, rules)
    if not changes:
        return state
    await run_checked(node, ["iptables-restore", "--noflush", "--wait", "3"], changes)
    after = await read(node)
    if changes_to(after, rules):
        raise EnvironmentFailure(f"the packet filter of {node.name} does not contain the rules that were written")
    return after


def changes_to(state: FilterState, rules: Rules) -> str:
    """The input for ``iptables-restore --noflush`` that installs ``rules``; empty if they are there already."""
    lines: list[str] = []
    for chain, wanted, current, flag in (
        (IN, rules.arriving, state.rules.arriving, "-s"),
        (OUT, rules.leaving, state.rules.leaving, "-d"),
    ):
        jumps = state.jumps.get(chain)
        in_place = jumps == 1 and chain in state.first
        if (in_place and wanted == current) if wanted else jumps is None:
            continue
        lines.append(f":{chain} - [0:0]")  # creates the chain, or empties it
        surplus = 0 if wanted and in_place else jumps or 0
        lines += [f"-D {_JUMPS[chain]}"] * surplus
        if not wanted:
            lines.append(f"-X {chain}")
            continue
        if not in_place:
            hook, _, rest = _JUMPS[chain].partition(" ")
            lines.append(f"-I {hook} 1 {rest}")
        lines += [f"-A {chain} {_format(rule, flag)}" for rule in wanted]
    return "\n".join(["*filter", *lines, "COMMIT", ""]) if lines else ""


def _format(rule: Rule, flag: str) -> str:
    peer = f"{flag} {rule.peer}/32 " if rule.peer else ""
    share = f"-m statistic --mode random --probability {rule.ppm / ALWAYS:.6f} " if rule.ppm != ALWAYS else ""
    return f"{peer}{share}-j {rule.target}"


_COUNTED_RULE: Final = re.compile(r"\[(\d+):\d+\] -A (\S+) (.*)")


def parse(saved: str) -> FilterState:
    """Parse the output of ``iptables-save -c``."""
    jumps: dict[str, int] = {}
    first: dict[str, str] = {}  # the first rule of each chain that is not ours
    rules: dict[str, list[tuple[Rule, int]]] = {IN: [], OUT: []}
    for line in saved.splitlines():
        if line.startswith(":") and (chain := line[1:].split()[0]) in rules:
            jumps.setdefault(chain, 0)
        found = _COUNTED_RULE.fullmatch(line.strip())
        if found is None:
            continue
        packets, chain, text = int(found[1]), found[2], found[3]
        if chain in rules:
            rules[chain].append((_parse_rule(text), packets))
            continue
        first.setdefault(chain, f"{chain} {text}")
        for ours, jump in _JUMPS.items():
            if f"{chain} {text}" == jump:
                jumps[ours] = jumps.get(ours, 0) + 1
    arriving, leaving = (tuple(rule for rule, _ in rules[chain]) for chain in (IN, OUT))
    in_front = frozenset(ours for ours, jump in _JUMPS.items() if jump in first.values())
    return FilterState(Rules(arriving, leaving), jumps, in_front, dict(rules[IN]))


def _parse_rule(text: str) -> Rule:
    peer = re.search(r"-[sd] ([\d.]+)", text)
    share = re.search(r"--probability ([\d.e-]+)", text)
    target = re.search(r"-j (\S+)", text)
    ppm = round(float(share[1]) * ALWAYS) if share else ALWAYS
    return Rule(peer[1] if peer else "", ppm, target[1] if target else "")


def describe(node: str, state: FilterState, names: Mapping[str, str]) -> list[str]:
    """One sentence for each rule that drops packets; ``names`` maps addresses to nodes."""
    drops = [(rule, names.get(rule.peer, rule.peer)) for rule in state.rules.arriving if rule.target == "DROP"]
    sentences = [
        f"{node} drops {_share(rule)} packets " + (f"from {source}" if source else "that arrive")
        for rule, source in drops
    ]
    sentences += [
        f"{node} drops {_share(rule)} answers to clients" for rule in state.rules.leaving if rule.target == "DROP"
    ]
    return sentences or ([f"{node} has empty filter chains"] if state.jumps else [])


def _share(rule: Rule) -> str:
    return "all" if rule.ppm == ALWAYS else f"{rule.ppm / 10_000:g} % of the"
