"""Whether the faults of a run are proved well enough for a valid verdict.

Simulated runs, and runs that do not record which faults their user named, have the strict rule: each nemesis needs a
verified fault, and each lasting fault must be verified. On real servers some measurement fails in most runs, so other
runs have the rule of ``_doubts_by_name``. An unverified fault never counts under either rule.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import InitVar, dataclass
from typing import Any, Final

from quorumquake.harness.history.fault_table import TABLE
from quorumquake.harness.history.faults import ERROR_IN_FORCE, InjectedFault
from quorumquake.harness.history.request_notes import REQUEST_ROUND

NEVER_VERIFIED: Final = "never_verified"  # the key in the details of the verdict
_ALL: Final = "all"
_CORE_OF_ALL: Final = tuple(row.name for row in TABLE if row.is_core)


@dataclass(eq=False)
class FaultProofs:
    """The faults of a run, compared with the nemeses that it should have had.

    Args:
        injected: the faults in the history.
        kinds: the kinds of faults of each planned nemesis.
        optional: under the strict rule, the nemeses on which the verdict does not depend.
        named: the names that the user gave in ``--nemesis``, or ``all``. None: the strict rule applies.
    """

    injected: Sequence[InjectedFault]
    kinds: Mapping[str, Sequence[str]]
    optional: InitVar[Collection[str]]
    named: Collection[str] | None

    def __post_init__(self, optional: Collection[str]) -> None:
        self._counts: dict[str, dict[str, int]] = {}
        for name, of_name in self.kinds.items():
            verified = [fault.verified for fault in self.injected if fault.kind in of_name]
            self._counts[name] = {"tried": len(verified), "verified": sum(verified)}
        if self.named is None:
            self._required = set(self.kinds).difference(optional)
        else:
            self._required = {*self.named, *_CORE_OF_ALL} if _ALL in self.named else set(self.named)
        self._never_verified = [name for name, counts in self._counts.items() if not counts["verified"]]

    def details(self) -> dict[str, Any]:
        """Return how many faults of each nemesis were tried and verified, and the optional nemeses that have none."""
        untested = [name for name in self._never_verified if name not in self._required]
        if untested and self.named is not None:
            return {"faults": self._counts, NEVER_VERIFIED: untested}
        return {"faults": self._counts}

    def missing(self) -> list[str]:
        """Return a reason for each required nemesis that has no verified fault."""
        return [
            f"no verified fault of {name} ({self._counts[name]['tried']} tried)"
            for name in self._never_verified
            if name in self._required
        ]

    def doubts(self) -> list[str]:
        """Return the reasons why the faults prove too little, apart from required nemeses without a verified fault."""
        return self._strict_doubts() if self.named is None else self._doubts_by_name()

    def note(self) -> str:
        """Return how many faults do not count; empty if all were verified."""
        partly = ", ".join(
            f"{counts['tried'] - counts['verified']} of {counts['tried']} of {name}"
            for name, counts in self._counts.items()
            if counts["verified"] < counts["tried"]
        )
        return partly and f"unverified faults do not count: {partly}"

    def _strict_doubts(self) -> list[str]:
        excused = {kind for name, kinds in self.kinds.items() if name not in self._required for kind in kinds}
        lasting = [fault for fault in self.injected if fault.lasting and fault.kind not in excused]
        unproved = [fault.kind for fault in lasting if fault.error is None and not fault.verified]
        return [f"nothing proves that the fault {kind} was in force" for kind in dict.fromkeys(unproved)]

    def _doubts_by_name(self) -> list[str]:
        """Return the reasons to doubt a run: a fault broke down, or most faults are unverified."""
        errors = {
            fault.kind: fault.removal[ERROR_IN_FORCE] for fault in self.injected if ERROR_IN_FORCE in fault.removal
        }
        doubts = [f"the fault {kind} was not in force all the time: {error}" for kind, error in errors.items()]
        # A round of requests disturbs nothing while the cluster is down, which says nothing about the nemesis.
        planned = {kind for kinds in self.kinds.values() for kind in kinds} - {REQUEST_ROUND}
        verified = [fault.verified for fault in self.injected if fault.kind in planned]
        if self.missing():
            return doubts  # that reason says more
        if 2 * sum(verified) < len(verified):
            doubts.append(f"most faults are unverified ({len(verified) - sum(verified)} of {len(verified)})")
        elif self.kinds and len(self._never_verified) == len(self.kinds) and _ALL in self._required:
            doubts.append("no fault was verified")
        return doubts
