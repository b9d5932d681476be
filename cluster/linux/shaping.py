"""Delay, duplication, reordering and a limited rate, by a queueing discipline of the kernel (``tc``).

A discipline affects what leaves the node. So only messages from the node are late, and a round trip is delayed once.
A limited rate alone needs tbf, everything else needs netem. Every run verifies the result by measuring it
(``degradation_proof.py``). ``delays.py`` can delay without netem. A machine without ``tc`` has no discipline of ours.
To limit single links, htb sorts the packets by their destination, and each such link has a discipline of its own.

Loss is the task of ``netfilter.py``, which works in both directions, counts, and is available on every machine.
"""

import json
from collections.abc import Mapping
from typing import Any, Final

from quorumquake.cluster.api import Degradation
from quorumquake.cluster.linux.machine import NOT_INSTALLED, CommandResult, Machine, run_checked
from quorumquake.harness.core.errors import EnvironmentFailure

HANDLE: Final = "5155:"  # identifies our discipline
OTHERS: Final = ""  # stands for all addresses without a discipline of their own

_LEAVES: Final = 0x5200  # the handle of the first discipline below htb
_UNLIMITED: Final = "rate 100gbit burst 1mb cburst 1mb quantum 60000"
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


async def shape(node: Machine, hows: Mapping[str, Degradation]) -> None:
    """Replace our tc queueing disciplines on a node. ``hows`` has a degradation by destination address, or ``OTHERS``.

    Raises:
        EnvironmentFailure: tc refuses.
    """
    wanted = _disciplines(hows)
    current = await read_shaping(node)
    if not wanted and not current:
        return
    device = f"dev {await _device_of(node)}"
    root = f"{device} root handle {HANDLE}"
    lines = [f"qdisc del {root}"] if current else []  # netem would keep the settings that the new words do not name
    if wanted.keys() == {OTHERS}:
        lines.append(f"qdisc replace {root} {wanted[OTHERS]}")
    elif wanted:
        lines.append(f"qdisc replace {root} htb default {int(OTHERS in wanted)}")
        for number, (address, words) in enumerate(wanted.items(), start=1):
            group = f"{HANDLE}{number:x}"
            lines.append(f"class add {device} parent {HANDLE} classid {group} htb {_UNLIMITED}")
            lines.append(f"qdisc add {device} parent {group} handle {_LEAVES + number:x}: {words}")
            if address:
                lines.append(
                    f"filter add {device} parent {HANDLE} protocol ip u32 match ip dst {address} flowid {group}"
                )
    result = await node.run(["tc", "-batch", "-"], "".join(f"{line}\n" for line in lines))
    if result.status:
        cause = CommandResult(result.status, "", result.err.partition("Command failed")[0])  # without the line's number
        raise EnvironmentFailure(f"tc fails in the network of {node.name}: {cause.complaint}")


def _disciplines(hows: Mapping[str, Degradation]) -> dict[str, str]:
    """Return the arguments for each address that needs a discipline; ``OTHERS`` comes first."""
    return {address: " ".join(words) for address in sorted(hows) if (words := discipline(hows[address]))}


async def read_disciplines(node: Machine, hows: Mapping[str, Degradation]) -> dict[str, dict[str, Any]]:
    """Return tc's report of each discipline that ``shape`` has made of ``hows``, by address; empty if it is gone."""
    reports = await _reports(node)
    if reports.get(HANDLE, {}).get("kind") != "htb":
        return {address: {} for address in hows} | {OTHERS: reports.get(HANDLE, {})}
    handles = {address: f"{_LEAVES + number:x}:" for number, address in enumerate(_disciplines(hows), start=1)}
    return {address: reports.get(handles.get(address, ""), {}) for address in (OTHERS, *hows)}


async def read_shaping(node: Machine) -> dict[str, Any]:
    """Return tc's report of the queueing discipline that we installed at the root; empty if there is none, or no tc."""
    return (await _reports(node)).get(HANDLE, {})


async def _reports(node: Machine) -> dict[str, dict[str, Any]]:
    result = await node.run(["tc", "-statistics", "-json", "qdisc", "show"])
    if result.status == NOT_INSTALLED:
        return {}
    if result.status:
        raise EnvironmentFailure(f"tc fails in the network of {node.name}: {result.complaint}")
    return {entry.get("handle"): entry for entry in json.loads(result.out or "[]")}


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
