"""The result of a qualification, as in its ``qualification.json``."""

from typing import Final, Literal

import msgspec

from quorumquake.harness.config.limits import LimitOutcome
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.records.bug_conditions import Concern
from quorumquake.reports.drill.result import DrillResult

NOT_TESTED: Final = "not tested"

Topic = Literal["run", "drill", "deep", "upgrade", "present", "guarantee", "rows", "workload", "past bug", "seed"]
State = Literal["passed", "failed", "unknown", "not tested"]


class Check(msgspec.Struct, frozen=True):
    """A step of the plan, and what it has shown. The topic ``present`` is about the old release, and decides nothing.

    Attributes:
        state: ``unknown`` if a run saw something that may be wrong; ``not tested`` if it only did too little.
        reason: why it has not passed, in a sentence or two.
        is_known: whether known bugs explain all anomalies that have failed it.
        needs_s: the time that it would take, if only the budget or an interruption has kept it from a verdict.
        through: ``TiDB`` if the clients used SQL.
        operations: how many succeeded.
        faults: the verified faults, in words.
        remarks: whatever qualifies its verdict, each as a phrase.
        runs: its run folders, relative to the page.
        drill: its table, if it is a drill.
    """

    topic: Topic
    name: str
    title: str
    is_required: bool
    state: State
    reason: str = ""
    is_known: bool = False
    needs_s: float = 0.0
    through: str = ""
    operations: int = 0
    faults: str = ""
    remarks: list[str] = []
    runs: list[str] = []
    limits: list[LimitOutcome] = []
    drill: DrillResult | None = None


class Qualification(msgspec.Struct, frozen=True, kw_only=True):
    """May this release be deployed?

    Attributes:
        release: the tag of the tested images; empty in the simulation.
        present: the value of ``--from``.
        planted: the value of ``--bug``.
        accepted: the known bugs that runs have met, and that ``--only-new`` or ``--known`` has accepted.
        differences: a sentence for each way in which the test differs from the user's cluster.
        setup: the evidence for them: what the runs say about their cluster and their machine.
        tested: the date, the releases, the cluster and so on, by their names.
        images: each image with the digests of its configuration, which ``docker images`` shows as its ID.
        bugs: the known bugs of the release.
        gaps: a sentence for each thing that no budget would test.
        not_required: what the shipped plan requires, and this edited one does not.
        took_s: the time of all commands that worked on it. ``budget_s`` is that of the last one.
        more_s: the budget with which ``--resume`` would test all that was left out for lack of time.
        decide_s: likewise for the required steps.
    """

    decision: Literal["passed", "failed", "not enough evidence"]
    code: ExitCode
    release: str
    present: str = ""
    planted: str = ""
    accepted: list[str] = []
    differences: list[str] = []
    setup: list[str] = []
    tested: dict[str, str] = {}
    images: dict[str, list[str]] = {}
    checks: list[Check] = []
    bugs: list[Concern] = []
    gaps: list[str] = []
    not_required: list[str] = []
    budget_s: float = 0.0
    took_s: float = 0.0
    more_s: float = 0.0
    decide_s: float = 0.0

    @property
    def is_simulated(self) -> bool:
        """Whether it has tested no TiKV."""
        return not self.release

    @property
    def deciding(self) -> list[Check]:
        """The checks that keep it from passing, the failed ones first."""
        found = [
            check
            for check in self.checks
            if check.topic != "present" and check.state != "passed" and (check.is_required or check.state != NOT_TESTED)
        ]
        return sorted(found, key=lambda check: ("failed", "unknown", NOT_TESTED).index(check.state))


def minutes(seconds: float) -> str:
    """Return a time as ``--budget`` takes it, rounded up to minutes: ``1h5m``."""
    hours, rest = divmod(-int(-seconds // 60), 60)
    return (f"{hours}h" if hours else "") + (f"{rest}m" if rest or not hours else "")
