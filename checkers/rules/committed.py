"""Derives the committed log of a region, and checks that later terms keep it."""

from quorumquake.checkers.rules.evidence import Cases
from quorumquake.checkers.rules.group import Group, Logged, Term
from quorumquake.checkers.rules.messages import report_lost_ack
from quorumquake.harness.core.grouping import group_by
from quorumquake.harness.history.store_message import Message


def committed_log(group: Group, cases: Cases) -> list[Logged]:
    """Return the entries that the record proves committed, by their index. There may be holes between them.

    If two leaders have committed different entries, the log ends before these: the replicas differ from there on.
    """
    committed: dict[int, int] = {}  # the term of each index
    forks: list[int] = []
    highest: Message | None = None  # the highest commit index of the earlier terms
    for _, term in sorted(group.terms.items()):
        if term.commit is None:
            continue
        log = _leaders_log(group, term, committed)
        replaced = [index for index, entry_term in log.items() if committed.get(index, entry_term) != entry_term]
        if highest:
            forks += _check_complete(term, highest, replaced, cases)
        committed |= {index: entry_term for index, entry_term in log.items() if index <= term.commit.commit}
        if highest is None or term.commit.commit > highest.commit:
            highest = term.commit
    end = min(forks, default=float("inf"))
    return [
        group.entries[position]
        for position in sorted(committed.items())
        if position in group.entries and position[0] < end
    ]


def _leaders_log(group: Group, term: Term, committed: dict[int, int]) -> dict[int, int]:
    """Return the terms of a leader's entries. It commits older ones unsent, so follow their predecessors."""
    log = dict(term.log)
    for index, entry_term in term.log.items():
        logged = None if index - 1 in log else group.entries.get((index, entry_term))
        while logged and logged.previous_term:
            before = logged.entry.index - 1
            if before in log or committed.get(before) == logged.previous_term:
                break
            log[before] = logged.previous_term
            logged = group.entries.get((before, logged.previous_term))
    return log


def _check_complete(term: Term, commit: Message, replaced: list[int], cases: Cases) -> list[int]:
    """Check a leader against the highest commit of earlier terms; return committed indices that it lacked."""
    leader = term.leader
    assert leader is not None
    lacking = replaced + [
        index for index, entry_term in term.log.items() if entry_term == leader.term and index <= commit.commit
    ]
    evidence = [commit, leader]
    if campaign := term.campaigns.get(leader.sender):
        evidence.append(campaign)
        if campaign.index < commit.commit:
            lacking.append(campaign.index + 1)
    if lacking:
        text = (
            f"Peer {leader.sender} led region {leader.region} in term {leader.term} without entry {min(lacking)}, "
            f"which was committed by term {commit.term}."
        )
        cases.breach("leader-complete", leader.region, text, evidence)
    elif not term.is_judged:
        (cases.held if campaign or term.log else cases.undecided)["leader-complete"] += 1
    return lacking


def check_read_terms(group: Group, cases: Cases) -> None:
    """Check that no leader gives a read index before it has committed an entry of its own term."""
    for asked, response in group.reads:
        log = group.terms[response.term].log
        if log.get(response.index) == response.term:
            cases.held["read-index-term"] += 1
        elif not any(index >= response.index and term < response.term for index, term in log.items()):
            cases.undecided["read-index-term"] += 1
        else:
            text = (
                f"The leader of region {response.region} in term {response.term} gave the read index "
                f"{response.index}, which is an entry of an earlier term."
            )
            cases.breach("read-index-term", response.region, text, [asked.request, response])


def check_acks_of_earlier_terms(group: Group, cases: Cases) -> None:
    """Check that a peer still has what it acknowledged in an earlier term, unless a new leader could remove that."""
    # By the term that the sender was in.
    log_ends = group_by(group.log_ends, lambda message: message.term - (message.type == "pre-vote"))
    kept: dict[int, tuple[int, Message, Message]] = {}  # by peer: an index, its acknowledgement, and its commit
    for number in sorted(log_ends.keys() | group.terms.keys()):
        for message in log_ends.get(number, ()):
            if message.sender not in kept or not message.version:
                continue
            index, ack, commit = kept[message.sender]
            if _log_end(message) >= index:
                cases.held["ack-survives"] += 1
            else:
                report_lost_ack(cases, index, ack, commit, message)
        if (term := group.terms.get(number)) and term.commit:
            for peer, ack in term.acks.items():
                index = min(ack.index, term.commit.commit)
                if peer not in kept or index > kept[peer][0]:
                    kept[peer] = index, ack, term.commit


def _log_end(message: Message) -> int:
    return message.hint if message.type == "append-response" else message.index
