"""Carries what the rules need from one part of a long record to the next, in bounded memory.

Some rules argue that a message was never sent. So all that is discarded here leaves a mark that stops this argument.
"""

import dataclasses
from collections.abc import Mapping
from typing import Final

from quorumquake.checkers.rules.forgotten import Forgotten
from quorumquake.checkers.rules.group import Group, Term
from quorumquake.checkers.rules.members import Membership, last_change_up_to

MOST_REGIONS: Final = 4096  # those with the latest messages
MOST_TERMS: Final = 8  # the highest of a region
MOST_READS: Final = 64  # the latest requests for a read index in a region
MOST_INDICES: Final = 64  # the highest of a leader's own entries, and as many of older ones
MOST_PENDING: Final = 256  # entries of a region that are not known as committed yet
MOST_PEERS: Final = 256  # of a term; and as many of their reports to the leaders of a region


class Carried:
    """What earlier parts of the record have shown."""

    def __init__(self) -> None:
        self.forgotten = Forgotten()
        self.membership = Membership()
        self._groups: dict[int, Group] = {}  # the least recently active first

    def take(self, region: int) -> Group:
        """Remove and return what earlier parts have shown of a region's Raft group; a new group if nothing is kept."""
        return self._groups.pop(region, None) or Group(is_whole=not self.forgotten.has(region))

    def keep(self, groups: Mapping[int, Group]) -> None:
        """Store the essentials of each Raft group after a part is checked, for at most ``MOST_REGIONS``."""
        for region in sorted(self.membership.regions() - groups.keys() - self._groups.keys()):
            self._groups[region] = self.take(region)  # so that it can grow old, even if it never sends a message
        for region, group in groups.items():
            self._groups[region] = self._essentials(region, group)
        for region in list(self._groups)[:-MOST_REGIONS]:
            del self._groups[region]
            self.forgotten.add(region)
        self.membership.trim(self._groups)

    def _essentials(self, region: int, group: Group) -> Group:
        kept = Group(commit=group.commit, is_whole=group.is_whole, resume=group.resume)
        pending = sorted(place for place in group.entries if place[0] >= group.resume.next_index)
        kept.entries = {place: group.entries[place] for place in pending[-MOST_PENDING:]}
        for age, number in enumerate(sorted(group.terms, reverse=True)):
            if age < MOST_TERMS and len(group.terms[number].acks) <= MOST_PEERS:
                kept.terms[number] = _essentials_of_term(group, number)
            else:
                self.forgotten.add(region, number)
        reads = list(group.asked.items())
        kept.asked = dict(reads[-MOST_READS:])
        for read_id, _ in reads[:-MOST_READS]:
            self.forgotten.add(region, read_id)
        reports = sorted(group.commits.items(), key=lambda pair: pair[1].time)
        kept.commits = dict(reports[-MOST_PEERS:])
        kept.other_commits = max([group.other_commits, *(report.commit for _, report in reports[:-MOST_PEERS])])
        return kept


def _essentials_of_term(group: Group, number: int) -> Term:
    term = group.terms[number]
    own = sorted(index for index, entry_term in term.log.items() if entry_term == number)
    older = sorted(index for index, entry_term in term.log.items() if entry_term != number)
    appended = dict(term.appended)
    for peer, index in term.acks_before:
        appended[peer] = max(index, appended.get(peer, -1))
    snapshots = [snapshot for snapshot in (term.snapshot, *group.snapshots) if snapshot and snapshot.term == number]
    return dataclasses.replace(
        term,
        log={index: term.log[index] for index in (*older[-MOST_INDICES:], *own[-MOST_INDICES:])},
        acks_before={(peer, index): ack for (peer, index), ack in term.acks_before.items() if index == appended[peer]},
        is_judged=term.leader is not None,
        appended=appended,
        proposed=own[-1] if own else 0,
        change=last_change_up_to(group, own[-1], number) if own else None,
        snapshot=max(snapshots, key=lambda snapshot: snapshot.index, default=None),
    )
