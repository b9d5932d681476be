"""Finds the incidents of a history that the checkers have judged, from nothing but the history and the verdicts."""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final

import numpy as np
from msgspec import UNSET
from msgspec.structs import replace

from quorumquake.checkers.incidents import symptoms
from quorumquake.checkers.incidents.bank import is_bank, read_bank
from quorumquake.checkers.incidents.coincidences import coincidences, disasters_behind
from quorumquake.checkers.incidents.general import as_sentence, general_sentences, is_about_money, kind_of
from quorumquake.checkers.incidents.losses import counted_loss, deciding_losses, traced_loss
from quorumquake.checkers.incidents.node_names import node_names
from quorumquake.checkers.incidents.scans import scan_incidents
from quorumquake.checkers.incidents.sentences import IncidentNarrator, has_times, keys_of, stores_of
from quorumquake.checkers.incidents.sources import calls_at, read_versions
from quorumquake.checkers.incidents.symptoms import NEAR_NS, SymptomGroup, find_groups, lost_writes
from quorumquake.checkers.incidents.versions import TracedVersions
from quorumquake.harness.core.arrays import Longs
from quorumquake.harness.core.verdict import Anomaly, Incident, Loss
from quorumquake.harness.history.columns import INVOKE_CODE
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results

MOST_WEIGHT: Final = 120_000  # of the operations that are read: each weighs 4, and 1 more for each of its rows
MOST_WEIGHT_OF_WRITES: Final = 400_000  # likewise, to count the losses of a history that weighs more
MOST_INCIDENTS: Final = 20
_LISTED: Final = 1_000  # operations and keys of an incident
_WINDOWS: Final = 4  # around anomalies, if the history is too long to read it all
# Causes come before what they can lead to. Kinds of one rank are ordered by their number of cases.
_RANKS: Final = frozendict({symptoms.TIMESTAMPS: 0, symptoms.FAILED_WRITE: 1, symptoms.STALE_READS: 3})
_RANK_OF_LOSSES: Final = 2
_CAUSES: Final = (symptoms.TIMESTAMPS, symptoms.FAILED_WRITE, symptoms.LOST_UPDATE)


def with_incidents(results: Results, history: History, kind: str, cluster: Any = None) -> Results:
    """Return the results with their incidents and their whole loss. If the diagnosis fails, a warning says so.

    Args:
        results: the final results, without the anomalies that are accepted.
        history: loaded with the encoder of its workload or kind.
        kind: the name of the kind of the history; empty if it is of none.
        cluster: the description of the cluster of a run, which names its nodes.
    """
    if results.valid is not False:
        return results
    try:
        incidents, traced = _Diagnosis(results, history, kind).incidents(node_names(cluster, history))
        lost = max(filter(None, (traced, counted_loss(results))), key=lambda it: (it.count, it.is_exact), default=UNSET)
        return replace(results, incidents=incidents, lost=lost)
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

    def incidents(self, names: Mapping[str, str]) -> tuple[list[Incident], Loss | None]:
        """Return the incidents, and the writes that all of them have lost."""
        versions, whole = self._read()
        if names:
            for txn in versions.txns:
                txn.stores = tuple(dict.fromkeys(names.get(store, store) for store in txn.stores))
                txn.store_of = {key: names.get(store, store) for key, store in txn.store_of.items()}
        groups = self._proved(find_groups(versions, self._history.time))
        scans = list(scan_incidents(self._history, {at: self._anomalies[at] for at in self._places}, self._faults))
        if scans:  # these say more exactly what the reads got wrong
            groups = [group for group in groups if group.kind in _CAUSES]
        loss = self._loss(groups, versions, whole=whole, only_these=bool(scans or self._excused()))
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
        return [*found, *self._general({name for incident in found for name in incident.anomalies})], loss

    def _loss(self, groups: list[SymptomGroup], read: TracedVersions, *, whole: bool, only_these: bool) -> Loss | None:
        """Count the lost writes. With ``only_these``, those outside the groups may be no failure, and do not count."""
        cases = [case for group in groups for case in (*group.cases, *group.led_to) if case.lost]
        if any(self._places.values()) and not only_these:  # an anomaly names operations, unlike a crash
            begins = None if whole else deciding_losses(self._history, self._begins())
            if begins is not None and self._weights(begins).sum() <= MOST_WEIGHT_OF_WRITES:
                again = self._versions(begins, whole=True)
                read, whole = (again, True) if len(again.lost) >= len(read.lost) else (read, False)
            cases = list(lost_writes(read))
        time = self._history.time
        return traced_loss(cases, read, time if has_times(time) else None, whole=whole) if cases else None

    def _invocations(self, anomaly: Anomaly) -> set[int]:
        history = self._history
        places = [place for number in anomaly.ops if (place := history.position(number)) is not None]
        return {at if history.type[at] == INVOKE_CODE else int(history.pair[at]) for at in places}

    def _read(self) -> tuple[TracedVersions, bool]:
        """Return the history's transactions, and a flag that is False if it is so large that only parts were read."""
        history = self._history
        if history.implied.any() or history.times is not None:  # the order of the entries may not be that of time
            return TracedVersions([], {}), True
        begins = self._begins()
        weights = np.cumsum(self._weights(begins))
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
        return self._versions(begins, whole=whole), whole

    def _begins(self) -> Longs:
        return np.flatnonzero((self._history.type == INVOKE_CODE) & (self._history.process >= 0))

    def _weights(self, begins: Longs) -> Longs:
        return 4 + np.diff(self._history.row_start)[np.maximum(self._history.pair[begins], begins)]

    def _versions(self, begins: Longs, *, whole: bool) -> TracedVersions:
        history, calls = self._history, calls_at(self._history, begins.tolist())
        if is_bank(history):
            return read_bank(history, calls)
        return read_versions(history, calls, self._kind, is_run=bool(self._results.workload), whole=whole)

    def _excused(self) -> list[Anomaly]:
        others = [verdict for verdict in self._results.verdicts if verdict.valid is not False]
        return [*self._results.accepted(), *(anomaly for verdict in others for anomaly in verdict.anomalies)]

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
        if excused := self._excused():
            accepted = {place for anomaly in excused for place in self._invocations(anomaly)}
            return [group for group in groups if self._proof(group) and accepted.isdisjoint(_ops(group))]
        kinds = {group.kind for group in groups if self._proof(group)}
        return [group for group in groups if group.kind in kinds]

    def _incident(self, group: SymptomGroup, proof: list[int], narrator: IncidentNarrator) -> Incident:
        history = self._history
        cases = [*group.cases, *group.led_to]
        sentence, *details = narrator.sentences(group)
        if not (is_bank(history) and any(case.lost for case in cases)):  # there the sentences have the amounts
            of_money = [self._anomalies[at] for at in proof if is_about_money(self._anomalies[at].name)]
            details += map(as_sentence, of_money[:1])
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
            lost=sum(case.lost for case in cases),
            named=narrator.named_stores(group) or UNSET,
        )

    def _general(self, explained: set[str]) -> Iterator[Incident]:
        """Yield one general incident for each anomaly name that is not in ``explained``."""
        for name in dict.fromkeys(self._anomalies[at].name for at in self._places):
            if name in explained:
                continue
            proof = [at for at in self._places if self._anomalies[at].name == name]
            own = [self._anomalies[at] for at in proof]
            sentence, *details = general_sentences(own, self._results)
            begin, end = (own[0].start_ns, own[0].end_ns) if has_times(self._history.time) else (None, None)
            until = max([end or 0, *(disaster.start_ns for disaster in disasters_behind(own[0], self._faults))])
            yield Incident(
                kind_of(name, self._kind),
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
