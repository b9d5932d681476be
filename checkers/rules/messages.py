"""Sorts the messages into groups, and checks the rules of Raft that two messages can break.

The order of the record proves only one thing: what a store does *in reply* to a message happens after all that the
relay saw before that message. Even two messages of one peer can overtake each other, because TiKV has several threads.
"""

from collections.abc import Callable

from quorumquake.checkers.rules.borders import Carried
from quorumquake.checkers.rules.evidence import Cases
from quorumquake.checkers.rules.group import Group, Logged, MergeStart, ReadIndex, Term
from quorumquake.checkers.rules.wording import entry_line
from quorumquake.harness.history.store_message import LOST, RELEASED, Batch, Entry, Message


class MessageReader:
    """Reads consecutive batches of a record.

    Attributes:
        groups: those with messages in this part of the record, by the id of the region.
        count: how many messages this part has.
        span: the times of the first and the last one.
    """

    def __init__(self, cases: Cases, carried: Carried) -> None:
        self.groups: dict[int, Group] = {}
        self.count = 0
        self.span = (0, 0)
        self._cases = cases
        self._held = cases.held
        self._carried = carried
        self._forgotten = carried.forgotten
        self._is_whole = True  # only then does it prove anything that a message is absent
        self._safe_point = 0

    def begin_part(self) -> None:
        """Discard the messages so far, except for what the rules need of them later."""
        self._carried.keep(self.groups)
        self.groups, self.count, self.span = {}, 0, (0, 0)

    def read(self, batch: Batch) -> None:
        """Add the next batch."""
        self._is_whole &= not batch.follows_gap
        self._safe_point = max(self._safe_point, batch.safe_point)
        if not batch.messages:
            return
        self.span = (self.span[0] if self.count else batch.messages[0].time, batch.messages[-1].time)
        self.count += len(batch.messages)
        handlers: dict[str, Callable[[Group, Message], object]] = {
            "append": self._append,
            "append-response": self._append_response,
            "heartbeat": self._lead,
            "heartbeat-response": self._follow,
            "snapshot": self._snapshot,
            "pre-vote": self._pre_vote,
            "vote": self._campaign,
            "transfer-vote": self._campaign,
            "vote-response": self._vote_response,
            "read-index": self._read_index,
            "read-index-response": self._read_index_response,
            "check-leader": self._check_leader,
        }
        groups = self.groups
        for message in batch.messages:
            if message.fate != RELEASED and (handle := handlers.get(message.type)):
                if (group := groups.get(message.region)) is None:
                    group = groups[message.region] = self._carried.take(message.region)
                handle(group, message)

    def _knows_all(self, group: Group, region: int, name: int | bytes) -> bool:
        """Return whether the check has every earlier message of a term, or of a read with this id."""
        return self._is_whole and group.is_whole and not self._forgotten.has(region, name)

    def _lead(self, group: Group, message: Message) -> Term | None:
        """Note a message that only a leader sends. Return its term, or None if that has another leader."""
        term = group.terms[message.term]
        if term.leader is None:
            term.leader, term.is_whole = message, self._knows_all(group, message.region, message.term)
            term.electors = frozenset(term.grants.get(message.sender, ())) | {message.sender}
        elif term.leader.sender != message.sender:
            text = f"Peers {term.leader.sender} and {message.sender} both led {_term_of(message)}."
            self._cases.breach("one-leader", message.region, text, [term.leader, message])
            return None
        self._held["one-leader"] += 1
        if term.commit is None or message.commit > term.commit.commit:
            term.commit = message
            if group.commit is None or message.commit > group.commit.commit:
                group.commit = message
        return term

    def _snapshot(self, group: Group, message: Message) -> None:
        if term := self._lead(group, message):
            term.log[message.index] = message.log_term
            group.snapshots.append(message)

    def _append(self, group: Group, message: Message) -> None:
        term = self._lead(group, message)
        if term is None:
            return
        is_whole = self._is_whole and term.is_whole
        if is_whole and message.index > term.appended.get(message.receiver, -1):
            term.acks_before.setdefault((message.receiver, message.index), term.acks.get(message.receiver))
        if previous := message.log_term:
            term.log[message.index] = previous
        for entry in message.entries:
            term.log[entry.index] = entry.term
            if known := group.entries.get((entry.index, entry.term)):
                self._compare(known, message, entry, previous)
            else:
                logged = Logged(entry, message, previous, self._safe_point, is_whole and entry.index > term.proposed)
                group.entries[entry.index, entry.term] = logged
                if entry.command.kind == "prepare-merge" and entry.term == message.term:
                    commits = {
                        peer: commit for (leader, peer), commit in group.commits.items() if leader == message.sender
                    }
                    group.merges.append(MergeStart(logged, dict(term.acks), commits))
            previous = entry.term

    def _compare(self, known: Logged, message: Message, entry: Entry, previous: int) -> None:
        if known.entry.hash != entry.hash:
            difference = "contents"
        elif previous and known.previous_term not in (0, previous):
            difference = f"predecessors, of terms {known.previous_term} and {previous}"
        else:
            self._held["logs-match"] += 1
            return
        text = f"Entry {entry.index} of term {entry.term} in region {message.region} has two {difference}."
        self._cases.breach("logs-match", message.region, text, [known.line(), entry_line(message, entry)])

    def _follow(self, group: Group, message: Message) -> None:
        known = group.commits.get((message.receiver, message.sender))
        if message.fate != LOST and (known is None or message.commit > known.commit):
            group.commits[message.receiver, message.sender] = message

    def _append_response(self, group: Group, message: Message) -> None:
        self._follow(group, message)
        term = group.terms[message.term]
        ack = term.acks.get(message.sender)
        if not message.reject:
            if ack is None or message.index > ack.index:
                term.acks[message.sender] = message
            return
        group.log_ends.append(message)
        if ack is None:
            return
        earlier = term.acks_before.get((message.sender, message.index))
        if message.hint >= ack.index:
            self._held["ack-survives"] += 1
        elif earlier and message.hint < earlier.index and message.version:
            report_lost_ack(self._cases, earlier.index, earlier, message)
        else:  # the rejection may be older than the acknowledgement
            self._cases.undecided["ack-survives"] += 1

    def _pre_vote(self, group: Group, message: Message) -> None:
        group.log_ends.append(message)

    def _campaign(self, group: Group, message: Message) -> None:
        group.log_ends.append(message)
        group.terms[message.term].campaigns.setdefault(message.sender, message)
        self._vote(group, message)

    def _vote_response(self, group: Group, message: Message) -> None:
        if message.reject:
            return
        if message.fate != LOST:
            group.terms[message.term].grants.setdefault(message.receiver, set()).add(message.sender)
        self._vote(group, message)

    def _vote(self, group: Group, message: Message) -> None:
        if not message.version:  # TiKV does not store the vote of a peer that has no data yet
            self._cases.undecided["one-vote"] += 1
            return
        first = group.terms[message.term].votes.setdefault(message.sender, message)
        one, other = (vote.receiver if vote.type == "vote-response" else vote.sender for vote in (first, message))
        if one == other:
            self._held["one-vote"] += 1
        else:
            text = f"Peer {message.sender} voted for peers {one} and {other} to lead {_term_of(message)}."
            self._cases.breach("one-vote", message.region, text, [first, message])

    def _read_index(self, group: Group, message: Message) -> None:
        if message.read_id and message.read_id not in group.asked:  # a response may belong to any repeated request
            is_first = self._knows_all(group, message.region, message.read_id)
            group.asked[message.read_id] = ReadIndex(message, group.commit, is_first)

    def _read_index_response(self, group: Group, message: Message) -> None:
        if asked := group.asked.get(message.read_id):
            group.reads.append((asked, message))
        else:
            self._cases.undecided["read-index"] += 1

    def _check_leader(self, group: Group, message: Message) -> None:
        if message.safe_ts:
            group.claims.setdefault((message.version, message.index, message.safe_ts), message)


def report_lost_ack(cases: Cases, index: int, ack: Message, *later: Message) -> None:
    """Report that a peer lacks an entry that it has acknowledged."""
    text = f"Peer {ack.sender} acknowledged entry {index} of {_term_of(ack)}, and later lacked it."
    cases.breach("ack-survives", ack.region, text, [ack, *later])


def _term_of(message: Message) -> str:
    return f"region {message.region} in term {message.term}"
