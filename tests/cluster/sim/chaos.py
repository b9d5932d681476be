"""Random faults on the simulated cluster, while clients work on a few keys."""

import asyncio

from quorumquake.cluster.api import Cut, Degradation
from quorumquake.harness.core.time import MILLISECOND, SECOND

ACCOUNTS = 12
SPLIT_KEYS = (b"acc/003", b"acc/006", b"acc/009")


def key_of(account):
    return b"acc/%03d" % account


def _actions(faults, kind, node, others, key, *, draw):
    """Return how to inject a fault and how to undo it, or None if nothing is to be undone."""
    both, one_way = Cut.between([node], others), Cut.one_way([node], others)
    return {
        "kill": (lambda: faults.kill(node), lambda: faults.start(node)),
        "pause": (lambda: faults.pause(node), lambda: faults.resume(node)),
        "cut": (lambda: faults.partition(both), lambda: faults.heal(both)),
        "one-way": (lambda: faults.partition(one_way), lambda: faults.heal(one_way)),
        "skew": (lambda: faults.skew(node, draw * 200 * MILLISECOND), lambda: faults.skew(node, 0)),
        "drift": (lambda: faults.drift(node, draw * 1000), lambda: faults.drift(node, 0)),
        "degrade": (
            lambda: faults.degrade([node], Degradation(loss_ppm=200_000, delay_ns=50 * MILLISECOND)),
            lambda: faults.degrade([node], Degradation()),
        ),
        "pd": (faults.transfer_pd_leader, None),
        "leader": (lambda: faults.transfer_region_leader(key), None),
        "split": (lambda: faults.split_region(key), None),
        "merge": (lambda: faults.merge_region(key), None),
    }[kind]


KINDS = ("kill", "pause", "cut", "one-way", "skew", "drift", "degrade", "pd", "leader", "split", "merge")


async def _faults(cluster, stream, end):
    clock = cluster.clock
    names = [node.name for node in cluster.nodes]
    while clock.now() < end:
        kind, node, key = stream.choice(KINDS), stream.choice(names), key_of(stream.below(ACCOUNTS))
        others = [name for name in names if name != node]
        for action in _actions(cluster.faults, kind, node, others, key, draw=stream.between(-20, 20)):
            if action is not None:
                await action()
                await clock.sleep_until(clock.now() + stream.between(100, 6000) * MILLISECOND)


async def work_under_faults(cluster, streams, client, *, seconds, clients, faults):
    """Run ``client(number, stream, end)`` for each client while faults are injected; return after the recovery."""
    end = cluster.clock.now() + seconds * SECOND
    work = [client(i, streams("client", i), end) for i in range(clients)]
    work += [_faults(cluster, streams("faults", i), end) for i in range(faults)]
    await asyncio.gather(*work)
    await cluster.clock.sleep_until(cluster.clock.now() + 30 * SECOND)
