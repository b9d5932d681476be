"""The user's own faults, whose commands are in a hosts file. The kind of ``[faults.NAME]`` is ``own:NAME``."""

from __future__ import annotations

from typing import Final

from quorumquake.nemesis.effects import Commanded
from quorumquake.nemesis.fault import Injection, LastingFault
from quorumquake.nemesis.situation import Situation
from quorumquake.nemesis.targets import Plan

OWN: Final = "own:"


def is_own(kind: object) -> bool:
    """Return whether this is the kind, and also the nemesis, of an own fault."""
    return isinstance(kind, str) and kind.startswith(OWN)


class Own(LastingFault):
    """Commands of the user start it, verify it and stop it."""

    needs = ("own_fault",)
    recovery_ms = (4_000, 8_000)
    tried_again = False  # nobody knows what half of it has done

    def __init__(self, kind: str) -> None:
        self._name = name = kind.removeprefix(OWN)
        vars(self).update(kind=kind, wording=(f"fault {name}", f"faults {name}"))

    def resolve(self, plan: Plan, situation: Situation) -> Injection:  # noqa: ARG002
        """Its targets are in the file; ``blast_radius.admit`` adds them."""
        return Injection([], [Commanded(self._name)])
