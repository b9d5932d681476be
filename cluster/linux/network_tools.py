"""Finds out which faults of the network the kernel and the programs of a machine support, by trying them."""

from collections.abc import Callable, Mapping, Sequence
from typing import Final

from quorumquake.cluster.api import ASPECTS, LINK_RATE, QUEUED_DELAY, Capability
from quorumquake.cluster.linux.links import share_sockets
from quorumquake.cluster.linux.machine import NOT_INSTALLED, CommandResult, Machine
from quorumquake.harness.core.errors import EnvironmentFailure

TryCommands = Callable[[Sequence[Sequence[str]]], list[CommandResult]]

# What each aspect needs: commands that must work in an empty namespace, and the kernel's feature behind them.
_QDISC: Final = ("tc", "qdisc", "replace", "dev", "lo", "root")
_DROP: Final = ("iptables", "-A", "INPUT", "-j", "DROP")
_CUTS: Final = (("iptables-save", "-t", "filter"), ("iptables-restore", "--version"), _DROP)
_NETEM: Final = ((*_QDISC, "netem", "delay", "1ms"),)
_TBF: Final = (*_QDISC, "tbf", "rate", "1mbit", "burst", "4kb", "latency", "1ms")
_SORTING: Final = (
    (*_QDISC, "handle", "1:", "htb"),
    ("tc", "filter", "add", "dev", "lo", "parent", "1:", "protocol", "ip", "u32", "match", "ip", "dst", "127.0.0.2"),
)
_NEEDED: Final[Mapping[str, tuple[Sequence[Sequence[str]], str]]] = frozendict({
    "partition": (_CUTS, ""),
    "loss": ((*_CUTS, (*_DROP, "-m", "statistic", "--mode", "random", "--probability", "0.5")), ""),
    "delay": (_NETEM, "netem"),
    "duplicate": (_NETEM, "netem"),
    "reorder": (_NETEM, "netem"),
    "rate": ((_TBF,), "tbf"),
    LINK_RATE: ((_TBF, *_SORTING), "tbf, htb or u32"),
    QUEUED_DELAY: ((("iptables", "-t", "mangle", "-A", "INPUT", "-j", "NFQUEUE", "--queue-bypass"),), "NFQUEUE"),
})


def try_capabilities(nodes: Callable[[], Sequence[Machine]], try_commands: TryCommands | None) -> dict[str, Capability]:
    """Return whether ``partition``, ``degrade`` and each of its aspects work, and why not; see ``NodeNetworks``."""
    commands = list(dict.fromkeys(command for needed, _ in _NEEDED.values() for command in needed))
    try:
        tried = try_commands(commands) if try_commands else [CommandResult(0, "", "")] * len(commands)
    except EnvironmentFailure as failure:
        return dict.fromkeys(("degrade", *_NEEDED), Capability(False, str(failure)))
    results: dict[Sequence[str], CommandResult] = dict(zip(commands, tried, strict=True))
    reasons = {name: _why_unavailable(needed, feature, results) for name, (needed, feature) in _NEEDED.items()}
    if not share_sockets(nodes()):
        reasons |= dict.fromkeys((*ASPECTS, QUEUED_DELAY, LINK_RATE), "the harness cannot measure it on these nodes")
    aspects = [reasons[aspect] for aspect in ASPECTS]
    reasons["degrade"] = "" if "" in aspects else "; ".join(dict.fromkeys(aspects))
    return {name: Capability.unless(reason) for name, reason in reasons.items()}


def _why_unavailable(
    commands: Sequence[Sequence[str]], feature: str, results: Mapping[Sequence[str], CommandResult]
) -> str:
    """The reason why one of the commands fails; empty if all of them work."""
    for command in commands:
        result = results[command]
        if result.status == NOT_INSTALLED:
            return result.complaint
        if result.status:
            return f"{command[0]} says {result.complaint!r}" + (f": this kernel has no {feature}" if feature else "")
    return ""
