"""What has become of a step so far."""

from dataclasses import dataclass, field

from quorumquake.harness.core.planned import PlannedFault


@dataclass(eq=False)
class Outcome:
    """The executor updates it with each operation of the step. Times are ns since the executor's ``origin``.

    Attributes:
        fault: the step, with the time at which it became due.
        is_outage: whether it has the cluster to itself; see ``OutageTurn``.
        targets: the nodes that its operations have hit.
        error: the error of its latest operation; empty if that had none.
        why_failed: why its wait or its injection failed, such as "was not verified"; empty if neither did.
        failed_starts: how many attempts at its injection had an error.
        failed_repairs: how many attempts at its repair had one.
        is_unrepaired: whether the latest attempt at its repair was not verified.
        injected_at: when the last attempt at its injection ended, with or without success.
        repair_began_at: when the first attempt at its repair began.
        ended_at: when its last operation ended.
    """

    fault: PlannedFault
    is_outage: bool = False
    targets: list[str] = field(default_factory=list)
    error: str = ""
    why_failed: str = ""
    failed_starts: int = 0
    failed_repairs: int = 0
    is_unrepaired: bool = False
    injected_at: int | None = None
    repair_began_at: int | None = None
    ended_at: int | None = None
