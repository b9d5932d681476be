"""The outcome of one trial of a campaign."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.text import abridged, listed
from quorumquake.harness.history.run_folder import REPORT
from quorumquake.harness.records.reach import Reach
from quorumquake.harness.records.results import AcceptedAnomaly
from quorumquake.reports.statistics.measures import Basis

_VERDICTS: Final[Mapping[int, str]] = frozendict({
    ExitCode.VALID: "valid",
    ExitCode.ANOMALY: "anomaly",
    ExitCode.UNKNOWN: "unknown",
    ExitCode.INTERRUPTED: "interrupted",
})
_COUNTED: Final = frozendict({  # the words that follow the number of trials with each verdict
    "anomaly": "with an anomaly",
    "broken limit": "with a broken limit",
    "failed": "with an error",
    "unknown": "unknown",
    "interrupted": "interrupted",
    "valid": "valid",
})
_NAMED: Final = 2  # anomalies in a headline


class RunWarning(msgspec.Struct, frozen=True):
    """A sentence that qualifies the verdict of a run. Its ``name``, such as ``note``, begins its line on a screen."""

    name: str
    text: str


class Effort(msgspec.Struct, frozen=True):
    """What a run has tested, and how hard.

    Attributes:
        ok: the number of successful operations.
        served_share: the share of the time without outages; None if no time passed.
        versions: the versions that the servers reported; empty if they are simulated.
        known_bugs: how many known bugs these versions have, as a line; empty unless the servers are PD and TiKV.
        served_in_part: whether the table of a drill shows an outage of writes, which ``served_share`` may lack.
    """

    ok: int
    served_share: float | None
    versions: str = ""
    known_bugs: str = ""
    served_in_part: bool = False


class RunOutcome(msgspec.Struct):
    """The result of a trial, without its history.

    Attributes:
        folder: the run folder; empty if the run did not begin.
        headline: the verdict in one line.
        summary: the reasons in a sentence or two.
        faults: how many faults of each kind were verified.
        measures: the figures that limits can bound, by name.
        took_s: how long the run took, in real seconds.
        broken_limits: the limits that a valid run has broken, each in a sentence.
        known: the entries of ``--known``, with the anomalies of this run that they describe.
        assumed: what a valid verdict assumes or leaves unchecked. The headline names it, too.
        permitted_loss: the phrase among ``assumed`` on what a disaster has lost; empty if there is none.
        info_errors: how many operations of unknown outcome ended with each error.
        reach: what the servers did during the run.
        left_out: the nemeses of ``all`` for which the run had no time.
        findings: why it is not valid.
        states: how often a run in memory reached each of ``cluster.sim.states.STATES``.
        reported: the broken rules that do not count for the verdict.
        warnings: whatever else qualifies the verdict.
        effort: how hard the run has tested; unset if the trial has no run folder.
        crowding: as in ``Results``.
        only_fell_short: set if a trial of a search is unknown, but saw nothing wrong.
        bases: the upper bound of each latency among the ``measures``, and the operations that it covers.
        harness_limit: how the harness fell behind the rate, as a clause; empty if it did not.
        planted: the value of ``--bug``, if the run had one.
    """

    code: ExitCode
    folder: str
    headline: str
    summary: str
    anomalies: list[str] = []
    faults: dict[str, int] = {}
    measures: dict[str, float] = {}
    took_s: float = 0.0
    broken_limits: list[str] = []
    known: list[AcceptedAnomaly] = []
    assumed: list[str] = []
    info_errors: dict[str, int] = {}
    reach: Reach | msgspec.UnsetType = msgspec.UNSET
    left_out: list[str] | msgspec.UnsetType = msgspec.UNSET
    findings: list[Finding] = []
    states: dict[str, int] | msgspec.UnsetType = msgspec.UNSET
    reported: list[Finding] | msgspec.UnsetType = msgspec.UNSET
    warnings: list[RunWarning] | msgspec.UnsetType = msgspec.UNSET
    effort: Effort | msgspec.UnsetType = msgspec.UNSET
    crowding: str | msgspec.UnsetType = msgspec.UNSET
    only_fell_short: bool | msgspec.UnsetType = msgspec.UNSET
    bases: dict[str, Basis] = {}
    harness_limit: str = ""
    planted: str | msgspec.UnsetType = msgspec.UNSET
    permitted_loss: str = ""

    @property
    def verdict(self) -> str:
        """``valid``, ``anomaly``, ``broken limit``, ``unknown``, ``failed`` or ``interrupted``."""
        return "broken limit" if self.broken_limits else verdict_of(self.code)

    @property
    def report(self) -> str:
        """The path of the report; empty if there is none."""
        return str(Path(self.folder) / REPORT) if self.folder else ""


def verdict_of(code: int) -> str:
    """Return ``valid``, ``anomaly``, ``unknown``, ``failed`` or ``interrupted`` for the exit code of a run."""
    return _VERDICTS.get(code, "failed")


def verdict_counts(verdicts: Mapping[str, int], found: Sequence[str] = ()) -> str:
    """Count trials by verdict, the worst first: ``4 with an anomaly (lost-update), 1 with an error and 5 valid``.

    ``found`` has the names of the anomalies.
    """
    names = list(dict.fromkeys(found))
    which = f" ({listed(abridged(names, _NAMED))})" if names else ""
    words = {**_COUNTED, "anomaly": _COUNTED["anomaly"] + which}
    ordered = dict.fromkeys([*words, *verdicts])  # a tally of a later release may have other verdicts
    return listed([
        f"{verdicts[verdict]:,} {words.get(verdict, verdict)}" for verdict in ordered if verdicts.get(verdict)
    ])
