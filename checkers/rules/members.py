"""Derives the members that a region could have had, and checks elections and merges against them."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from quorumquake.checkers.rules.applied import RAISE_VERSION
from quorumquake.checkers.rules.evidence import Cases
from quorumquake.checkers.rules.group import Group, Logged, MergeStart
from quorumquake.harness.core.broken_rule import Sighting
from quorumquake.harness.history.store_message import (
    ADD_VOTER,
    DEMOTING,
    INCOMING,
    LEARNER,
    REMOVE,
    VOTER,
    Command,
    Members,
    Message,
)

Configurations = Mapping[tuple[int, int], set[Members]]  # the possible members, by region and conf_ver

KEPT_CONF_VERS: Final = 16  # below the highest of a region, from one part of a long record to the next

_CHANGES: Final = ("change-members", *RAISE_VERSION)
_RAISE_CONF_VER: Final = ("change-members", "prepare-merge")
_AFTER_JOINT: Final = frozendict({INCOMING: VOTER, DEMOTING: LEARNER})


class Membership:
    """The members that regions could have had, over all parts of a record."""

    def __init__(self) -> None:
        self._stated: dict[tuple[int, int], set[Members]] = {}
        self._derived: dict[tuple[int, int], set[Members]] = defaultdict(set)
        self._changes: dict[tuple[object, ...], tuple[int, Command]] = {}  # a later snapshot may state what they change
        self._lowest: dict[int, int] = {}  # by region, the conf_ver below which ``trim`` has discarded all

    def add(self, groups: Mapping[int, Group]) -> Configurations:
        """Return the configurations that snapshots and merges state, and those that proposed changes would give."""
        changes = [
            (region, logged.entry.command)
            for region, group in groups.items()
            for logged in group.entries.values()
            if logged.entry.command.kind in _CHANGES
        ]
        regions = [snapshot.state for group in groups.values() for snapshot in group.snapshots]
        for state in (*regions, *(command.other for _, command in changes)):
            if state and state.members and state.conf_ver >= self._lowest.get(state.id, 0):
                self._stated[state.id, state.conf_ver] = {state.members}
        changes += self._changes.values()
        # A split gives its conf_ver to new regions, so it precedes their changes.
        changes.sort(key=lambda change: (change[1].conf_ver, change[1].kind != "split", change[1].version))
        for region, command in changes:
            if command.kind in _RAISE_CONF_VER:
                self._changes[region, command.conf_ver, command.kind, command.changes] = region, command
            before = (region, command.conf_ver)
            for members in list(self._stated.get(before) or self._derived.get(before, ())):
                for changed, steps, after in _outcomes(region, command, members):
                    if command.conf_ver + steps >= self._lowest.get(changed, 0):
                        self._derived[changed, command.conf_ver + steps].add(after)
        return {**self._derived, **self._stated}

    def regions(self) -> set[int]:
        """Return the regions of which some members are known."""
        return {region for region, _ in (*self._stated, *self._derived)}

    def trim(self, regions: Iterable[int]) -> None:
        """Keep only the latest configurations and changes of these regions."""
        lowest = self._lowest = {region: self._lowest.get(region, 0) for region in regions}
        changed = ((region, command.conf_ver) for region, command in self._changes.values())
        for region, conf_ver in (*self._stated, *changed):  # a region may never reach a derived one
            if region in lowest:
                lowest[region] = max(lowest[region], conf_ver - KEPT_CONF_VERS)

        def is_kept(region: int, conf_ver: int) -> bool:
            return region in lowest and conf_ver >= lowest[region]

        self._stated = {key: members for key, members in self._stated.items() if is_kept(*key)}
        self._derived = defaultdict(set, {key: members for key, members in self._derived.items() if is_kept(*key)})
        self._changes = {key: change for key, change in self._changes.items() if is_kept(change[0], change[1].conf_ver)}


def _outcomes(region: int, command: Command, members: Members) -> Iterator[tuple[int, int, Members]]:
    """Yield each region whose members a command sets, by how much conf_ver grows, and the new members."""
    if command.kind == "split":
        for new in command.new_regions:
            if len(new.peers) == len(members):
                yield new.id, 0, tuple(zip(new.peers, (role for _, role in members), strict=True))
    elif command.kind == "prepare-merge":
        yield region, 1, members
    elif command.changes:
        is_joint = len(command.changes) > 1
        roles = dict(members)
        for change, peer in command.changes:
            if change == REMOVE:
                roles.pop(peer, None)
            elif change == ADD_VOTER:
                roles[peer] = INCOMING if is_joint else VOTER
            else:
                roles[peer] = DEMOTING if is_joint and peer in roles else LEARNER
        yield region, len(command.changes), tuple(roles.items())
    elif command.kind == "change-members":
        steps = sum(role in _AFTER_JOINT for _, role in members)
        yield region, steps, tuple((peer, _AFTER_JOINT.get(role, role)) for peer, role in members)


def check_elections(group: Group, configurations: Configurations, cases: Cases) -> None:
    """Check that each leader had enough votes, in a configuration between its campaign and its first message."""
    for term in group.terms.values():
        leader = term.leader
        if leader is None or term.is_judged:
            continue
        campaign = term.campaigns.get(leader.sender)
        conf_vers = {leader.conf_ver, (campaign or leader).conf_ver}
        possible = [configurations.get((leader.region, conf_ver), set()) for conf_ver in conf_vers]
        if any(_is_quorum(term.electors, members) for candidates in possible for members in candidates):
            cases.held["leader-elected"] += 1
        elif campaign and term.is_whole and all(possible) and max(conf_vers) - min(conf_vers) <= 1:
            voters = sorted({peer for candidates in possible for peer, role in min(candidates) if role != LEARNER})
            text = (
                f"Peer {leader.sender} led region {leader.region} in term {leader.term} with the votes of "
                f"{sorted(term.electors)}, which are no quorum of {voters}."
            )
            cases.breach("leader-elected", leader.region, text, [campaign, *term.votes.values(), leader])
        else:  # for example, a sole voter elects itself without a message, and adds members afterwards
            cases.undecided["leader-elected"] += 1


def _is_quorum(electors: frozenset[int], members: Members) -> bool:
    halves = ({peer for peer, role in members if role in (VOTER, joint)} for joint in (INCOMING, DEMOTING))
    return all(2 * len(voters & electors) > len(voters) for voters in halves)


def check_merges(group: Group, configurations: Configurations, cases: Cases) -> None:
    """Check the conditions under which a leader may propose ``prepare-merge``.

    A replica that lags gets the entries from ``min_index`` on with the merge itself. It must have all earlier ones, and
    it must be able to apply the rest without a change of its epoch or of the start of its log.
    """
    for merge in group.merges:
        message, entry = merge.logged.message, merge.logged.entry
        possible = configurations.get((message.region, entry.command.conf_ver))
        if not possible or not merge.logged.is_whole:
            cases.undecided["merge-catches-up"] += 1
            continue
        followers = set.intersection(*({peer for peer, _ in members} for members in possible)) - {message.sender}
        if obstacle := next(_obstacles(group, merge, sorted(followers)), None):
            reason, evidence = obstacle
            text = (
                f"Region {message.region} began a merge at entry {entry.index} with min_index {entry.command.index}, "
                f"although {reason}."
            )
            cases.breach("merge-catches-up", message.region, text, [*filter(None, evidence), merge.logged.line()])
        else:
            cases.held["merge-catches-up"] += 1


def _obstacles(
    group: Group, merge: MergeStart, followers: list[int]
) -> Iterator[tuple[str, list[Message | Sighting | None]]]:
    """Yield each reason against a merge, with its evidence."""
    message, entry = merge.logged.message, merge.logged.entry
    min_index = entry.command.index
    for snapshot in filter(None, (group.terms[entry.term].snapshot, *group.snapshots)):
        if snapshot.term == entry.term and snapshot.time < message.time and min_index <= snapshot.index < entry.index:
            yield f"a snapshot was to replace the log of peer {snapshot.receiver} up to {snapshot.index}", [snapshot]
    if group.terms[entry.term].log.get(min_index - 1, entry.term) < entry.term:
        yield "a snapshot of an earlier leader may replace the entries from there on", [group.terms[entry.term].leader]
    change = last_change_up_to(group, entry.index - 1, merge.logged.previous_term)
    for peer in followers:
        ack, report = merge.acks.get(peer), merge.commits.get(peer)
        commit = max(report.commit if report else 0, group.other_commits)
        if max(ack.index if ack else 0, commit) < min_index - 1:
            yield f"peer {peer} had not acknowledged entry {min_index - 1}", [ack]
        if change and commit < change.entry.index:
            what = f"the {change.entry.command.kind} at entry {change.entry.index}"
            yield f"peer {peer} had not reported {what} as committed", [change.line(), report]


def last_change_up_to(group: Group, index: int, term: int) -> Logged | None:
    """Return the last recorded entry up to ``index`` that changes the epoch or shortens the log, or None."""
    while logged := group.entries.get((index, term)):
        if logged.entry.command.kind in (*_CHANGES, "compact-log"):
            return logged
        index, term = index - 1, logged.previous_term
    # Every log with this entry agrees up to it with the log of its term's leader.
    change = group.terms[term].change if term in group.terms else None
    return change if change and change.entry.index <= index else None
