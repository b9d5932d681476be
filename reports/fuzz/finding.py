"""One finding of ``quorumquake fuzz``: a program, and the promise that it breaks."""

from collections.abc import Sequence
from pathlib import Path

import msgspec

from quorumquake.checkers.anomalies import failing_option
from quorumquake.checkers.fuzz.programs import CRASH, STUCK, WRONG_WRITE, Violation
from quorumquake.checkers.fuzz.requests.judge import CHANGE, OTHER_BUILD
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.known import KnownAnomaly, Recognition
from quorumquake.harness.core.panics import panic_signature
from quorumquake.harness.core.text import count
from quorumquake.harness.records.fuzz.steps import Trace


class FuzzFinding(msgspec.Struct):
    """A shrunk program that breaks a rule.

    Attributes:
        shown: how many of the ``repeated`` runs broke the rule again. There are none if the search had to stop.
        found_s: when the search first met the failure, in seconds since its start.
        partly_shrunk: whether shrinking ran out of time. Then the signature may have needless kinds, and says so.
        programs: how many failures of the search belong to the finding.
        anomaly: the name of the rule; ``wrong-retry`` if the call that broke the rule had lost an answer.
        signature: that call, the anomaly, and the kinds of all steps. Entries of ``--known`` match this text.
        known: the bug report by which ``--known`` accepts the finding.
        exit_code: the exit code that the finding causes.
        recognised: the bug of docs/findings.md that the finding matches or resembles.
        crowding: the resource contention during an anomaly that depends on timing. Such an anomaly proves nothing.
    """

    trace: Trace
    violation: Violation
    shown: int
    repeated: int
    found_s: float = 0.0
    partly_shrunk: bool = False
    programs: int = 1
    anomaly: str = ""
    signature: str = ""
    folder: str = ""
    known: str = ""
    exit_code: int = ExitCode.ANOMALY
    recognised: Recognition | None = None
    crowding: str = ""

    def __post_init__(self) -> None:
        steps = self.violation.steps
        if not set(steps) <= {number for number, _, _ in self.trace.rows()}:
            raise ValueError("a finding names a step that its program lacks")
        call = self.trace.rows()[steps[0] - 1][1].call if steps else "program"
        self.anomaly = self.violation.anomaly_in(self.trace)
        blamed = "client-go" if self.violation.by_library else "TiKV"
        if self.anomaly == STUCK and not self.trace.program.requests:
            blamed = "TiKV or client-go"
        elif self.is_of_base:
            blamed = "TiKV of --against"
        if self.partly_shrunk:
            blamed += ", partly shrunk"
        kinds = " ".join(sorted(self.trace.program.kinds)) if self.repeated else "not shrunk"
        self.signature = f"{self.anomaly} in {call} by {blamed} [{kinds}]"
        if self.anomaly == CHANGE:  # it shows in many kinds of programs, and one entry of ``--known`` must accept all
            self.signature = f"{CHANGE} in {self.violation.about}"

    @property
    def names(self) -> list[str]:
        """The names by which ``--known`` can accept it. A commit without its prewrite has two."""
        has_two = self.violation.lacks_prewrite and self.anomaly == self.violation.rule
        return [self.anomaly, WRONG_WRITE] if has_two else [self.anomaly]

    def is_described_by(self, entry: KnownAnomaly) -> bool:
        """Whether an entry of ``--known`` matches the signature, under one of the ``names``."""
        return any(entry.describes(name, self.signature.replace(self.anomaly, name, 1)) for name in self.names)

    @property
    def frequency(self) -> str:
        """A phrase that says in how many repetitions and programs the finding showed."""
        programs = f"in {count(self.programs, 'program')}"
        return (
            f"again in {self.shown} of {count(self.repeated, 'repetition')}; {programs}" if self.repeated else programs
        )

    @property
    def is_doubted(self) -> bool:
        """Whether it leaves the verdict unknown, because the machine was crowded."""
        return bool(self.crowding) and self.exit_code == ExitCode.UNKNOWN

    @property
    def is_shrunk(self) -> bool:
        """Whether shrinking is done. A continued search keeps such a finding, and examines the others again."""
        return self.repeated > 0 or self.anomaly == CRASH

    @property
    def match(self) -> str:
        """The id of the known bug that the trace proves; empty if there is none."""
        return self.listed_as().match

    def listed_as(self, cluster_options: Sequence[str] = ()) -> Finding:
        """Return the ``Finding`` that all campaigns share. There a crash has the signature of its panic."""
        explanation = self.violation.explanation
        signature = panic_signature(self.violation.message) if self.anomaly == CRASH else self.signature
        program = f"{Path(self.folder).name}/program.json"
        options, steps = tuple(cluster_options), len(self.trace.program.steps)
        return Finding(
            self.anomaly, signature, explanation, program, options, self.recognised, self.is_only_reported, steps
        )

    @property
    def is_only_reported(self) -> bool:
        """Whether the finding is advisory or only in the build of ``--against``, has exit code 0, and is not known."""
        return (bool(failing_option(self.anomaly)) or self.is_of_base) and not self.exit_code and not self.known

    @property
    def is_of_base(self) -> bool:
        """Whether only the build of ``--against`` has the finding."""
        return self.violation.about == OTHER_BUILD
