"""The results of a run or a history, as in ``results.json``: the verdicts of all its checkers, merged."""

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Literal

import msgspec
from msgspec.structs import replace

from quorumquake.harness.core.anomaly import Anomaly
from quorumquake.harness.core.broken_rule import BrokenRule
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.known import KnownAnomaly, Recognition
from quorumquake.harness.core.verdict import Incident, Loss, Validity, Verdict
from quorumquake.harness.records.advisory import Advisory
from quorumquake.harness.records.leaks import Leaks
from quorumquake.harness.records.losses import FORBIDDEN_LOSSES, loss_words
from quorumquake.harness.records.reach import Reach
from quorumquake.harness.records.rules import RuleResults
from quorumquake.harness.records.terms import Terms


class Reading(msgspec.Struct, frozen=True):
    """What a history file was read as.

    Attributes:
        format: the format of the file: ``Jepsen's EDN``.
        operations: the number of operations of clients.
        assumed: what the file does not say and was assumed, as phrases: ``initial value 0 assumed``.
        needed: the reader's assumptions on which a valid verdict depends. They stand in its headline.
        columns: how a spreadsheet was read, as a value of ``--columns``; empty for other formats.
    """

    format: str
    operations: int
    assumed: list[str] = []
    needed: list[str] = []
    columns: str = ""


class AcceptedAnomaly(KnownAnomaly, frozen=True):
    """An entry of ``--known`` or a shipped finding, with the anomalies of one run that it matches.

    Attributes:
        count: the number of anomalies that it describes. They do not fail the run, unless the entry has expired.
        anomalies: the first few of them. Empty if the entry has expired, because the checkers still report them.
    """

    count: int = 0
    anomalies: list[Anomaly] = msgspec.field(default_factory=list)

    @staticmethod
    def of(entry: KnownAnomaly, count: int, anomalies: Sequence[Anomaly]) -> AcceptedAnomaly:
        """Combine an entry of ``--known`` with the number of anomalies that it matches, and the first of them."""
        fields = {name: getattr(entry, name) for name in KnownAnomaly.__struct_fields__}
        return AcceptedAnomaly(**fields, count=count, anomalies=list(anomalies))

    @staticmethod
    def of_shipped(match: Recognition, count: int, anomalies: Sequence[Anomaly]) -> AcceptedAnomaly:
        """Return the entry for ``count`` anomalies that ``--only-new`` accepts; ``anomalies`` has at least one."""
        examples = [replace(anomaly, recognition=match) for anomaly in anomalies]
        return AcceptedAnomaly(examples[0].name, match.title, match.link, "", count=count, anomalies=examples)

    @property
    def covers(self) -> bool:
        """Whether this entry of ``--known`` excuses anomalies: it matches at least one, and has not expired."""
        return self.count > 0 and not self.expired


Stage = Literal["running", "recorded", "judged"]


class Results(msgspec.Struct):
    """The verdicts on a run or a history, merged.

    Attributes:
        stage: how far a run got: a crash leaves ``running`` or ``recorded``. After a check it is ``judged``.
        valid: all verdicts merged as false > unknown > true.
        exit_code: the exit code for this outcome.
        cluster: the value of ``--cluster``; empty for a history without a run folder.
        kind: the kind of a history without a run folder.
        reading: what such a history was read as; None until it was read.
        claim: the consistency model that the workload claims.
        asked: the models that decide ``valid``.
        models: whether each decided model holds.
        history_sha256: the SHA-256 of ``history.jsonl``.
        interrupted: whether the run ended early, for example by Ctrl-C.
        exceeds_assumptions: whether there were faults that the system does not promise to survive.
        warnings: sentences about problems of the run, the file or the check.
        took_s: the CPU seconds of all checks.
        known: the entries of ``--known``, and then the shipped findings that ``--only-new`` has accepted. The
            anomalies that they cover are here, and no longer in ``verdicts``.
        failure: the error with which the run ended, in one sentence.
        failure_kind: set if that error is an ``EarlyStop`` or ``FaultsLeft``. A later check keeps its exit code.
        history_changed: set once a check has found that the history differs from the one that the run recorded.
        incidents: what happened, the most important first. There are none unless ``valid`` is False.
        reach: what the servers did during a run; unset if the cluster cannot say.
        left_out: the nemeses of ``all`` for which the run had no time; unset if there are none.
        rules: the check of the messages between the stores; unset if the run has no record of them.
        leaks: unset if the run has not measured its stores.
        advisory: the outcomes of all other advisory checks; unset if there are none. Read ``advisories`` instead.
        has_facts: the anomalies have their ``facts``. The files of releases up to 0.5.0 lack this field.
        crowding: how others crowded the machine during the run, as a clause; unset if that was not measured.
        terms: the options of ``check`` under which the verdict holds; unset if the run's own decide.
        costs: what the faults of a lab have cost; unset for other runs. Read it with ``costs.costs_of``.
        lost: the writes that all incidents together have lost; unset if none is known to be.
        record_sizes: the bytes of the run's files of JSON lines at its end, by name; unset up to 0.7.0.
    """

    schema_version: int = 1
    stage: Stage = "running"
    valid: Validity = "unknown"
    exit_code: int = int(ExitCode.UNKNOWN)
    cluster: str = ""
    workload: str = ""
    kind: str = ""
    reading: Reading | None = None
    claim: str = ""
    asked: list[str] = []
    models: dict[str, Validity] = {}
    verdicts: list[Verdict] = []
    history_sha256: str = ""
    interrupted: bool = False
    exceeds_assumptions: bool = False
    warnings: list[str] = []
    took_s: float = 0.0
    known: list[AcceptedAnomaly] = []
    failure: str = ""
    incidents: list[Incident] = []
    reach: Reach | msgspec.UnsetType = msgspec.UNSET
    left_out: list[str] | msgspec.UnsetType = msgspec.UNSET
    rules: RuleResults | msgspec.UnsetType = msgspec.UNSET
    leaks: Leaks | msgspec.UnsetType = msgspec.UNSET
    advisory: list[Advisory] | msgspec.UnsetType = msgspec.UNSET
    has_facts: bool = True
    crowding: str | msgspec.UnsetType = msgspec.UNSET
    terms: Terms | msgspec.UnsetType = msgspec.UNSET
    costs: dict[str, Any] | msgspec.UnsetType = msgspec.UNSET
    lost: Loss | msgspec.UnsetType = msgspec.UNSET
    record_sizes: dict[str, int] | msgspec.UnsetType = msgspec.UNSET
    failure_kind: Literal["early-stop", "faults-left"] | msgspec.UnsetType = msgspec.UNSET
    history_changed: bool | msgspec.UnsetType = msgspec.UNSET

    @property
    def stopped_early(self) -> bool:
        """Whether ``failure`` only says why the harness chose to end the run."""
        return self.failure_kind == "early-stop"

    def anomalies(self) -> list[Anomaly]:
        """Return the anomalies of all verdicts, beginning with the invalid verdicts."""
        verdicts = sorted(self.verdicts, key=lambda verdict: verdict.valid is not False)
        return [anomaly for verdict in verdicts for anomaly in verdict.anomalies]

    def anomaly_names(self) -> list[str]:
        """Return the names of the anomalies in alphabetical order."""
        return sorted({anomaly.name for anomaly in self.anomalies()})

    def accepted(self) -> list[Anomaly]:
        """Return the anomalies that do not count, because they are known."""
        return [anomaly for entry in self.known for anomaly in entry.anomalies]

    def broken_rules(self) -> list[BrokenRule]:
        """Return all broken rules, whether or not they fail the run."""
        return self.rules.broken if self.rules else []

    def broken_rule_of(self, anomaly: Anomaly) -> BrokenRule | None:
        """Return the broken rule for which an anomaly stands; None for any other anomaly."""
        return next((rule for rule in self.broken_rules() if rule.label == anomaly.rule), None)

    def advisories(self) -> list[Advisory]:
        """Return the outcome of each advisory check. Rules and leaks are stored in their own documented fields."""
        of_rules = [Advisory.of_rules(self.rules)] if self.rules else []
        return [*of_rules, *([self.leaks.advisory()] if self.leaks else []), *(self.advisory or ())]

    def add_advisory(self, outcome: Advisory) -> None:
        """Store the outcome of an advisory check."""
        self.advisory = [*(self.advisory or ()), outcome]

    def take_advisories(self, other: Results) -> None:
        """Copy the outcomes of all advisory checks from ``other``, replacing the present ones."""
        self.rules, self.leaks, self.advisory = other.rules, other.leaks, other.advisory

    def only_reported(self) -> list[Anomaly]:
        """Return the findings of advisory checks that are neither in a verdict nor accepted."""
        judged = {_identity(anomaly) for anomaly in (*self.anomalies(), *self.accepted())}
        return [
            finding for advisory in self.advisories() for finding in advisory.found if _identity(finding) not in judged
        ]

    def with_recognitions(self, recognise: Callable[[Anomaly], Recognition | None]) -> Results:
        """Return a copy in which all anomalies and advisory findings name the known bug that they resemble."""

        def labelled(anomalies: Iterable[Anomaly]) -> list[Anomaly]:
            return [replace(anomaly, recognition=recognise(anomaly) or msgspec.UNSET) for anomaly in anomalies]

        copy = replace(
            self, verdicts=[replace(verdict, anomalies=labelled(verdict.anomalies)) for verdict in self.verdicts]
        )
        if self.rules:
            broken = [replace(rule, recognised=recognise(Anomaly.of_rule(rule))) for rule in self.rules.broken]
            copy.rules = replace(self.rules, broken=broken)
        if self.leaks:
            copy.leaks = replace(self.leaks, found=labelled(self.leaks.found))
        if self.advisory:
            copy.advisory = [replace(advisory, found=labelled(advisory.found)) for advisory in self.advisory]
        return copy

    def peaks(self) -> dict[str, int]:
        """Return the most that any store used, by the names in ``usage.MEASURES``; empty if that was not measured."""
        return self.leaks.peaks if self.leaks else {}

    def assumptions(self) -> list[str]:
        """Return what a valid verdict permits, rests on, or leaves unchecked, as phrases. Other verdicts have none."""
        of_loss = [loss] if (loss := self.permitted_loss()) else []
        of_reader = self.reading.needed if self.reading else []
        of_checkers = [phrase for verdict in self.verdicts for phrase in verdict.assumed]
        return list(dict.fromkeys([*of_loss, *of_reader, *of_checkers])) if self.valid is True else []

    def lost_in_disaster(self) -> str:
        """Return a phrase on the transfers that a disaster has cost; empty if there are none, or if that is unknown."""
        is_judged = any(verdict.checker == "disaster" and verdict.valid != "unknown" for verdict in self.verdicts)
        return loss_words(self.details_of("audit"), self.details_of("drill")) if is_judged else ""

    def permitted_loss(self) -> str:
        """Return ``lost_in_disaster`` with the remark that TiKV permits it; empty if the loss broke a promise."""
        names = {*self.counts(), *(anomaly.name for anomaly in self.accepted())}
        lost = self.lost_in_disaster()
        is_permitted = lost and names.isdisjoint(FORBIDDEN_LOSSES)
        return f"{lost}, which TiKV permits after this disaster" if is_permitted else ""

    def doubts(self) -> tuple[str, ...]:
        """Return the values of ``Doubt`` of the unknown verdicts."""
        return tuple(doubt for verdict in self.verdicts if verdict.valid == "unknown" for doubt in verdict.doubts)

    def details_of(self, checker: str) -> dict[str, Any]:
        """Return what a checker has measured; empty if it did not run."""
        return next((verdict.details for verdict in self.verdicts if verdict.checker == checker), {})

    def measures(self) -> dict[str, float]:
        """Return the figures of all verdicts that a gate can limit."""
        return {name: figure for verdict in self.verdicts for name, figure in (verdict.measures or {}).items()}

    def counts(self) -> dict[str, int]:
        """Return the number of anomalies of each name, including those without an explanation."""
        total: Counter[str] = Counter()
        for verdict in self.verdicts:
            total.update(verdict.counts)
        return dict(total)


def _identity(finding: Anomaly) -> tuple[str, str]:
    """Return what stays the same when an advisory finding joins a verdict, or is accepted."""
    return finding.name, finding.rule or finding.explanation
