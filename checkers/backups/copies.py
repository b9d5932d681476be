"""Compares backups, checksums, restored ranges and ingested keys with the commits."""

from collections import Counter
from collections.abc import Collection, Iterable, Mapping, Sequence
from functools import reduce
from operator import xor

from quorumquake.checkers.backups.log import keys_text
from quorumquake.checkers.backups.versions import Versions
from quorumquake.checkers.commits import Write, shown
from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.mentions import naming
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.text import count, instant, listed, printable
from quorumquake.harness.records.backups import Found, Ingested, Restored, Sum, Summed, View, crc64, crc_and_size
from quorumquake.harness.records.commits import ABSENT


class CopyCheck:
    """Judges one entry at a time.

    Attributes:
        judged: the number of compared entries, by ``Summed.what``, or as ``restore`` or ``ingest``.
        unjudged: the number of entries that differ only in keys whose commits have no known outcome.
    """

    def __init__(self, versions: Versions, found: FoundAnomalies) -> None:
        self._versions = versions
        self._found = found
        self.judged: Counter[str] = Counter()
        self.unjudged = 0

    def _report(self, name: str, text: str, time_ns: int, facts: Facts) -> None:
        self._found.add_timed(name, text, time_ns, time_ns, facts=facts)

    def check_sums(self, summed: Summed) -> None:
        """Compare the checksum, the count and the size of each range of a backup, or of the coprocessor."""
        versions = self._versions
        values = versions.changes(summed.since, summed.ts) if summed.since else versions.state(summed.ts)
        unclear = versions.unclear_keys(summed.ts, summed.since)
        wrong = [(part, due) for part in summed.sums if (due := self._sum_of(values, part)) != _figures(part)]
        certain = [(part, due) for part, due in wrong if not any(part.start <= key < part.end for key in unclear)]
        if wrong and not certain:
            self.unjudged += 1
            return
        self.judged[summed.what] += 1
        for part, (crc, keys, size) in certain[:1]:
            what = f"the {summed.what}" + (f" since {summed.since}" if summed.since else "")
            text = (
                f"{what} at {summed.ts} differs from the commits on {printable(part.store)}. For "
                f"{keys_text(part.start, part.end)} it has {count(part.count, 'key')}, {part.size:,} bytes and the CRC "
                f"{part.crc:016x}; the commits give {keys:,}, {size:,} and {crc:016x}."
            )
            name = "wrong-checksum" if summed.what == "checksum" else "backup-differs"
            self._report(name, text, summed.time_ns, Facts(nodes=(part.store,)) | naming(at=[summed.ts, summed.since]))

    def _sum_of(self, values: Mapping[str, str], within: Sum) -> tuple[int, int, int]:
        """Return the expected CRC, count and size of a range. A delete counts as its key with an empty value."""
        crcs, total = [], 0
        for text, value in values.items():
            if within.start <= text < within.end:
                key = (self._versions.began.prefix + text).encode("latin1")
                crc, size = crc_and_size(value) if value != ABSENT else (crc64(key), 0)
                crcs.append(crc)
                total += len(key) + size
        return reduce(xor, crcs, 0), len(crcs), total

    def check_restore(self, restored: Restored, missing: Iterable[Write]) -> None:
        """Compare each replica with the commits. A key whose newest write is ``missing`` is reported already."""
        state = self._versions.state(restored.ts)
        in_log = (write for write in missing if write.commit_ts > restored.since)
        reported = {write.key for write in in_log if self._versions.is_newest(write, restored.ts)}
        unclear = self._versions.unclear_keys(restored.ts)
        differences = [(view, key) for view in restored.views for key in _differences(view, state, reported)]
        certain = [(view, key) for view, key in differences if key not in unclear]
        if differences and not certain:
            self.unjudged += 1
            return
        self.judged["restore"] += 1
        for view, key in certain[:1]:
            text = (
                f"the restore to {restored.ts} differs from the commits in "
                f"{count(len({key for _, key in certain}), 'key')}. On {_stores(view)}, key {printable(key)} has "
                f"{shown(view.values.get(key, ABSENT))} instead of {shown(state.get(key, ABSENT))}. The backups "
                f"reached to {restored.since}, and the log gave the rest."
            )
            facts = Facts(nodes=tuple(view.stores), stored_keys=(key,)) | naming(at=[restored.ts, restored.since])
            self._report("restore-differs", text, restored.time_ns, facts)

    def check_ingests(self, requests: Sequence[Ingested], found: Found) -> None:
        """Require each request to have taken effect on all replicas or on none, as its outcome says."""
        seen = {key for view in found.views for key in view.values}
        effective = [request for request in requests if request.outcome == "ok" or _took_effect(request, seen)]
        due = {key: value for request in effective for key, value in request.values.items()}
        origins = {key: request for request in requests for key in request.values}
        self.judged["ingest"] += sum(bool(request.values) for request in requests)
        reported: set[int] = set()
        differences = [(view, key) for view in found.views for key in _differences(view, due, ())]
        for view, key in differences:
            request = origins.get(key)
            if (time_ns := request.time_ns if request else found.time_ns) in reported:
                continue
            reported.add(time_ns)
            text = (
                f"the ingested key {printable(key)} has {shown(view.values.get(key, ABSENT))} instead of "
                f"{shown(due.get(key, ABSENT))} on {_stores(view)}. {_origin(request)}."
            )
            self._report("ingest-differs", text, time_ns, Facts(nodes=tuple(view.stores), stored_keys=(key,)))


def _figures(part: Sum) -> tuple[int, int, int]:
    return part.crc, part.count, part.size


def _differences(view: View, due: Mapping[str, str], excused: Collection[str]) -> list[str]:
    owed = {key: value for key, value in due.items() if view.start <= key < view.end}
    return sorted({key for key, _ in owed.items() ^ view.values.items() if key not in excused})


def _stores(view: View) -> str:
    return listed([printable(store) for store in view.stores])


def _took_effect(request: Ingested, seen: Collection[str]) -> bool:
    return request.outcome == "unknown" and any(key in seen for key in request.values)


def _origin(request: Ingested | None) -> str:
    if request is None:
        return "No request had that key"
    outcome = {"ok": "succeeded", "refused": "was refused", "unknown": "got no answer, but took effect"}
    return f"Its request at {instant(request.time_ns)} {outcome[request.outcome]}"
