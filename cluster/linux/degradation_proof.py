"""Measures whether links are degraded as a fault has ordered, by sending datagrams over them."""

import math
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from quorumquake.cluster.api import Degradation, Evidence, Link
from quorumquake.cluster.linux import netfilter
from quorumquake.cluster.linux.links import LinkResult, flood_links
from quorumquake.cluster.linux.machine import Machine
from quorumquake.harness.system.aio import all_of

MILLION: Final = 1_000_000
_SLOW_KBIT: Final = 1_000  # at a lower rate, many datagrams would take seconds
_LEAST_DATAGRAMS: Final = 20  # for each single link
_LATE_S: Final = 0.5  # how late a datagram may be, in addition to an injected delay


async def measure_degradation(
    nodes: Mapping[str, Machine], loss_ppm: Mapping[Link, int], degraded: Collection[str], how: Degradation
) -> Evidence:
    """Send datagrams over some links; return evidence of whether they are lost, delayed and so on as ``how`` asks.

    The evidence is not verified if there are no links.

    Loss is random. It is verified if the number of lost datagrams is within five standard deviations, plus three, of
    the expected number. More may be lost if the rate is limited, because the queue is then full. More may also be lost
    if ``how`` has a loss and its rules have dropped packets meanwhile. A removal has neither excuse.

    Args:
        nodes: all nodes, by name.
        loss_ppm: the links to measure, each with the loss that all faults in force give it.
        degraded: the nodes that ``how`` applies to.
        how: their degradation; ``Degradation()`` after its removal.
    """
    links = list(loss_ppm)
    chances = [ppm / MILLION for ppm in loss_ppm.values()]
    count = -(-_datagrams_for(how) // len(links)) if links else 0
    lossy = [nodes[name] for name in degraded] if how.loss_ppm else []
    dropped_before = await _dropped_by_loss(lossy)
    results = await flood_links(nodes, links, count, _LATE_S + how.delay_ns / 1e9)
    sent = sum(result.sent for result in results.values())
    lost = sent - sum(result.arrived for result in results.values())
    expected, margin = _expected_loss(count, chances)
    measured: dict[str, Any] = {"sent": sent, "lost": lost, "expected": round(expected)}
    if lossy:
        measured["dropped"] = await _dropped_by_loss(lossy) - dropped_before
    may_lose_more = how.kbit > 0 or measured.get("dropped", 0) > 0
    is_plausible = lost >= expected - margin and (lost <= expected + margin or may_lose_more)
    has_arrived = lost < sent or min(chances, default=0) > 0.9
    shaped = _judge_leaving([results[link] for link in links if link[0] in degraded], how)
    return Evidence(bool(links) and has_arrived and is_plausible and shaped.verified, measured | shaped.measured)


def _expected_loss(count: int, chances: Sequence[float]) -> tuple[float, float]:
    """Return how many datagrams links with these chances lose of ``count`` each, and a margin for that number."""
    return count * sum(chances), 5 * math.sqrt(count * sum(chance * (1 - chance) for chance in chances)) + 3


async def measure_links(
    nodes: Mapping[str, Machine],
    groups: Mapping[str, Sequence[Link]],
    planned: Mapping[Link, Degradation],
    changed: Degradation,
) -> Evidence:
    """Send datagrams over groups of links; return evidence of whether they have the ``planned`` loss and delay.

    For each group, the evidence has its ``links``, the datagrams ``sent``, ``lost`` and ``expected`` to be lost, and
    ``fastest_ns``. ``wrong`` lists the links that differ from their plan. ``changed`` is what a fault has just added or
    removed: a link is too late only if it is later than its plan by that delay, and by more than a busy machine needs.
    """
    count = max(_LEAST_DATAGRAMS, _datagrams_for(changed) // max(1, len(planned)))
    longest_ns = max((how.delay_ns for how in planned.values()), default=0)
    results = await flood_links(nodes, list(planned), count, _LATE_S + longest_ns / 1e9)
    slack_ns = max(changed.delay_ns, _LATE_S * 1e9)
    wrong = [f"{a}>{b}" for (a, b), how in planned.items() if not _fits(results[a, b], how, slack_ns)]
    measured: dict[str, Any] = {"wrong": wrong}
    verified = not wrong
    for name, links in groups.items():
        if links:
            lost = sum(count - results[link].arrived for link in links)
            expected, margin = _expected_loss(count, [planned[link].loss_ppm / MILLION for link in links])
            fastest = min((results[link].fastest_ns for link in links if results[link].arrived), default=0)
            measured[name] = {"links": len(links), "sent": count * len(links), "lost": lost}
            measured[name] |= {"expected": round(expected), "fastest_ns": fastest}
            verified &= lost >= expected - margin
    return Evidence(verified, measured)


def _fits(result: LinkResult, how: Degradation, slack_ns: float) -> bool:
    """Whether one link has this loss and this delay. A limited rate may lose and delay any number of datagrams."""
    expected, margin = _expected_loss(result.sent, [how.loss_ppm / MILLION])
    surplus = result.sent - result.arrived - expected
    if surplus < -margin or (result.arrived and not how.reorder_ppm and result.fastest_ns < how.delay_ns):
        return False
    return bool(how.kbit) or (surplus <= margin and result.fastest_ns < how.delay_ns + slack_ns)


def _judge_leaving(leaving: Sequence[LinkResult], how: Degradation) -> Evidence:
    """Return evidence of whether the degraded nodes' datagrams were delayed, reordered and duplicated as asked."""
    fastest = min((result.fastest_ns for result in leaving if result.arrived), default=0)
    measured = {"fastest_ns": fastest}
    if how.reorder_ppm:  # netem reorders by sending some packets at once, and delaying the others
        measured["slowest_ns"] = max((result.slowest_ns for result in leaving), default=0)
        measured["overtaken"] = sum(result.overtaken for result in leaving)
        verified = measured["slowest_ns"] >= how.delay_ns and measured["overtaken"] > 0
    else:
        verified = fastest >= how.delay_ns
    if how.duplicate_ppm:
        measured["twice"] = sum(result.duplicates for result in leaving)
        few_expected = how.duplicate_ppm * sum(result.sent for result in leaving) < 10 * MILLION
        verified = verified and (measured["twice"] > 0 or few_expected)
    return Evidence(verified, measured)


async def _dropped_by_loss(nodes: Sequence[Machine]) -> int:
    return sum(state.dropped_by_loss for state in await all_of(map(netfilter.read, nodes)))


def _datagrams_for(how: Degradation) -> int:
    """How many datagrams to send to verify ``how``: enough to lose, repeat or reorder about 20, within limits."""
    shares = (how.loss_ppm, how.duplicate_ppm, how.reorder_ppm // 2)  # half of the datagrams leave a degraded node
    rarest = min((ppm for ppm in shares if ppm), default=MILLION)
    return 100 if 0 < how.kbit < _SLOW_KBIT else min(2_000, max(200, 20 * MILLION // rarest))
