"""Checks the rules that also need what clients knew, which is in the trace of requests."""

import bisect
import functools
import itertools
from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from quorumquake.checkers.rules.evidence import Cases
from quorumquake.checkers.rules.group import Group, Logged
from quorumquake.checkers.rules.transactions import Transactions
from quorumquake.checkers.rules.wording import answer_line, client_key, key_name, request_line
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.store_message import Lock, Message, Write
from quorumquake.harness.history.traced_request import TracedRequest

_HIGHEST_TS: Final = 2**64 - 1
_BIND_NO_COMMIT: Final = frozenset(("stale-read", "read-committed"))


class _Answer(NamedTuple):
    """A successful request, the time of its answer, and the index or timestamp that it proves."""

    time: int
    value: int
    request: TracedRequest
    logged: Logged | None = None


class _Answers:
    """Finds the highest value that was answered before some time. Add all answers first."""

    def __init__(self) -> None:
        self.each: list[_Answer] = []

    @functools.cached_property
    def _highest(self) -> list[_Answer]:
        self.each.sort(key=lambda answer: answer.time)
        return list(itertools.accumulate(self.each, lambda best, answer: answer if answer.value > best.value else best))

    def highest_before(self, time: int) -> _Answer | None:
        count = bisect.bisect_left(self._highest, time, key=lambda answer: answer.time)
        return self._highest[count - 1] if count else None


class ClientKnowledge:
    """What the answers to clients prove about the logs and about reads."""

    def __init__(self, transactions: Transactions, trace: RequestTrace | None, span: tuple[int, int]) -> None:
        self._transactions = transactions
        self._trace = trace
        self._committed: dict[int, _Answers] = defaultdict(_Answers)  # indices, by region
        self._reads: dict[bytes, _Answers] = defaultdict(_Answers)  # timestamps, by stored key
        self._scans: dict[tuple[int, int], _Answers] = defaultdict(_Answers)  # timestamps, by region and version
        self._all_reads = _Answers()  # timestamps
        self._timed: list[tuple[Lock | Write, Logged]] = []  # each got its timestamp from the leader of its entry
        self._prewritten_at: dict[tuple[bytes, int], int] = {}  # by stored key and start_ts
        if trace:
            self._read(trace.each_between(*span))

    def _read(self, requests: Iterable[TracedRequest]) -> None:
        written = {key for key, _ in itertools.chain(self._transactions.prewrites, self._transactions.commits)}
        stored = {client_key(key): key for key in written}
        for request in requests:
            keys = [stored[key] for key in request.keys if key in stored]
            for key in keys if request.type == "Prewrite" else ():
                place = (key, request.start_ts)
                self._prewritten_at[place] = min(request.sent, self._prewritten_at.get(place, request.sent))
            answer = request.answer
            if answer is None or answer.error or answer.locks:
                continue
            if request.type in ("Prewrite", "Commit"):
                self._note_write(request, answer.time, keys, commits=request.type == "Commit" or answer.commit_ts > 0)
            elif _BIND_NO_COMMIT.isdisjoint(request.modes) and request.start_ts != _HIGHEST_TS:
                read = _Answer(answer.time, request.start_ts, request)
                if request.type == "Scan":
                    self._scans[request.region, request.version].each.append(read)
                if request.type in ("Get", "BatchGet", "Scan"):
                    self._all_reads.each.append(read)
                for key in keys if request.type in ("Get", "BatchGet") else ():
                    self._reads[key].each.append(read)

    def _note_write(self, request: TracedRequest, answered: int, keys: list[bytes], *, commits: bool) -> None:
        for key in keys[:1]:  # one entry has all keys of a request
            place = (key, request.start_ts)
            if commits:
                _, logged = self._transactions.commits.get(place, (None, None))
            else:
                logged = self._transactions.prewrites.get(place)
            if logged and request.sent < logged.message.time < answered:
                answer = _Answer(answered, logged.entry.index, request, logged)
                self._committed[logged.message.region].each.append(answer)
                self._note_timestamp(place, logged)

    def _note_timestamp(self, place: tuple[bytes, int], logged: Logged) -> None:
        command = logged.entry.command
        if command.is_one_phase:
            self._timed.append(self._transactions.commits[place])
        elif place not in self._transactions.doubtful_prewrites:
            self._timed += [(lock, logged) for lock in command.locks if lock.key == place[0] and lock.is_async]

    def check_read_indices(self, groups: Mapping[int, Group], cases: Cases) -> None:
        """Check each read index against the commits that a store or a client knew before the request."""
        for region, group in groups.items():
            for (request, commit, is_whole), response in group.reads:
                known = self._committed[region].highest_before(request.time)
                if commit and commit.commit > response.index:
                    index, witness, evidence = commit.commit, "a leader", [commit]
                elif known and known.logged and known.value > response.index:
                    index, witness = known.value, "a client"
                    evidence = [known.logged.line(), answer_line(known.request)]
                else:
                    (cases.held if self._trace else cases.undecided)["read-index"] += 1
                    continue
                if not is_whole:  # the follower may have asked earlier
                    cases.undecided["read-index"] += 1
                    continue
                text = (
                    f"Peer {response.receiver} of region {region} got the read index {response.index}, although "
                    f"{witness} knew before the peer asked that entry {index} was committed."
                )
                cases.breach("read-index", region, text, [*evidence, request, response])

    def check_commits(self, cases: Cases) -> None:
        """Check that each async or one-phase commit lies above the earlier reads of its key."""
        for place, (write, logged) in self._transactions.commits.items():
            if write.start_ts not in self._transactions.timed_by_stores:
                continue
            sent = self._prewritten_at.get(place)
            if sent is not None and not self._read_above(write, logged, sent):
                cases.held["commit-above-reads"] += 1
                continue
            prewrite = None if sent is None else self._first_prewrite(write)
            read = prewrite and self._read_above(write, logged, prewrite.sent)
            if not prewrite or not read:
                cases.undecided["commit-above-reads"] += 1
                continue
            text = (
                f"On {key_name(write.key)}, transaction {write.start_ts} committed at {write.ts}, although a read at "
                f"{read.start_ts} had succeeded before its prewrite was sent."
            )
            evidence = [answer_line(read), request_line(prewrite), logged.line(write.key)]
            region = logged.message.region
            cases.breach("commit-above-reads", region, text, evidence, key=write.key, start_ts=write.start_ts)

    def check_new_leaders(self, groups: Mapping[int, Group], cases: Cases) -> None:
        """Check that a leader has raised its max_ts from PD before it gives a transaction a timestamp.

        Reads of any key count, because PD had issued their timestamps before that one.
        """
        for change, logged in self._timed:
            region = logged.message.region
            campaign = _takeover(groups[region], logged.entry.term)
            if campaign is None:
                cases.undecided["commit-above-election"] += 1
                continue
            read = self._all_reads.highest_before(campaign.time)
            ts = change.ts if isinstance(change, Write) else change.min_commit_ts
            if read is None or read.value < ts:
                cases.held["commit-above-election"] += 1
                continue
            text = (
                f"On {key_name(change.key)}, a new leader let transaction {change.start_ts} commit from {ts} on, "
                f"although a read at {read.value} had succeeded before its election."
            )
            evidence = [answer_line(read.request), campaign, logged.line(change.key)]
            cases.breach("commit-above-election", region, text, evidence, key=change.key, start_ts=change.start_ts)

    def _read_above(self, write: Write, logged: Logged, before: int) -> TracedRequest | None:
        """Return a read of the key that would have seen the commit, and that was answered before this time."""
        read = self._reads[write.key].highest_before(before) if write.key in self._reads else None
        if read and read.value >= write.ts:
            return read.request
        scans = self._scans[logged.message.region, logged.entry.command.version]  # only these certainly had the key
        if (read := scans.highest_before(before)) and read.value >= write.ts:
            above = (scan.request for scan in scans.each if scan.time < before and scan.value >= write.ts)
            return next((scan for scan in above if scan.touches(client_key(write.key))), None)
        return None

    def _first_prewrite(self, write: Write) -> TracedRequest | None:
        """Return the first request that can have prewritten the key; None if the trace may lack it."""
        assert self._trace is not None
        key = client_key(write.key)
        for request in self._trace.of_transactions([write.start_ts]):
            if request.start_ts == write.start_ts and request.dropped_before:
                return None
            if request.type == "Prewrite" and (request.more_keys or key in request.keys):
                return None if self._trace.has_unmarked_gaps else request
        return None


def _takeover(group: Group, number: int) -> Message | None:
    """Return the request for votes with which the leader of a term replaced another one; None if that is not certain.

    A store still proposes what it has prepared in the term before, so a leader that succeeds itself proves nothing.
    """
    term, before = group.terms.get(number), group.terms.get(number - 1)
    if not (term and term.leader and term.is_whole and before and before.leader):
        return None
    campaign = term.campaigns.get(term.leader.sender)
    is_first = campaign is not None and campaign.time < term.leader.time
    return campaign if is_first and before.leader.sender != term.leader.sender else None
