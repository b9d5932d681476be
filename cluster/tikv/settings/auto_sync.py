"""Finds the settings of DR Auto-Sync in the user's files: a topology, and ``--pd-config`` over it."""

from typing import Any, Final

from quorumquake.cluster.tikv.settings.values import Table, value_at
from quorumquake.harness.config.deployment import Deployment

AUTO_SYNC: Final = "dr-auto-sync"  # a replication-mode of PD, and the table of its settings
MODE: Final = "replication-mode.replication-mode"
TABLE: Final = f"replication-mode.{AUTO_SYNC}"


def has_mode(topology: Deployment | None, pd_config: Table) -> bool:
    """Return whether the files turn the mode on."""
    mode = value_at(pd_config, MODE)
    if mode is None:
        return topology is not None and topology.auto_sync is not None
    return str(mode).lower().replace("_", "-") == AUTO_SYNC  # as PD reads it


def settings_in(topology: Deployment | None, pd_config: Table) -> dict[str, Any]:
    """Return the settings that the files have for the mode, also if it is off."""
    of_topology = topology and (topology.auto_sync or value_at(topology.pd, TABLE))
    tables = [table for table in (of_topology, value_at(pd_config, TABLE)) if isinstance(table, dict)]
    return {name: value for table in tables for name, value in table.items()}


def voters_of(settings: Table) -> int:
    """Return the voters of a region in both sites; 0 unless the settings have both numbers."""
    counts = [settings.get("primary-replicas"), settings.get("dr-replicas")]
    valid = [number for number in counts if type(number) is int and number > 0]
    return sum(valid) if valid == counts else 0
