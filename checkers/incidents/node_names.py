"""The name of the server at each address. Real clients record addresses, whereas faults and leaders have names."""

import contextlib
import re
from collections.abc import Mapping, Sequence
from ipaddress import IPv4Address
from typing import Any, Final

from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.records.drill.disasters import DISASTER

_TABLES: Final = ("nodes", "advertised")  # in the description of a cluster; each has HOST:PORT by name
_OURS: Final = re.compile(r"(pd|kv)(\d{1,4})")


def node_names(description: Any, history: History) -> dict[str, str]:
    """Return the name at each address, from ``description`` in ``spec.json``, and of the servers that came or went.

    An address that two nodes have used gets none.
    """
    tables = [description.get(name) for name in _TABLES] if isinstance(description, Mapping) else []
    pairs = [pair for table in tables if isinstance(table, Mapping) for pair in table.items()]
    faults = faults_of(history)
    pairs += _lost(dict(pairs), [node for fault in faults if fault.kind == DISASTER for node in fault.targets])
    pairs += [(fault.targets[0], fault.measured.get("address")) for fault in faults if fault.targets]
    found: dict[str, set[str]] = {}
    for name, address in pairs:
        if isinstance(address, str):
            found.setdefault(address, set()).add(name)
    return {address: min(names) for address, names in found.items() if len(names) == 1}


def _lost(survivors: Mapping[str, Any], struck: Sequence[str]) -> list[tuple[str, str]]:
    """Return the name and the address of each server that a disaster has removed from the description.

    A disaster has a new cluster, in which the servers of one role have consecutive addresses.
    """
    left = [(named, str(address)) for name, address in survivors.items() if (named := _OURS.fullmatch(name))]
    pairs = []
    for lost in filter(None, (_OURS.fullmatch(name) for name in struck if name not in survivors)):
        for other, address in (entry for entry in left if entry[0][1] == lost[1]):
            host, _, port = address.rpartition(":")
            with contextlib.suppress(ValueError):
                pairs.append((lost[0], f"{IPv4Address(host) + (int(lost[2]) - int(other[2]))}:{port}"))
            break
    return pairs
