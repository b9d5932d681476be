"""Checks TiKV's own rules on a record of the messages between its stores. docs/checks.md lists them.

A rule is broken only if no unseen event could explain the record. Every other doubtful case counts as undecided.
"""

from collections.abc import Iterable
from typing import Final

from quorumquake.checkers.rules.applied import check_epochs, steps_of
from quorumquake.checkers.rules.borders import Carried
from quorumquake.checkers.rules.catalogue import OF_REGIONS, OF_TRANSACTIONS
from quorumquake.checkers.rules.clients import ClientKnowledge
from quorumquake.checkers.rules.committed import check_acks_of_earlier_terms, check_read_terms, committed_log
from quorumquake.checkers.rules.evidence import Cases
from quorumquake.checkers.rules.members import Membership, check_elections, check_merges
from quorumquake.checkers.rules.messages import MessageReader
from quorumquake.checkers.rules.replay import replay
from quorumquake.checkers.rules.transactions import Transactions
from quorumquake.harness.history.request_trace import RequestTrace
from quorumquake.harness.history.store_message import Batch
from quorumquake.harness.records.rules import RuleResults
from quorumquake.harness.system.tuning import no_garbage_collection

PART_MESSAGES: Final = 1_200_000  # a longer record is checked in parts, which limits the memory
_UNREADABLE: Final = frozendict({  # by the kind of a command, the rules that would have to understand it
    "unknown-record": (OF_TRANSACTIONS, "the log has a lock or a write record in an unknown format"),
    "unknown": (OF_REGIONS | OF_TRANSACTIONS, "the log has an unknown command"),
})


@no_garbage_collection()
def check_rules(batches: Iterable[Batch], trace: RequestTrace | None) -> RuleResults:
    """Check all rules on a record. Without a trace, the cases that need it are undecided."""
    cases = Cases()
    carried = Carried()
    reader = MessageReader(cases, carried)
    earlier: list[int] = []  # the sizes of the checked parts
    for batch in batches:
        if reader.count >= PART_MESSAGES:
            _check_part(reader, carried.membership, trace, cases)
            earlier.append(reader.count)
            reader.begin_part()
        reader.read(batch)
    _check_part(reader, carried.membership, trace, cases)
    results = cases.results(sum(earlier) + reader.count)
    if earlier:
        results.gaps.append(
            f"The record was checked in {len(earlier) + 1} parts, so a breach that spans two may be missed."
        )
    if not trace:
        results.gaps.append("Without a trace of requests, read-index and commit-above-reads leave cases undecided.")
    return results


def _check_part(reader: MessageReader, membership: Membership, trace: RequestTrace | None, cases: Cases) -> None:
    groups = reader.groups
    kinds = {logged.entry.command.kind for group in groups.values() for logged in group.entries.values()}
    for kind, (rules, reason) in _UNREADABLE.items():
        if kind in kinds:
            cases.left_out |= dict.fromkeys(rules, reason)

    configurations = membership.add(groups)
    logs = []
    for group in groups.values():
        log = committed_log(group, cases)
        check_acks_of_earlier_terms(group, cases)
        check_read_terms(group, cases)
        check_epochs(group, log, cases)
        check_elections(group, configurations, cases)
        check_merges(group, configurations, cases)
        logs.append(steps_of(group, log))

    transactions = Transactions(cases)
    if not cases.left_out:
        transactions.check(replay(groups, logs))
    clients = ClientKnowledge(transactions, trace, reader.span)
    clients.check_read_indices(groups, cases)
    clients.check_commits(cases)
    clients.check_new_leaders(groups, cases)
