"""When the faults of a row count as having forced an outage. Times are in seconds."""

import asyncio
from types import SimpleNamespace

import pytest

from quorumquake.cluster.api import Cut
from quorumquake.cluster.api.drill import SeenRegion
from quorumquake.harness.config.deployment import Sites
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.majorities import Majorities
from quorumquake.nemesis.active_faults import ActiveFault
from quorumquake.nemesis.effects import Dead, Severed
from quorumquake.nemesis.effects.links import lost_by_clients

STORES, MEMBERS = ("kv1", "kv2", "kv3"), ("pd1", "pd2", "pd3")
TIDBS = ("tidb1", "tidb2")
END = 45


class Ended(Exception):
    pass


def dead(*nodes):
    return ActiveFault(1, "kill", list(nodes), [Dead(node) for node in nodes])


def cut(node, *others):
    return ActiveFault(1, "partition", [node], [Severed(Cut.between([node], others))])


def unreachable(node):
    return ActiveFault(1, "partition", [node], [lost_by_clients([node])])


def forced(faults, whole_at=0, behind_at=0, sites=None, tidbs=()):
    """Each fault comes with its start and its end. A repaired node has caught up at ``whole_at``."""
    time = SimpleNamespace(ns=0)

    async def sleep_until(ns):
        if ns > END * SECOND:
            raise Ended
        time.ns = ns

    def in_force():
        return [fault for fault, start, end in faults if start * SECOND <= time.ns < end * SECOND]

    watch = SimpleNamespace(
        regions=[SeenRegion(7, range(1), "kv1", STORES)],
        last_pd_leader="pd1",
        sync_state="sync",
    )
    catch_up = SimpleNamespace(
        whole=(0, 0), behind_at=behind_at * SECOND, has_caught_up=lambda *_: time.ns >= whole_at * SECOND
    )
    clock = SimpleNamespace(now=lambda: time.ns, sleep_until=sleep_until)
    majorities = Majorities(
        SimpleNamespace(in_force=in_force), watch, clock, MEMBERS, lambda _: catch_up, sites=sites, tidbs=tidbs
    )
    with pytest.raises(ExceptionGroup) as ended:
        asyncio.run(majorities.follow())
    assert ended.group_contains(Ended)
    return [(span.since / SECOND, span.until / SECOND) for span in majorities.forced]


@pytest.mark.parametrize(
    ("faults", "options", "spans"),
    [
        ([(dead("kv1", "pd1"), 1, 9)], {}, []),
        ([(dead("pd2", "pd3"), 1, 9)], {}, [(1, 9)]),
        ([(dead("tidb1", "kv1"), 1, 9), (cut("tidb2", "pd1"), 2, 4)], {"tidbs": TIDBS}, []),
        (
            [(dead("tidb1"), 1, 9), (cut("tidb2", *STORES), 2, 4), (dead("tidb2"), 7, 12)],
            {"tidbs": TIDBS},
            [(2, 4), (7, 9)],
        ),
        ([(dead("kv1"), 1, 9), (cut("kv2", "kv3"), 3, 5), (dead("kv2"), 7, 12)], {}, [(3, 5), (7, 9)]),
        ([(dead("kv1"), 1, 3), (dead("kv2"), 5, 20)], {"whole_at": 4}, []),
        ([(dead("kv1"), 1, 3), (dead("kv2"), 5, 20)], {"whole_at": 8}, [(5, 8)]),
        ([(dead("kv1"), 1, 3), (dead("kv2"), 5, 50)], {"whole_at": 50}, [(5, 25)]),  # no leader is elected
        ([(dead("kv1"), 1, 3), (dead("kv2"), 5, 40)], {"whole_at": 35, "behind_at": 34}, [(5, 35)]),
        ([(cut("kv1", *MEMBERS), 1, 9)], {}, []),
        ([(ActiveFault(1, "outage-disk-stall", ["kv1"]), 1, 9), (dead("kv3"), 4, 6)], {}, [(4, 6)]),
        ([(unreachable("kv1"), 1, 3), (unreachable("pd2"), 5, 7)], {}, [(1, 3)]),
        ([(unreachable("kv1"), 1, 9), (cut("kv1", "kv2"), 1, 9), (cut("kv1", "kv3"), 4, 9)], {}, [(1, 4)]),
        ([(unreachable("pd1"), 1, 9), (dead("pd1"), 3, 9)], {}, [(1, 3)]),
        ([(dead("kv3"), 1, 40)], {"sites": Sites({"wait-store-timeout": "10s"}, STORES[:2], STORES[2:])}, [(1, 30.9)]),
        ([(dead("kv2"), 1, 40)], {"sites": Sites({}, STORES[:2], STORES[2:])}, []),
    ],
)
def test_an_outage_is_forced_only_while_no_failover_can_help(faults, options, spans):
    assert forced(faults, **options) == spans
