"""The faults that a user defines in a hosts file, by commands that start and stop them."""

from typing import Final, cast

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.faults import OwnFaults
from quorumquake.nemesis.effects import Effect, Resource
from quorumquake.nemesis.fault import Injection, LastingFault
from quorumquake.nemesis.situation import Situation
from quorumquake.nemesis.targets import FaultParams

OWN: Final = "own:"


class Commanded(Effect, frozen=True):
    """One of the user's own faults is in force."""

    name: str

    @property
    def resource(self) -> Resource:
        """A resource named after the user's fault, which stands for whatever the fault's commands change."""
        return ("own", self.name)

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Run the user's command that starts the fault, or the one that stops it."""
        return await cast("OwnFaults", faults).own_fault(self.name, on=on)

    @property
    def label(self) -> str:
        """The user's name for the fault."""
        return self.name


class Own(LastingFault):
    """The fault ``[faults.NAME]`` of a hosts file, of the kind ``own:NAME``. The user's commands carry it out."""

    needs = ("own_fault",)
    recovery_ms = (4_000, 8_000)
    tried_again = False  # a command that failed may have done a part of its work

    def __init__(self, kind: str) -> None:
        self._name = name = kind.removeprefix(OWN)
        vars(self).update(kind=kind, wording=(f"fault {name}", f"faults {name}"))

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:  # noqa: ARG002
        """Return the effect that runs the user's commands. ``blast_radius.admit`` adds the targets from the file."""
        return Injection([], [Commanded(self._name)])
