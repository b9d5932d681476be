"""The tally of a search on real servers: what it has drawn for each round, and what the round showed."""

from __future__ import annotations

from typing import Annotated, Any, Final, Literal

import msgspec

from quorumquake.harness.campaigns.tally import Count, Tally
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.verdict import AcceptedAnomaly
from quorumquake.harness.history.fault_table import OUTAGE
from quorumquake.reports.rounds import LeftOut

PROGRAMS: Final = "fuzz"  # stands for the workload in a round that runs the programs of ``fuzz``

Seconds = Annotated[float, msgspec.Meta(ge=0, le=1e9)]
FolderName = Annotated[str, msgspec.Meta(pattern=r"^(\w[\w-]*)?\Z")]  # a tally must not lead out of its folder


class Recipe(msgspec.Struct, frozen=True):
    """What the search has drawn for one round.

    Attributes:
        seed: the seed of the run. It decides the settings of the stores, and the times and triggers of the faults.
        options: the drawn options of ``quorumquake run``, as a user would write them.
        workload_options: the drawn options of the workload.
        focus: the only kind of Raft fault in a focused round, or the name of its outage; otherwise empty.
        without: the kinds of steps that its programs leave out, because of known bugs.
    """

    workload: str
    seed: Annotated[int, msgspec.Meta(ge=0)]
    nemeses: tuple[str, ...] = ()
    options: dict[str, Any] = {}
    workload_options: dict[str, Any] = {}
    focus: str = ""
    without: tuple[str, ...] = ()

    def choices(self) -> list[str]:
        """Return the drawn options as phrases, such as ``--commit async`` and ``accounts=40``."""
        phrases = [f"({'' if OUTAGE in self.nemeses else 'only '}{self.focus})"] if self.focus else []
        for name, value in self.options.items():
            if isinstance(value, bool):
                phrases.append(f"--{name}" if value else f"no --{name}")
            else:
                phrases.append(f"--{name} {value}")
        return phrases + [f"{name}={value}" for name, value in self.workload_options.items()]


class Round(msgspec.Struct):
    """A round that has ended.

    Attributes:
        number: its number in the search, from 1.
        code: the exit code of its run.
        findings: why it is not valid, and then the broken rules that are only reported.
        testing_s: the time from its first operation to its last one.
        overhead_s: the rest of its time, for starting and stopping the cluster, and for check and report.
        reached: how often the servers did each thing that the run measured.
        faults: the number of verified faults of each kind. A trigger follows the kind: ``KIND when EVENT``.
        unverified: the nemeses of the recipe that had no verified fault.
        settings: the drawn settings of the stores, as lines of TOML.
        known: the entries of ``--known``, with the anomalies that they cover.
        folder: the name of its run folder in the folder of the search; empty if the search did not keep it.
        messages: how many messages between the stores it has recorded.
        rule_checks: how many cases of the rules these have decided.
        states: what the stores did (``states.py``), without what was already common in this search.
        has_failpoints: whether its stores were built with failpoints.
    """

    number: int
    recipe: Recipe
    code: ExitCode
    findings: list[Finding] = msgspec.field(default_factory=list, name="symptoms")  # the name in JSON is released
    testing_s: Seconds = 0.0
    overhead_s: Seconds = 0.0
    reached: dict[str, int] = {}
    faults: dict[str, int] = {}
    unverified: list[str] = []
    settings: list[str] = []
    known: list[AcceptedAnomaly] = []
    folder: FolderName = ""
    messages: Count = 0
    rule_checks: Count = 0
    states: list[str] = []
    has_failpoints: bool = False

    @property
    def has_verdict(self) -> bool:
        """Whether the round is valid or has an anomaly."""
        return self.code in (ExitCode.VALID, ExitCode.ANOMALY)


class RoundsTally(Tally):
    """Everything that ``--resume`` needs to continue a search. ``drawn`` also counts the rounds that never ended.

    Attributes:
        nemeses: the nemeses from which it drew last.
        outages: the names of the outages that take turns.
        outages_drawn: how many of the drawn rounds have one.
        follow_ups: for the label of a broken rule, the numbers of the rounds that were drawn to show its harm.
        banks_added: how many rounds were drawn to give the bank its share of the time.
        left_out: the triggers of known bugs that it does not draw.
    """

    rounds: list[Round] = msgspec.field(default_factory=list)
    nemeses: tuple[str, ...] = ()
    search: Literal["rounds"] = "rounds"
    schema_version: Literal[1] = 1
    outages: tuple[str, ...] = ()
    outages_drawn: int = 0
    follow_ups: dict[str, list[int]] = msgspec.field(default_factory=dict)
    banks_added: Count = 0
    left_out: list[LeftOut] = msgspec.field(default_factory=list)
