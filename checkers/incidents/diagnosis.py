"""Finds the incidents of a history that the checkers have judged, from nothing but the history and the verdicts."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import numpy as np
from msgspec.structs import replace

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.checkers.incidents import symptoms
from quorumquake.checkers.incidents.bank import is_bank, read_bank
from quorumquake.checkers.incidents.coincidences import coincidences, disasters_behind
from quorumquake.checkers.incidents.gist import gist_sentence
from quorumquake.checkers.incidents.node_names import node_names
from quorumquake.checkers.incidents.scans import scan_incidents
from quorumquake.checkers.incidents.sentences import IncidentNarrator, has_times, keys_of, stores_of
from quorumquake.checkers.incidents.sources import calls_at, read_versions
from quorumquake.checkers.incidents.symptoms import NEAR_NS, SymptomGroup, find_groups
from quorumquake.checkers.incidents.versions import TracedVersions
from quorumquake.harness.core.text import count, printable, upper_first
from quorumquake.harness.core.verdict import Anomaly, Incident
from quorumquake.harness.history.columns import INVOKE_CODE
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results

MOST_WEIGHT: Final = 120_000  # of the operations that are read: each weighs 4, and 1 more for each of its rows
MOST_INCIDENTS: Final = 20
_LISTED: Final = 1_000  # operations and keys of an incident
_WINDOWS: Final = 4  # around anomalies, if the history is too long to read it all
# Causes come before what they can lead to. Kinds of one rank are ordered by their number of cases.
_RANKS: Final = {symptoms.TIMESTAMPS: 0, symptoms.FAILED_WRITE: 1, symptoms.STALE_READS: 3}
_RANK_OF_LOSSES: Final = 2
_CAUSES: Final = (symptoms.TIMESTAMPS, symptoms.FAILED_WRITE, symptoms.LOST_UPDATE)
# Incidents for anomalies that the transactions do not explain say what the checkers found, and no more.
_KINDS: Final = {
    symptoms.LOST_WRITES: ("lost", "lost-key", "lost-row", "lost-payment", "lost-transfer"),
    symptoms.PARTIAL_COMMIT: ("half-commit", "single-entry"),
    symptoms.LOST_UPDATE: ("lost-update", "double-cas"),
    symptoms.STALE_READS: ("stale-read", "stale-final-read", "G-single-realtime", "fractured-read-realtime"),
    symptoms.FAILED_WRITE: ("G1a", "dirty-update", "refused-but-executed", "log-of-failed-order"),
    symptoms.TIMESTAMPS: ("commit-before-start", "duplicate-commit-ts"),
    symptoms.NO_RECOVERY: ("slow-recovery",),
    symptoms.STALL: tuple(name for name in ANOMALIES if name.startswith("stalled-")),
}
_KIND_OF: Final = {name: kind for kind, names in _KINDS.items() for name in names}
_OF_MONEY: Final = frozenset(("money", "totals", "balances", "escrow"))  # checkers
_EXPLANATION: Final = 400  # characters


def with_incidents(results: Results, history: History, kind: str, cluster: Any = None) -> Results:
    """Return the results with their incidents. Nothing else changes; if the diagnosis fails, a warning says so.

    Args:
        results: the final results, without the anomalies that are accepted.
        history: loaded with the encoder of its workload or kind.
        kind: the name of the kind of the history; empty if it is of none.
        cluster: the description of the cluster of a run, which names its nodes.
    """
    if results.valid is not False:
        return results
    try:
        return replace(results, incidents=_Diagnosis(results, history, kind).incidents(node_names(cluster, history)))
    except Exception as error:  # noqa: BLE001 (the verdict stands without it)
        warning = f"the anomalies were not grouped into incidents: {type(error).__name__}: {error}"
        return replace(results, incidents=[], warnings=[*results.warnings, warning])


class _Diagnosis:
    def __init__(self, results: Results, history: History, kind: str) -> None:
        self._results = results
        self._history = history
        self._kind = kind
        self._anomalies = results.anomalies()
        self._faults = faults_of(history) if has_times(history.time) else []
        self._places = {at: self._invocations(self._anomalies[at]) for at in _counting(results)}

    def incidents(self, names: Mapping[str, str]) -> list[Incident]:
        versions, whole = self._read()
        if names:
            for txn in versions.txns:
                txn.stores = tuple(dict.fromkeys(names.get(store, store) for store in txn.stores))
                txn.store_of = {key: names.get(store, store) for key, store in txn.store_of.items()}
        groups = self._proved(find_groups(versions, self._history.time))
        scans = list(scan_incidents(self._history, {at: self._anomalies[at] for at in self._places}, self._faults))
        if scans:  # these say more exactly what the reads got wrong
            groups = [group for group in groups if group.kind in _CAUSES]
        sizes: Counter[str] = Counter()
        for group in groups:
            sizes[group.kind] += len(group.cases)

        def order(group: SymptomGroup) -> tuple[int, int, int]:
            rank = _RANKS.get(group.kind, _RANK_OF_LOSSES)
            return min(rank, _RANK_OF_LOSSES) if group.led_to else rank, -sizes[group.kind], -len(group.cases)

        narrator = IncidentNarrator(versions, self._history.time, self._faults, whole=whole)
        groups = sorted(groups, key=order)[:MOST_INCIDENTS]
        proofs = [self._proof(group) for group in groups]
        for at in sorted(self._places.keys() - {at for proof in proofs for at in proof}):
            near = [proof for group, proof in zip(groups, proofs, strict=True) if self._is_near(at, group)]
            if near:
                near[0].append(at)
        found = [self._incident(group, proof, narrator) for group, proof in zip(groups, proofs, strict=True)]
        found += scans[: MOST_INCIDENTS - len(found)]
        return [*found, *self._general({name for incident in found for name in incident.anomalies})]

    def _invocations(self, anomaly: Anomaly) -> set[int]:
        history = self._history
        places = [place for number in anomaly.ops if (place := history.position(number)) is not None]
        return {at if history.type[at] == INVOKE_CODE else int(history.pair[at]) for at in places}

    def _read(self) -> tuple[TracedVersions, bool]:
        """Return the history's transactions, and a flag that is False if it is so large that only parts were read."""
        history = self._history
        is_run = bool(self._results.workload)
        if history.implied.any() or history.times is not None:  # the order of the entries may not be that of time
            return TracedVersions([], {}), True
        begins = np.flatnonzero((history.type == INVOKE_CODE) & (history.process >= 0))
        weights = np.cumsum(4 + np.diff(history.row_start)[np.maximum(history.pair[begins], begins)])
        whole = not len(begins) or bool(weights[-1] <= MOST_WEIGHT)
        if not whole:  # the end with the final reads, and the times around the first anomalies
            firsts = np.searchsorted(begins, [min(places) for places in self._places.values() if places])
            centres = list(dict.fromkeys(weights[np.minimum(firsts, len(begins) - 1)].tolist()))
            reach = MOST_WEIGHT // (2 * _WINDOWS + 1) // 2
            near = []
            for centre in centres:
                if len(near) < _WINDOWS and all(abs(centre - other) > reach for other in near):
                    near.append(centre)
            begins = begins[np.any([abs(weights - centre) <= reach for centre in (*near, weights[-1])], axis=0)]
        calls = calls_at(history, begins.tolist())
        if is_bank(history):
            return read_bank(history, calls), whole
        return read_versions(history, calls, self._kind, is_run=is_run, whole=whole), whole

    def _proof(self, group: SymptomGroup) -> list[int]:
        """Return the indices of the reported anomalies that involve an operation of ``group``, except write skew."""
        ops = _ops(group)
        shown = ops | {other.begin for case in group.cases for other in case.others}
        found = [at for at, places in self._places.items() if not shown.isdisjoint(places)]
        found = [at for at in found if self._anomalies[at].name != "G2-item"]  # write skew needs no wrong read
        return sorted(found, key=lambda at: ops.isdisjoint(self._places[at]))

    def _is_near(self, at: int, group: SymptomGroup) -> bool:
        """Whether anomaly number ``at`` rules out a model and overlaps the group in time.

        A wrong total also counts at any time after a loss.
        """
        anomaly = self._anomalies[at]
        time = self._history.time
        if not anomaly.rules_out or anomaly.name == "G2-item" or anomaly.start_ns is None or anomaly.end_ns is None:
            return False
        lasts = anomaly.name == "wrong-total" and bool(group.led_to or group.cases[0].lost)
        is_over = anomaly.start_ns > time[group.cases[-1].txn.end] + NEAR_NS and not lasts
        return has_times(time) and anomaly.end_ns >= time[group.cases[0].txn.begin] and not is_over

    def _proved(self, groups: list[SymptomGroup]) -> list[SymptomGroup]:
        """Return the groups of suspicious operations that share an operation with an anomaly that fails the check.

        Some models allow stale reads, and users accept known anomalies. Checkers explain only their first anomalies, so
        if none is excused, a group also counts if another of its kind does.
        """
        others = [verdict for verdict in self._results.verdicts if verdict.valid is not False]
        if excused := [*self._results.accepted(), *(each for verdict in others for each in verdict.anomalies)]:
            accepted = {place for anomaly in excused for place in self._invocations(anomaly)}
            return [group for group in groups if self._proof(group) and accepted.isdisjoint(_ops(group))]
        kinds = {group.kind for group in groups if self._proof(group)}
        return [group for group in groups if group.kind in kinds]

    def _incident(self, group: SymptomGroup, proof: list[int], narrator: IncidentNarrator) -> Incident:
        history = self._history
        cases = [*group.cases, *group.led_to]
        sentence, *details = narrator.sentences(group)
        if not (is_bank(history) and any(case.lost for case in cases)):  # there the sentences have the amounts
            of_money = [self._anomalies[at] for at in proof if _is_about_money(self._anomalies[at].name)]
            details += map(_as_sentence, of_money[:1])
        begin = int(history.time[min(case.txn.begin for case in cases)])
        end = int(history.time[max(case.txn.end for case in cases)])
        # A loss happened between the write and the first operation that did without it.
        noticed = [min(other.end for other in case.others) for case in cases if case.lost and case.others]
        until = max(end, int(history.time[min(noticed, default=0)]))
        if not noticed and any(case.lost for case in cases):
            until = int(history.time[-1])
        return Incident(
            group.kind,
            sentence,
            details,
            coincidences(self._faults, begin, until, list(stores_of(cases)) if not cases[0].lost else ()),
            *((begin, end) if has_times(history.time) else (None, None)),
            keys=keys_of(cases)[:_LISTED],
            ops=list(dict.fromkeys(history.number(case.txn.begin) for case in cases[:_LISTED])),
            anomalies=list(dict.fromkeys(self._anomalies[at].name for at in proof)),
            proof=proof,
            count=len(group.cases),
        )

    def _general(self, explained: set[str]) -> Iterator[Incident]:
        """Yield one general incident for each anomaly name that is not in ``explained``."""
        for name in dict.fromkeys(self._anomalies[at].name for at in self._places):
            if name in explained:
                continue
            proof = [at for at in self._places if self._anomalies[at].name == name]
            own = [self._anomalies[at] for at in proof]
            sentence, *details = _general_sentences(own, self._results)
            begin, end = (own[0].start_ns, own[0].end_ns) if has_times(self._history.time) else (None, None)
            until = max([end or 0, *(each.start_ns for each in disasters_behind(own[0], self._faults))])
            yield Incident(
                _kind_of(name, self._kind),
                sentence,
                details,
                [] if begin is None or end is None else coincidences(self._faults, begin, until),
                begin,
                end,
                ops=own[0].ops[:_LISTED],
                anomalies=[name],
                proof=proof,
            )


def _ops(group: SymptomGroup) -> set[int]:
    return {case.txn.begin for case in (*group.cases, *group.led_to)}


def _counting(results: Results) -> Sequence[int]:
    """Return the positions of the anomalies that make the verdict invalid. The requested models allow the others."""
    failed = [verdict for verdict in results.verdicts if verdict.valid is False]
    found = [(verdict, anomaly) for verdict in failed for anomaly in verdict.anomalies]
    allowed = {
        at
        for at, (verdict, anomaly) in enumerate(found)
        if verdict.models and anomaly.rules_out and set(results.asked).isdisjoint(anomaly.rules_out)
    }
    seen = [at for at, (_, anomaly) in enumerate(found) if not anomaly.rule]  # no client sees a broken rule
    return [at for at in seen if at not in allowed] or seen


def _kind_of(name: str, history_kind: str) -> str:
    """Return the kind of incident that an anomaly shows by itself."""
    return symptoms.TIMESTAMPS if history_kind == "timestamps" else _KIND_OF.get(name, symptoms.OTHER)


def _general_sentences(anomalies: Sequence[Anomaly], results: Results) -> list[str]:
    """Describe anomalies of one name: return the main sentence, followed by sentences with details."""
    name = anomalies[0].name
    own = _as_sentence(anomalies[0])
    entry = ANOMALIES.get(name)
    number = results.counts().get(name, 0)
    found = [f"The checkers found {count(number, 'such anomaly', 'such anomalies')} in all."] if number > 1 else []
    if entry is None or name == "slow-recovery":
        return [own, *found]
    return [gist_sentence(anomalies[0]), entry.sentence, *found]


def _is_about_money(name: str) -> bool:
    """Whether the explanation of the anomaly with this name contains amounts of money."""
    return name in ANOMALIES and not _OF_MONEY.isdisjoint(ANOMALIES[name].checkers.split(", "))


def _as_sentence(anomaly: Anomaly) -> str:
    """Return the explanation without the name of the anomaly."""
    return upper_first(printable(anomaly.explanation.removeprefix(f"{anomaly.name}: ").rstrip("."), _EXPLANATION)) + "."
