"""Judges whether a healthy majority took over during the faults of a drill or a lab, from ``takeovers.jsonl``."""

import contextlib
import math
from collections.abc import Iterable, Sequence
from typing import Final, cast

from msgspec.structs import replace

from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.stalls.explain import cause_of, describe_replicas
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import CheckContext, HistoryLike
from quorumquake.harness.core.record import UnusableRecord
from quorumquake.harness.core.text import count, instant, listed, printable, upper_first
from quorumquake.harness.core.time import MILLISECOND, SECOND
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.records.drill.table import Row
from quorumquake.harness.records.stalls.takeovers import Vacancy

NAME: Final = "takeover"
_SPARE_S: Final = 10  # for the injection, the repair and a hiccup of the machine


class TakeoverChecker:
    """Reports each vacancy that outlasted the bound. A shorter one that only the repair ended is unknown."""

    name = NAME

    def __init__(self, entries: Iterable[Vacancy], *, is_drill: bool) -> None:
        self._entries = entries
        self._is_drill = is_drill

    def check(self, history: HistoryLike, context: CheckContext) -> Verdict:
        """Return the verdict, which is unknown if the record is damaged."""
        del context
        try:
            vacancies = _latest(self._entries)
        except UnusableRecord as error:
            return Verdict(NAME, "unknown", note=str(error))
        found = found_in(vacancies, faults_of(cast("History", history)))
        return found.verdict(NAME, why_undecided(vacancies, is_drill=self._is_drill))


def _latest(entries: Iterable[Vacancy]) -> list[Vacancy]:
    return list({(entry.region, entry.start): entry for entry in entries}.values())


def readable(entries: Iterable[Vacancy]) -> list[Vacancy]:
    """Return the vacancies; none if the run is too old to have the record, or the checker reports its damage."""
    with contextlib.suppress(UnusableRecord):
        return _latest(entries)
    return []


def found_in(vacancies: Iterable[Vacancy], faults: Sequence[InjectedFault]) -> FoundAnomalies:
    """Return an anomaly for each proved vacancy."""
    found = FoundAnomalies()
    for vacancy in vacancies:
        if vacancy.is_proved:
            sentences = [
                f"{_summary([vacancy])} from {instant(vacancy.start)} on; the bound is {vacancy.bound_ms / 1000:g} s.",
                cause_of(vacancy.start, faults) if faults else "",
                describe_replicas(vacancy.region, vacancy.replicas),
                "It then elected one, before the repair." if vacancy.was_filled else "",
            ]
            name = "stalled-region" if vacancy.region else "stalled-timestamps"
            facts = Facts(nodes=tuple(sorted(vacancy.replicas)), regions=(vacancy.region,) if vacancy.region else ())
            found.add_timed(name, " ".join(filter(None, sentences)), vacancy.start, vacancy.end, facts=facts)
    return found


def why_undecided(vacancies: Iterable[Vacancy], *, is_drill: bool) -> str:
    """Return a phrase on the vacancies that neither prove a stall nor ended in time; empty if there is none."""
    undecided = [
        vacancy for vacancy in vacancies if not vacancy.is_proved and (_is_overdue(vacancy) or not vacancy.was_filled)
    ]
    if not undecided:
        return ""
    longest = max(undecided, key=_length_ns)
    if longest.doubt and _is_overdue(longest):
        return f"{_summary(undecided)}, but {printable(longest.doubt, 200)}"
    needed_s = math.ceil(longest.bound_ms / 1000) + _SPARE_S
    return f"{_summary(undecided)}; a fault of {needed_s} s{' (--failure-time)' if is_drill else ''} would decide it"


def with_vacancies(row: Row, vacancies: Sequence[Vacancy], span: tuple[int, int], *, is_drill: bool) -> Row:
    """Apply the vacancies that began in the time of a row. It keeps its figures, even if it becomes unknown."""
    own = [vacancy for vacancy in vacancies if span[0] <= vacancy.start < span[1]]
    if row.state != "measured":
        return row
    if proved := [vacancy for vacancy in own if vacancy.is_proved]:
        return replace(row, remarks=[f"{upper_first(_summary(proved))}: that is a stall.", *row.remarks])
    why = why_undecided(own, is_drill=is_drill)
    return replace(row, state="unknown", why=why) if why else row


def _length_ns(vacancy: Vacancy) -> int:
    return vacancy.end - vacancy.start


def _is_overdue(vacancy: Vacancy) -> bool:
    """Return whether a vacancy was long enough for a proof, which needs a few sweeps after the bound."""
    return _length_ns(vacancy) > vacancy.bound_ms * MILLISECOND + _SPARE_S * SECOND // 2


def _summary(vacancies: Sequence[Vacancy]) -> str:
    regions = sorted({vacancy.region for vacancy in vacancies} - {0})
    names = ["PD"] if any(not vacancy.region for vacancy in vacancies) else []
    names += [count(len(regions), "region")] if regions[1:] else [f"region {region}" for region in regions]
    return f"{listed(names)} had a healthy majority but no leader for {max(map(_length_ns, vacancies)) // SECOND} s"
