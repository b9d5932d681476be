"""The effects that several faults use. An effect of a single fault lies in that fault's module; see ``base.py``."""

from quorumquake.nemesis.effects.base import Effect, Harm, NodeEffect, Resource, Stage
from quorumquake.nemesis.effects.clocks import Drifting, Skewed, Stepped
from quorumquake.nemesis.effects.disks import Filled, Slowed, Stalled
from quorumquake.nemesis.effects.links import Degraded, Impaired, Severed
from quorumquake.nemesis.effects.processes import Dead, Paused

__all__ = [
    "Dead",
    "Degraded",
    "Drifting",
    "Effect",
    "Filled",
    "Harm",
    "Impaired",
    "NodeEffect",
    "Paused",
    "Resource",
    "Severed",
    "Skewed",
    "Slowed",
    "Stage",
    "Stalled",
    "Stepped",
]
