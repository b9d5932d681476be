"""Delay, duplication, reordering and a limited rate, by a queueing discipline of the kernel (``tc``).

A discipline affects what leaves the node. So only messages from the node are late, and a round trip is delayed once.
A limited rate alone needs tbf, everything else needs netem. Every run verifies the result by measuring it
(``degradation_proof.py``). ``delays.py`` can delay without netem. A machine without ``tc`` has no discipline of ours.

Loss is the task of ``netfilter.py``, which works in both directions, counts, and is available on every machine.
"""

from __future__ import annotations

import json
from typing import Any, Final

from quorumquake.cluster.api import Degradation
from quorumquake.cluster.linux.machine import NOT_INSTALLED, Machine, run_checked
from quorumquake.harness.core.errors import EnvironmentFailure

HANDLE: Final = "5155:"  # identifies our discipline

_MTU: Final = 1500
_QUEUE_MS: Final = 400  # tbf drops packets that would wait longer
_NETEM_LIMIT: Final = 20_000  # packets in the queue; the default of 1000 would lose some at high rates


def discipline(how: Degradation) -> list[str]:
    """Return the ``tc qdisc`` arguments for this degradation; empty if it needs no queueing discipline."""
    if how.delay_ns or how.duplicate_ppm or how.reorder_ppm:
        words = ["netem", "limit", str(_NETEM_LIMIT)]
        if how.delay_ns:
            words += ["delay", f"{how.delay_ns // 1000}us"]
        if how.duplicate_ppm:
            words += ["duplicate", _percent(how.duplicate_ppm)]
        if how.reorder_ppm and how.delay_ns:
            words += ["reorder", _percent(how.reorder_ppm)]
        return words + (["rate", f"{how.kbit}kbit"] if how.kbit else [])
    if how.kbit:
        burst = max(2 * _MTU, how.kbit * 1000 // 8 // 100)  # 10 ms of the rate, and at least two packets
        return ["tbf", "rate", f"{how.kbit}kbit", "burst", f"{burst}b", "latency", f"{_QUEUE_MS}ms"]
    return []


def _percent(ppm: int) -> str:
    return f"{ppm / 10_000:.4f}%"


async def shape(node: Machine, how: Degradation) -> dict[str, Any]:
    """Replace our tc queueing discipline on a node to match ``how``; return tc's report of it, empty if there is none.

    Raises:
        EnvironmentFailure: tc refuses.
    """
    words = discipline(how)
    current = await read_shaping(node)
    if not words and not current:
        return current
    place = ["dev", await _device_of(node), "root", "handle", HANDLE]
    if current:  # netem would keep the settings that the new words do not name
        await run_checked(node, ["tc", "qdisc", "del", *place])
    if words:
        await run_checked(node, ["tc", "qdisc", "replace", *place, *words])
    return await read_shaping(node)


async def read_shaping(node: Machine) -> dict[str, Any]:
    """Return tc's report of the queueing discipline that we installed; empty if there is none, or no tc."""
    result = await node.run(["tc", "-statistics", "-json", "qdisc", "show"])
    if result.status == NOT_INSTALLED:
        return {}
    if result.status:
        raise EnvironmentFailure(f"tc fails in the network of {node.name}: {result.complaint}")
    return next((entry for entry in json.loads(result.out or "[]") if entry.get("handle") == HANDLE), {})


def rate_kbit(report: dict[str, Any]) -> int:
    """The rate in tc's report in kilobits a second; 0 if it is not limited."""
    rate = report.get("options", {}).get("rate", 0)
    return (rate.get("rate", 0) if isinstance(rate, dict) else rate) * 8 // 1000


def describe(node: str, report: dict[str, Any]) -> str:
    """Return a sentence with the kind and the rate limit of the queueing discipline in tc's ``report``."""
    rate = rate_kbit(report)
    return f"{node} sends through {report['kind']}" + (f", {rate} kbit/s at most" if rate else "")


async def _device_of(node: Machine) -> str:
    devices = await run_checked(node, ["ip", "-json", "-4", "address", "show"])
    for device in json.loads(devices or "[]"):
        if any(entry.get("local") == node.address for entry in device.get("addr_info", ())):
            return str(device["ifname"])
    raise EnvironmentFailure(f"{node.name} has no network device with the address {node.address}")
