"""What is judged and measured of a long run as a whole: each epoch leaves a summary, and these add up to an outline.

A summary keeps few operations: in each second the first and the last that begin, end or succeed, all that take more
than a second, and the first ones of each thread after each fault. So the outline has exactly the outages of more than
a second and the recoveries of the whole history, also across borders. Latencies are exact to 1 %.
"""

import functools
import math
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, cast

import msgspec
import numpy as np

from quorumquake.checkers.arrays import Calls, calls_of, grouped
from quorumquake.checkers.run.coverage import Coverage, Shown
from quorumquake.checkers.run.planned_starts import Pace, load_of, spans_of
from quorumquake.checkers.run.reads import ReadStatistics, find_reads
from quorumquake.checkers.run.stats import (
    NOTABLE_NS,
    OUTCOMES,
    QUANTILES,
    availability,
    clients_work,
    count_errors,
    with_info_share,
)
from quorumquake.checkers.run.write_outages import RegionWrites, write_outage_details
from quorumquake.harness.core.arrays import Longs, Mask
from quorumquake.harness.core.figure import percentile
from quorumquake.harness.core.interfaces import RowEncoder
from quorumquake.harness.core.op import AT, PART, READBACK, Op
from quorumquake.harness.history.columns import INFO_CODE, INVOKE_CODE, NEMESIS_CODE, OK_CODE
from quorumquake.harness.history.epoch_folder import EpochFolder, common_history, open_history, sha256_of
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.history.format import JsonLines
from quorumquake.harness.history.history import History
from quorumquake.harness.history.reader import read
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.history.source import Source
from quorumquake.harness.records.results import Results

_STEP: Final = math.log(1.02)  # between two buckets of latencies

Histogram = dict[int, int]


class EpochSummary(msgspec.Struct):
    """An epoch in brief; ``summary.json``.

    Attributes:
        sha256: the digest of the epoch's history.
        shown: what its clients did.
        is_closed: whether all its closing reads succeeded.
        entries: the number of entries of clients.
        last_at: the index of the last of them in the whole run.
        end_ns: the time of that last entry.
        counts: the number of operations by their name and outcome.
        latencies: histograms of the completed operations, by their name and outcome.
        errors: see ``checkers.run.stats``.
        longest_gap: the two successes that are furthest apart while it was the current epoch.
        kept: of some operations the time of the invocation and of the completion (-1: none), the outcome, the process.
        reads: the statistics of each way to read, if the run compares them; None in the files of older versions.
        writes: when each region took writes; None if that could not be measured, or in the files of older versions.
    """

    sha256: str
    shown: Shown
    is_closed: bool
    entries: int
    last_at: int
    end_ns: int
    counts: dict[str, dict[str, int]]
    latencies: dict[str, dict[str, Histogram]]
    errors: dict[str, Any]
    longest_gap: tuple[int, int]
    kept: list[tuple[int, int, int, int]]
    reads: dict[str, ReadStatistics] | None = None
    writes: list[RegionWrites] | None = None


def closing_reads(history: History) -> tuple[dict[int, tuple[Op, Op]], int]:
    """Return the successful reads of the final state of an epoch (a part of a long run), and how many are expected.

    The final state is read in numbered parts. The dict maps a part's number to its read's invocation and completion.

    The expected number is 0 if no such read was invoked.
    """
    calls = calls_of(history)
    found = {}
    parts = 0
    calls = calls.where(clients_work(history)[calls.invoked])
    for invoked, completed, outcome in zip(*(column[::-1] for column in calls), strict=True):
        op = history.op(int(invoked))
        if not op.ext or PART not in op.ext:
            break
        part, parts = op.ext[PART]
        if outcome == OK_CODE:
            found[part] = op, history.op(int(completed))
    return found, parts


def summarise(history: History, shown: Shown, threads: int, zones: str, pace: Pace) -> EpochSummary:
    """Summarise the history of an epoch.

    Args:
        history: the history of the epoch.
        shown: what the checker of coverage has measured in this history.
        threads: the number of concurrent clients.
        zones: the value of ``--zones``. With zones, the summary always compares the ways to read.
        pace: how the run planned its load.
    """
    calls = calls_of(history)
    begun = history.time[calls.invoked]
    ended = np.where(calls.completed < 0, -1, history.time[calls.completed])
    counts: dict[str, dict[str, int]] = {}
    latencies: dict[str, dict[str, Histogram]] = {}
    for code in np.unique(history.f[calls.invoked]).tolist():
        masks = {
            name: (history.f[calls.invoked] == code) & (calls.outcome == outcome) for name, outcome in OUTCOMES.items()
        }
        counts[history.f_names[code]] = {name: int(mask.sum()) for name, mask in masks.items()}
        latencies[history.f_names[code]] = {
            name: _histogram((ended - begun)[mask & (ended >= 0)]) for name, mask in masks.items()
        }
    work = clients_work(history)[calls.invoked]
    calls = calls.where(work)
    begun = begun[work]
    ended = ended[work]
    table = np.column_stack((begun, ended, calls.outcome, history.process[calls.invoked])).astype(np.int64)
    own = np.flatnonzero(history.process >= 0)
    last = history.op(int(own[-1]) if len(own) else history.n - 1)
    closing, parts = closing_reads(history)
    successes = np.sort(ended[(calls.outcome == OK_CODE) & (ended <= _last_start(history, calls))])
    widest = int(np.argmax(np.diff(successes))) if len(successes) > 1 else None
    return EpochSummary(
        history.sha256(),
        shown,
        is_closed=0 < parts == len(closing),
        entries=len(own),
        last_at=(last.ext or {}).get(AT, last.index) if len(own) else -1,
        end_ns=last.time,
        counts=counts,
        latencies=latencies,
        errors=count_errors(history),
        longest_gap=(0, 0) if widest is None else (int(successes[widest]), int(successes[widest + 1])),
        kept=list(map(tuple, table[_needed(history, table, threads)].tolist())),
        reads=find_reads(history, load_of(history, pace), rounded) if zones or shown.modes else {},
    )


def _last_start(history: History, calls: Calls) -> int:
    """Return the time in ns at which the last operation before the final reads began; 0 if there is none."""
    ops = (history.op(at) for at in map(int, calls.invoked[::-1]))
    return next((op.time for op in ops if not op.is_final), 0)


def _histogram(took: Longs) -> Histogram:
    buckets, counts = np.unique(np.rint(np.log(np.maximum(took, 1)) / _STEP).astype(np.int64), return_counts=True)
    return dict(zip(buckets.tolist(), counts.tolist(), strict=True))


def rounded(ns: int) -> int:
    """Round a duration to the nearest histogram bucket, so that any run has only about 1,000 different durations."""
    return round(math.exp(round(math.log(ns) / _STEP) * _STEP)) if ns > 0 else 0


def _latency(histogram: Mapping[int, int], share: float) -> int:
    """Return a percentile of the latencies in these buckets, in ns; 0 if there are none."""
    return round(math.exp(percentile(histogram, share) * _STEP)) if histogram else 0


def _needed(history: History, table: Longs, threads: int) -> Mask:
    """Mark the operations that a summary must keep to compute outages and recovery times.

    ``table`` has one row per operation: start time, end time, outcome and process. ``threads`` counts the clients.
    """
    begun, ended, outcome, process = table.T
    keep = (ended < 0) | (ended - begun > NOTABLE_NS)
    for times, among in ((begun, begun >= 0), (ended, ended >= 0), (ended, outcome == OK_CODE)):
        order = np.flatnonzero(among)
        order = order[np.argsort(times[order], kind="stable")]
        changes = np.flatnonzero(np.diff(times[order] // NOTABLE_NS, prepend=-1, append=-1))
        keep[order[changes[:-1]]] = keep[order[changes[1:] - 1]] = True
    ends = np.array([0, *(fault.end_ns for fault in faults_of(history))], np.int64)
    for own in grouped(np.arange(len(table)), process % threads):
        for among in (own, own[outcome[own] == OK_CODE]):
            places = np.searchsorted(begun[among], ends)
            keep[among[places[places < len(among)]]] = True
    return keep


class EpochRow(NamedTuple):
    """One row in the table of epochs: when the load ran, the counts of outcomes, and the latencies of successes."""

    number: int
    begin_ns: int
    end_ns: int
    ok: int
    fail: int
    info: int
    median_ns: int
    p99_ns: int
    is_closed: bool


class Outline:
    """The sum of the epochs of a run, and of its ``common`` history.

    Attributes:
        shown: what the clients of all epochs did.
        rows: the epochs.
        entries: the number of entries in all histories, without copies.
        last_at: the highest index that an entry has in the whole run.
        common_spans: the clients' operations between the epochs, as ``spans_of`` returns them.
        reads: the statistics of each way to read; None if a summary lacks them, since a part would mislead.
    """

    def __init__(self, common: History | None) -> None:
        self.shown = Shown()
        self.rows: list[EpochRow] = []
        self.entries = common.n if common else 0
        self.last_at = (common.op(common.n - 1).ext or {}).get(AT, 0) if common else -1
        self.common_spans = spans_of(common) if common else np.zeros((0, 3), np.int64)
        self._nemesis = common.nemesis_ops() if common else []
        self._end_ns = int(common.time[-1]) if common else 0
        self._counts: dict[str, Counter[str]] = defaultdict(Counter)
        self._latencies: dict[str, dict[str, Counter[int]]] = defaultdict(lambda: defaultdict(Counter))
        self._errors: dict[str, Any] = {"looked_at": 0, "of": 0, "fail": Counter(), "info": Counter()}
        self._kept = [np.zeros((0, 4), np.int64)]
        self._writes: list[RegionWrites] | None = []
        self.longest_gap = (0, 0)
        self.reads: dict[str, ReadStatistics] | None = {}

    def add(self, number: int, summary: EpochSummary) -> None:
        """Add the counts, latencies and errors of the next epoch (a part of a long run) to the run's totals."""
        self.shown += summary.shown
        self.entries += summary.entries
        self.last_at = max(self.last_at, summary.last_at)
        self._end_ns = max(self._end_ns, summary.end_ns)
        self.longest_gap = max(self.longest_gap, summary.longest_gap, key=lambda gap: gap[1] - gap[0])
        self._kept.append(np.array(summary.kept, np.int64).reshape(-1, 4))
        if self.reads is None or summary.reads is None:
            self.reads = None
        else:
            self.reads |= {way: reads + self.reads.get(way, ReadStatistics()) for way, reads in summary.reads.items()}
        if self._writes is None or summary.writes is None:
            self._writes = None
        else:
            self._writes += summary.writes
        for name, value in summary.errors.items():
            self._errors[name] += Counter(value) if isinstance(value, dict) else value
        for f, counts in summary.counts.items():
            self._counts[f].update(counts)
            for outcome, histogram in summary.latencies[f].items():
                self._latencies[f][outcome].update(histogram)
        counts = _total(summary.counts)
        ok = _total({f: latencies["ok"] for f, latencies in summary.latencies.items()})
        begin, end = summary.shown.span or (summary.end_ns, summary.end_ns)
        outcomes = (counts["ok"], counts["fail"], counts["info"])
        self.rows.append(
            EpochRow(number, begin, end, *outcomes, _latency(ok, 0.5), _latency(ok, 0.99), summary.is_closed)
        )

    def outcomes(self) -> dict[str, Any]:
        """Return the numbers of ok, fail and info operations in all epochs, and the share of info."""
        return with_info_share(_total(self._counts))

    def by_kind(self) -> dict[str, dict[str, Any]]:
        """Return the counts of outcomes and the quantiles of latency in all epochs, by the name of the operation."""

        def quantiles(f: str) -> dict[str, dict[str, int]]:
            found = {outcome: counts for outcome, counts in self._latencies[f].items() if counts}
            return {
                key: {name: _latency(counts, at) for name, at in QUANTILES.items()} for key, counts in found.items()
            }

        return {f: with_info_share(counts) | {"latency_ns": quantiles(f)} for f, counts in self._counts.items()}

    def stats(self, threads: int) -> dict[str, Any]:
        """Return the outcomes, latencies, errors and availability of all epochs, as the checker ``stats`` does.

        ``threads`` is the number of client threads.
        """
        errors = {
            name: dict(tally.most_common()) if isinstance(tally, Counter) else tally
            for name, tally in self._errors.items()
        }
        found = availability(self.skeleton, threads)
        if (longest := found["longest_outage"]) and longest["end_ns"] - longest["begin_ns"] <= NOTABLE_NS:
            found["longest_outage"] = dict(zip(("begin_ns", "end_ns"), self.longest_gap, strict=True))
        found |= write_outage_details(self._writes)
        return {"operations": self.outcomes(), "by_f": self.by_kind(), "errors": errors} | found

    @functools.cached_property
    def skeleton(self) -> History:
        """A reduced history with the nemesis and few client operations, only to find faults, outages and recoveries."""
        return cast("History", _Skeleton(np.concatenate(self._kept), self._nemesis, self._end_ns))


def _total(by_f: Mapping[str, Mapping[Any, int]]) -> Counter[Any]:
    total: Counter[Any] = Counter()
    for f, counts in by_f.items():
        if f != READBACK:
            total.update(counts)
    return total


class _Skeleton:
    def __init__(self, kept: Longs, nemesis: list[Op], end_ns: int) -> None:
        begun, ended, outcome, process = kept.T
        done = np.flatnonzero(ended >= 0)
        time = np.concatenate((begun, ended[done], [end_ns]))
        order = np.argsort(time, kind="stable")
        place = np.argsort(order)
        self.n = len(time)
        self.time = time[order]
        self.process = np.concatenate((process, process[done], [NEMESIS_CODE]))[order]
        self.type = np.concatenate((np.full(len(kept), INVOKE_CODE), outcome[done], [INFO_CODE]))[order].astype(np.int8)
        self.f = np.zeros(self.n, np.int32)
        self.f_names = [""]
        self.fields: dict[str, Longs] = {}
        self.pair = np.full(self.n, -1, np.int64)
        self.pair[place[done]] = place[len(kept) : -1]
        self.pair[place[len(kept) : -1]] = place[done]
        self._nemesis = nemesis

    def nemesis_ops(self) -> list[Op]:
        return self._nemesis


class LongHistory(History):
    """The history of a run with epochs. It may not fit in memory, so the harness uses only ``outline`` and ``sha256``.

    A user's program may still use it as any ``History``. ``History.__init__`` runs at the first use of an attribute.
    It cannot run earlier: ``run`` and ``judge_run`` must return a ``History`` even if the epochs do not fit in memory.

    Args:
        folder: the folder of the run.
        make_encoder: returns the encoder for the columns of the workload.
        make_outline: adds up the summaries of the epochs.
    """

    def __init__(
        self, folder: RunFolder, make_encoder: Callable[[], RowEncoder], make_outline: Callable[[], Outline]
    ) -> None:
        self._folder = folder
        self._make_encoder = make_encoder
        self._make_outline = make_outline

    def __getattr__(self, name: str) -> Any:
        if name not in vars(History)["__static_attributes__"]:  # the names that ``History.__init__`` assigns
            raise AttributeError(name)
        self.read_epochs()
        return vars(self)[name]

    @functools.cached_property
    def outline(self) -> Outline:
        """The sum of the summaries of all epochs."""
        return self._make_outline()

    def sha256(self) -> str:
        """Return the digest of the histories of all epochs."""
        return sha256_of(self._folder)

    def part(self, epoch: int | None) -> History:
        """Load the history of one epoch, or the one that all epochs share. Raises UsageError if it is damaged."""
        if epoch is None:
            return History.load(Source.open(common_history(self._folder)))
        return History.load(EpochFolder(self._folder, epoch).open(), self._make_encoder())

    def read_epochs(self) -> None:
        """Read all epochs into memory as one history. Raises UsageError if one is damaged."""
        source = open_history(self._folder.path)
        form = JsonLines()
        encoder = self._make_encoder()
        unread = dict(vars(self))
        try:
            super().__init__(source, form, read(source, form, encoder), encoder)
        except BaseException:
            self.__dict__ = unread  # half of the columns must not pass for a history
            raise


def compared_reads(
    history: History, zones: object, results: Results, pace: Pace | None = None
) -> dict[str, ReadStatistics] | None:
    """Return the read statistics by read mode; None if the run neither has ``zones`` nor counted its modes.

    Their ``planned`` latencies need the ``pace`` of the run.
    """
    if not zones and not results.details_of(Coverage.name).get("modes"):
        return None
    if isinstance(history, LongHistory):
        return history.outline.reads
    return find_reads(history, pace and load_of(history, pace))
