"""The names of a run's nodes. Real clients record addresses, whereas faults and leaders have names."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History

_TABLES: Final = ("nodes", "advertised")  # in the description of a cluster; each has HOST:PORT by name


def node_names(description: Any, history: History) -> dict[str, str]:
    """Return the name at each address, from ``description`` in ``spec.json`` and from the stores that joined later.

    An address that two nodes have used gets no name.
    """
    tables = [description.get(name) for name in _TABLES] if isinstance(description, Mapping) else []
    pairs = [pair for table in tables if isinstance(table, Mapping) for pair in table.items()]
    pairs += [(fault.targets[0], fault.measured.get("address")) for fault in faults_of(history) if fault.targets]
    found: dict[str, set[str]] = {}
    for name, address in pairs:
        if isinstance(address, str):
            found.setdefault(address, set()).add(name)
    return {address: min(names) for address, names in found.items() if len(names) == 1}
