"""The verdict of a checker: valid, not valid or unknown, with its evidence."""

from collections.abc import Iterable, Sequence
from enum import StrEnum
from typing import Any, Literal

import msgspec

from quorumquake.harness.core.anomaly import Anomaly as Anomaly  # noqa: PLC0414 (a verdict comes with its parts)
from quorumquake.harness.core.anomaly import Edge as Edge  # noqa: PLC0414
from quorumquake.harness.core.anomaly import FaultSpan as FaultSpan  # noqa: PLC0414
from quorumquake.harness.core.errors import ExitCode

Validity = bool | Literal["unknown"]


class Doubt(StrEnum):
    """A reason why a verdict proves too little. Code reads it instead of the note; files store its value."""

    FEW_OPERATIONS = "few-operations"  # in the main phase
    FEW_FINAL_READS = "few-final-reads"
    UNKNOWN_OUTCOMES = "unknown-outcomes"
    NO_OVERLAP = "no-overlap"
    FAULT_MISSED = "fault-missed"  # a requested nemesis has no verified fault
    FAULTS_UNVERIFIED = "faults-unverified"
    NEVER_HAPPENED = "never-happened"  # anything else that the user has requested
    LINES_NOT_RUN = "lines-not-run"  # of --diff
    OUT_OF_TIME = "out-of-time"
    SERVER_ENDED = "server-ended"
    ERROR_IN_CODE = "error-in-code"  # of a checker or a workload
    CLIENT_DAMAGE = "client-damage"  # the client's mistakes explain the checker's anomalies, which may hide others
    NOT_READ_BACK = "not-read-back"  # no client read a commit again; the verdict stays valid


class NamedStores(msgspec.Struct, frozen=True):
    """The stores that the sentence of an incident names, and that sentence without them.

    Attributes:
        are_suspects: they only took part in the stale reads; otherwise they answered them.
    """

    stores: list[str]
    are_suspects: bool
    sentence_without: str


class Incident(msgspec.Struct, frozen=True):
    """What happened, as the simplest statement that the history proves. It never changes a verdict.

    Attributes:
        kind: what a client saw: ``lost-writes``, ``stale-reads``, ``partial-commit``, ``failed-write-shows``,
            ``lost-update``, ``timestamps-out-of-order``, ``deleted-keys-return``, ``skipped-keys``, ``no-recovery``,
            ``stall`` or ``other``.
        sentence: what the history proves, in one sentence. Reports must escape it, like all texts here.
        details: further sentences that the history proves, for example about money.
        coincides: sentences about the faults at that time. They prove no cause.
        start_ns: when it began, in ns since the start of the run; None if the history has no times.
        end_ns: when it ended.
        keys: the keys or accounts concerned; of many, the first ones.
        ops: the operations concerned, numbered as ``Anomaly.ops``; of many, the first ones.
        anomalies: the names of the anomalies that belong to it.
        proof: the positions of these anomalies in ``Results.anomalies()``; anomalies with one of ``ops`` come first.
        count: how many operations the sentence counts; None if it only describes an anomaly.
        epoch: as in ``Anomaly``.
        lost: how many acknowledged operations the sentence calls lost.
        named: set if the sentence blames stores for stale reads.
    """

    kind: str
    sentence: str
    details: list[str] = []
    coincides: list[str] = []
    start_ns: int | None = None
    end_ns: int | None = None
    keys: list[Any] = []
    ops: list[int] = []
    anomalies: list[str] = []
    proof: list[int] = []
    count: int | None = None
    epoch: int | msgspec.UnsetType = msgspec.UNSET
    lost: int = 0
    named: NamedStores | msgspec.UnsetType = msgspec.UNSET


class Loss(msgspec.Struct, frozen=True):
    """All writes that a history has lost, in whichever incident.

    Attributes:
        noun: the word for one of them, such as ``transfer``.
        is_exact: if not, more may be lost.
        is_partial: some have lost only a part of what they wrote.
        start_ns, end_ns: when the first and the last were acknowledged; None if that is not known.
        is_acknowledged: if not, some of them may only have been read.
    """

    count: int
    noun: str
    is_exact: bool
    is_partial: bool = False
    start_ns: int | None = None
    end_ns: int | None = None
    is_acknowledged: bool = True

    def __add__(self, other: Loss) -> Loss:
        times = (self.start_ns, self.end_ns, other.start_ns, other.end_ns)
        known = [] if None in times else [time for time in times if time is not None]
        return Loss(
            self.count + other.count,
            self.noun if self.noun == other.noun else "write",
            self.is_exact and other.is_exact,
            self.is_partial or other.is_partial,
            min(known, default=None),
            max(known, default=None),
            self.is_acknowledged and other.is_acknowledged,
        )


class Verdict(msgspec.Struct):
    """The result of a checker.

    Attributes:
        checker: the name of the checker.
        valid: True, False, or ``"unknown"``.
        anomalies: the most important anomalies. ``counts`` has the number of all.
        counts: the number of anomalies, by name.
        models: whether each consistency model holds that the checker decides.
        details: further results for the report, as JSON values.
        note: one sentence: why the verdict is unknown, or what was not checked.
        took_s: CPU seconds.
        rest: the verdict if the anomalies in ``counts`` did not exist. Unknown unless the checker counts each anomaly
            by itself: one that ends its search at an anomaly, or shows an example of many, may have missed others.
        assumed: what the checker assumed or could not check, as short phrases: ``initial value 0 assumed``. They stand
            in the headline of a valid verdict.
        shortfall: set if the checker's only doubts are too few operations or faults, or too little time. It stays unset
            if anything looked wrong. A search may forgive such a doubt, and no other.
        doubts: the values of ``Doubt`` that the note puts into words. A note may also have other reasons.
        measures: the figures that a gate can limit, by the names in ``Declaration.measures``.
    """

    checker: str
    valid: Validity
    anomalies: list[Anomaly] = []
    counts: dict[str, int] = {}
    models: dict[str, Validity] = {}
    details: dict[str, Any] = {}
    note: str = ""
    took_s: float = 0.0
    rest: Validity = "unknown"
    assumed: list[str] = []
    shortfall: bool | msgspec.UnsetType = msgspec.UNSET
    doubts: list[str] = []
    measures: dict[str, float] | msgspec.UnsetType = msgspec.UNSET

    def __post_init__(self) -> None:
        """Unset ``shortfall`` if it is false or the verdict is valid, so that the JSON omits it."""
        if self.valid is True or not self.shortfall:
            self.shortfall = msgspec.UNSET


def worst(validities: Iterable[Validity]) -> Validity:
    """Return False if any verdict is False, else ``"unknown"`` if any is or if there is none, else True."""
    seen: Sequence[Validity] = list(validities)
    if any(v is False for v in seen):
        return False
    if not seen or any(v == "unknown" for v in seen):
        return "unknown"
    return True


def code_of(valid: Validity) -> ExitCode:
    """Return the exit code of a verdict."""
    if valid is False:
        return ExitCode.ANOMALY
    return ExitCode.VALID if valid is True else ExitCode.UNKNOWN


def exit_code(valid: Validity, *, interrupted: bool) -> ExitCode:
    """Return the exit code of a run. An anomaly takes precedence over an interruption."""
    return ExitCode.INTERRUPTED if interrupted and valid is not False else code_of(valid)
