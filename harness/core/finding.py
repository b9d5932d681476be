"""A finding: one distinct reason why a trial is not valid."""

from typing import Annotated, Final

import msgspec

from quorumquake.harness.core.known import Recognition

CRASHES: Final = ("server-crash", "unreadable-data")  # the anomalies that quote a server's last message
UNKNOWN: Final = "unknown"
FAILED: Final = "failed"


class Finding(msgspec.Struct, frozen=True):
    """A reason why a trial is not valid, or what an advisory check has found.

    Attributes:
        name: the name of an anomaly, or ``unknown`` or ``failed``.
        signature: distinguishes findings with the same name, such as panics at different places.
        summary: the explanation for the user.
        program: the file in the trial's folder that ``fuzz`` repeats, if a program showed the finding.
        cluster_options: the options that ``fuzz`` needs for that.
        recognised: the bug of docs/findings.md that it matches or resembles.
        only_reported: an advisory check has found it, and it does not count for the verdict.
        steps: the length of its program; 0 if it has none, or comes from an older tally.
        doubts: the values of ``Doubt`` that make its trial unknown.
    """

    name: str
    signature: str
    summary: str
    program: Annotated[str, msgspec.Meta(pattern=r"^([\w-]+/program\.json)?\Z")] = ""
    cluster_options: tuple[str, ...] = ()
    recognised: Recognition | None = None
    only_reported: bool = False
    steps: int = 0
    doubts: tuple[str, ...] = ()

    @property
    def match(self) -> str:
        """The id of the known bug that the finding matches; empty if it matches none or only resembles one."""
        return self.recognised.id if self.recognised and self.recognised.relation == "matches" else ""

    @property
    def key(self) -> tuple[str, str, str]:
        """What two findings must share to be listed as one. A known bug never absorbs a finding that may be new."""
        return self.name, self.signature, self.match
