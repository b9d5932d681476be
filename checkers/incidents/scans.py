"""The incidents of the workload ``scans``: deleted keys that return, and keys that scans skip."""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from quorumquake.checkers.incidents import symptoms
from quorumquake.checkers.incidents.coincidences import coincidences, seconds
from quorumquake.checkers.store.scans import RETURNED_KEY, SKIPPED_KEY, WrongKey, find_cases
from quorumquake.harness.core.text import abridged, count, duration, listed
from quorumquake.harness.core.verdict import Anomaly, Incident
from quorumquake.harness.history.faults import InjectedFault
from quorumquake.harness.history.history import History

_KINDS: Final = frozendict({RETURNED_KEY: symptoms.DELETED_KEYS, SKIPPED_KEY: symptoms.SKIPPED_KEYS})  # by anomaly

_NAMED: Final = 6  # keys
_LISTED: Final = 1_000  # operations and keys of an incident

WrongReads = list[list[WrongKey]]  # the cases of each read


def scan_incidents(
    history: History, anomalies: Mapping[int, Anomaly], faults: Sequence[InjectedFault]
) -> Iterator[Incident]:
    """Yield an incident for each group of reads that returned deleted keys or skipped keys, the largest first.

    ``anomalies`` has the anomalies that make the verdict invalid, by their positions in the results.
    """
    names = _KINDS.keys() & {anomaly.name for anomaly in anomalies.values()}
    if not names:
        return
    for reads in sorted(_groups(history, names), key=len, reverse=True):
        name = reads[0][0].anomaly
        ops = [history.number(cases[0].read.begin) for cases in reads]
        begin = int(history.time[min(cases[0].read.begin for cases in reads)])
        end = reads[-1][0].read.op.time
        keys = sorted({case.key for cases in reads for case in cases})
        shown = set(ops)
        proof = [at for at, anomaly in anomalies.items() if not shown.isdisjoint(anomaly.ops)]
        proof.sort(key=lambda at: anomalies[at].name != name)
        sentence, detail = (_returned if name == RETURNED_KEY else _skipped)(history, reads, len(keys))
        yield Incident(
            _KINDS[name],
            sentence,
            [sentence for sentence in (f"This concerns {_name_keys(keys)}.", detail) if sentence],
            coincidences(faults, begin, end),
            begin,
            end,
            keys=keys[:_LISTED],
            ops=list(dict.fromkeys(ops))[:_LISTED],
            anomalies=list(dict.fromkeys([name, *(anomalies[at].name for at in proof)])),
            proof=proof,
            count=len(shown),
        )


def _groups(history: History, names: set[str]) -> list[WrongReads]:
    """Return the wrong reads whose anomaly is in ``names``, grouped by anomaly and by closeness in time.

    Reads with a common key may lie further apart.
    """
    groups: list[WrongReads] = []
    last: dict[str, tuple[WrongReads, set[int]]] = {}
    for cases in find_cases(history):
        name = cases[0].anomaly
        own = {case.key for case in cases}
        if name not in names:
            continue
        reads, keys = last.get(name, ([], set()))
        near = symptoms.NEAR_NS if keys.isdisjoint(own) else symptoms.NEAR_ON_KEY_NS
        if not reads or cases[0].read.op.time - reads[-1][0].read.op.time > near:
            reads, keys = last[name] = [], set()
            groups.append(reads)
        reads.append(cases)
        keys |= own
    return groups


def _returned(history: History, reads: WrongReads, keys: int) -> tuple[str, str]:
    many = count(len({cases[0].read.begin for cases in reads}), "read")
    sentence = f"{many} {_when(reads)} returned {count(keys, 'key')} that had been deleted."
    deletions = [(case.read, case.write) for cases in reads for case in cases if case.write]
    age = int(max(history.time[read.begin] - history.time[write.end] for read, write in deletions))
    if age <= 0:
        return sentence, "Each deletion had committed before the timestamp of the read."
    if len(deletions) == 1:
        return sentence, f"The deletion was acknowledged {duration(age)} before the read began."
    return sentence, f"The reads began up to {duration(age)} after the deletion was acknowledged."


def _skipped(_: History, reads: WrongReads, keys: int) -> tuple[str, str]:
    ways = {cases[0].read.op.value["reverse"] for cases in reads}
    noun = "scan" if len(ways) > 1 else "reverse scan" if True in ways else "forward scan"
    sentence = f"{count(len(reads), noun)} {_when(reads)} skipped {count(keys, 'key')} that existed."
    if not all(case.found_again for cases in reads for case in cases):
        return sentence, ""
    return sentence, f"Other reads still found {'it' if keys == 1 else 'them'}, so the data was not gone."


def _when(reads: WrongReads) -> str:
    first, last = seconds(reads[0][0].read.op.time), seconds(reads[-1][0].read.op.time)
    return f"at {first}" if first == last else f"between {first} and {last}"


def _name_keys(keys: Sequence[int]) -> str:
    names = abridged([str(key) for key in keys], _NAMED)
    noun = "keys" if len(keys) > 1 else "key"
    return f"{noun} {listed(names)}"
