"""The tally of a search on real servers: what it has drawn for each round, and what the round showed."""

from typing import Annotated, Any, Literal

import msgspec

from quorumquake.harness.campaigns.tally import Count, Tally
from quorumquake.harness.config.command_options import OF_LOCKSTEP
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.records.changed_code import ChangedCode, LineCounts
from quorumquake.harness.records.diffs import Diff
from quorumquake.harness.records.results import AcceptedAnomaly
from quorumquake.reports.explore.rounds import LeftOut

Seconds = Annotated[float, msgspec.Meta(ge=0, le=1e9)]
FolderName = Annotated[str, msgspec.Meta(pattern=r"^(\w[\w-]*)?\Z")]  # a tally must not lead out of its folder


class Recipe(msgspec.Struct, frozen=True):
    """What the search has drawn for one round.

    Attributes:
        workload: the name of the workload, or a word for the trials of a round that has no workload.
        seed: the seed of the run. It decides the settings of the stores, and the times and triggers of the faults.
        options: the drawn options of ``quorumquake run``, as a user would write them.
        workload_options: the drawn options of the workload.
        theme: the subject of the round, such as one outage. Only the round's sort interprets the name. Other
            code prints it, and keeps the workload and the nemeses of such a round together.
        without: the kinds of steps that its programs leave out, because of known bugs.
        sort: the name of the sort that carries the round out.
        purpose: a sentence for the user on why the search has drawn this round; usually empty.
        component: the component of ``--diff`` at which the round aims; empty for a general round.
        failpoints: the points that its faults at failpoints draw from; empty for all.
    """

    workload: str
    seed: Annotated[int, msgspec.Meta(ge=0)]
    nemeses: tuple[str, ...] = ()
    options: dict[str, Any] = {}
    workload_options: dict[str, Any] = {}
    theme: str = ""
    without: tuple[str, ...] = ()
    sort: str = ""
    purpose: str = ""
    component: str = ""
    failpoints: tuple[str, ...] = ()

    def choices(self) -> list[str]:
        """Return the drawn options as phrases, such as ``--commit async`` and ``accounts=40``."""
        phrases = []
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
        findings: why the round is not valid, and then the broken rules that are only reported.
        testing_s: the time from its first operation to its last one.
        overhead_s: the rest of its time, for starting and stopping the cluster, and for check and report.
        reached: how often the servers did each thing that the run measured.
        faults: the number of verified faults of each kind. A trigger follows the kind: ``KIND when EVENT``.
        unverified: the nemeses of the recipe that had no verified fault.
        settings: the drawn settings of the stores, as lines of TOML.
        known: the entries of ``--known``, with the anomalies that they cover.
        folder: the name of its run folder in the folder of the search; empty if the search did not keep it.
        messages: how many messages between the stores it has recorded.
        rule_checks: how many cases of the rules these messages have decided.
        states: what the stores did (``states.py``), without what was already common in this search.
        has_failpoints: whether its stores were built with failpoints.
        is_first_on_machine: no round had tested on its machine since the search began or resumed. So its overhead may
            include builds and pulls.
        crowding: the resource contention on the machine, as in ``Results``; empty if none was measured.
        doubted: the anomalies that depend on timing, and that prove nothing because of the crowding.
        line_counts: how often its stores ran the lines of ``--diff``; None if they did not count.
        only_fell_short: whether the round is unknown only for too few operations or faults, a check out of time, or an
            accepted bug.
        permitted_loss: the transfers that its disaster has lost, if TiKV permits that.
        first_s: when its run first had each anomaly, by the id of the known bug that it matches, or else by its name.
    """

    number: int
    recipe: Recipe
    code: ExitCode
    findings: list[Finding] = []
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
    is_first_on_machine: bool = False
    crowding: str = ""
    doubted: list[str] = []
    line_counts: LineCounts | None = None
    only_fell_short: bool = False
    permitted_loss: str = ""
    first_s: dict[str, Seconds] = {}

    @property
    def has_verdict(self) -> bool:
        """Whether the round is valid or has an anomaly."""
        return self.code in (ExitCode.VALID, ExitCode.ANOMALY)

    @property
    def is_suspicious(self) -> bool:
        """Whether the round is unknown, and may have seen something wrong."""
        return self.code == ExitCode.UNKNOWN and (bool(self.doubted) or not self.only_fell_short)


class RoundsTally(Tally):
    """Everything that ``--resume`` needs to continue a search. ``drawn`` also counts the rounds that never ended.

    Attributes:
        nemeses: the nemeses from which the search drew last.
        left_out: the triggers of known bugs that the search does not draw.
        diff: the diff of ``--diff``. ``changed_code`` is its executable part in the build that the search tested last.
        sorts_drawn: how many rounds each sort has drawn. Change it through ``count_round``.
        themes: the themes of each sort that the machines offer.
        follow_ups: for the label of a broken rule, the numbers of the rounds that were drawn to show its harm.
    """

    rounds: list[Round] = msgspec.field(default_factory=list)
    nemeses: tuple[str, ...] = ()
    search: Literal["rounds"] = "rounds"
    schema_version: Literal[7] = 7
    left_out: list[LeftOut] = msgspec.field(default_factory=list)
    diff: Diff | None = None
    changed_code: ChangedCode | None = None
    sorts_drawn: dict[str, Count] = msgspec.field(default_factory=dict)
    themes: dict[str, tuple[str, ...]] = msgspec.field(default_factory=dict)
    follow_ups: dict[str, list[int]] = msgspec.field(default_factory=dict)

    @property
    def given_to_all(self) -> dict[str, Any]:
        """The options that the user has fixed for every sort of round."""
        return {name: value for name, value in self.given.items() if name not in OF_LOCKSTEP}

    @property
    def lockstep(self) -> dict[str, Any]:
        """The options that only rounds of single requests take."""
        return {name: value for name, value in self.given.items() if name in OF_LOCKSTEP}

    def count_round(self, sort: str) -> None:
        """Count a round that this sort has drawn."""
        self.drawn += 1
        self.sorts_drawn[sort] = self.sorts_drawn.get(sort, 0) + 1
