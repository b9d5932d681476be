"""Faults of processes: servers that are killed, stopped or frozen, and client processes that are killed."""

from abc import abstractmethod

from quorumquake.cluster.api import KILL_CLIENT, Evidence
from quorumquake.nemesis.effects import Dead, Effect, Paused
from quorumquake.nemesis.fault import Injection, InstantFault, LastingFault
from quorumquake.nemesis.found_targets import find_available_targets
from quorumquake.nemesis.situation import NotApplicable, Situation
from quorumquake.nemesis.targets import FaultParams


class _ProcessFault(LastingFault):
    """The base of faults that kill, stop or freeze the processes of one or more servers."""

    lengths_on_several = (50, 50, 0)
    immune = ("dead", "paused")

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return the target nodes and the effect on each one's process.

        A drawn fault avoids nodes that are ``immune``. A written one keeps them down after the other fault has ended.
        """
        immune = [node for node, state in situation.down.items() if state in self.immune]
        targets = find_available_targets(plan, situation, immune if situation.takes_substitutes else ())
        return Injection(targets, [self.effect(node) for node in targets])

    @abstractmethod
    def effect(self, node: str) -> Effect:
        """Return the effect that this fault has on the process of one node."""


class Kill(_ProcessFault):
    """Processes are killed (SIGKILL), and started again at the end."""

    kind = "kill"
    wording = ("crash", "crashes")
    needs = ("kill",)
    aims_at = (("one", 3), ("minority", 2), ("majority", 3), ("all", 2), ("pd-leader", 2), ("region-leader", 4))
    recovery_ms = (4_000, 8_000, 12_000, 16_000)  # an election follows
    lengths = (40, 35, 25)
    immune = ("dead",)

    def effect(self, node: str) -> Effect:
        """Return the effect that kills the node's process."""
        return Dead(node)


class Stop(_ProcessFault):
    """Processes are stopped (SIGTERM), as for an upgrade, and started again at the end."""

    kind = "stop"
    wording = ("stopped server", "stopped servers")
    needs = ("stop",)
    aims_at = Kill.aims_at
    recovery_ms = Kill.recovery_ms
    lengths = (60, 25, 15)
    lengths_on_several = (70, 30, 0)

    def effect(self, node: str) -> Effect:
        """Return the effect that stops the node's process by SIGTERM."""
        return Dead(node, graceful=True)


class Pause(_ProcessFault):
    """Processes are frozen, while their clocks and connections go on."""

    kind = "pause"
    wording = ("frozen server", "frozen servers")
    needs = ("pause",)
    aims_at = (("one", 3), ("minority", 2), ("stores", 1), ("pd-leader", 2), ("region-leader", 4))
    recovery_ms = (1_000, 2_000, 4_000, 8_000)
    lengths = (25, 35, 40)  # a leader that is frozen past an election does not know that it was deposed

    def effect(self, node: str) -> Effect:
        """Return the effect that freezes the node's process."""
        return Paused(node)


class ClientKill(InstantFault):
    """A client process is killed in the middle of a commit and replaced; others must resolve its locks."""

    kind = "client-kill"
    wording = ("killed client", "killed clients")
    needs = (KILL_CLIENT,)

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:  # noqa: ARG002
        """Kill a client process during one of its commits; return no target nodes, and the evidence."""
        if situation.clients is None:
            raise NotApplicable("the clients live in the harness's own process")
        return [], await situation.clients.kill()
