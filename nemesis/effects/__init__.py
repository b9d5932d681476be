"""The effects that several faults use. An effect of a single fault lies in that fault's module; see ``base.py``."""

from quorumquake.nemesis.effects.base import Effect as Effect
from quorumquake.nemesis.effects.base import Harm as Harm
from quorumquake.nemesis.effects.base import NodeEffect as NodeEffect
from quorumquake.nemesis.effects.base import Resource as Resource
from quorumquake.nemesis.effects.base import Stage as Stage
from quorumquake.nemesis.effects.clocks import Drifting as Drifting
from quorumquake.nemesis.effects.clocks import Skewed as Skewed
from quorumquake.nemesis.effects.clocks import Stepped as Stepped
from quorumquake.nemesis.effects.disks import Filled as Filled
from quorumquake.nemesis.effects.disks import Slowed as Slowed
from quorumquake.nemesis.effects.disks import Stalled as Stalled
from quorumquake.nemesis.effects.links import Degraded as Degraded
from quorumquake.nemesis.effects.links import Impaired as Impaired
from quorumquake.nemesis.effects.links import Severed as Severed
from quorumquake.nemesis.effects.processes import Dead as Dead
from quorumquake.nemesis.effects.processes import Paused as Paused
