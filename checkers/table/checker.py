"""Checks that each answer of the coprocessor equals what the transfers imply at its timestamp.

The index and the table are both compared with the transfers, so they must agree with each other too.
"""

import itertools
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

import msgspec

from quorumquake.checkers.evidence import FoundAnomalies
from quorumquake.checkers.table.answers import Difference, compare
from quorumquake.checkers.table.ledger import Accounts, Ledger, Transfer
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.op import FAIL, OK, Op
from quorumquake.harness.core.text import count, listed
from quorumquake.harness.core.verdict import Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.records.table.selects import (
    KIND_WORDS,
    PARTS,
    SELECT,
    TABLE,
    Part,
    Query,
    is_select,
    kind_words,
)

WRONG_ANSWERS: Final = ("wrong-rows", "wrong-index", "wrong-sum", "stale-cache", "damaged-answer")
MOST_IN_DOUBT: Final = 8  # transfers; the checker tries each combination of their outcomes

_WIDTHS: Final = frozendict({"rows": 3, "lookup": 3, "accounts": 1})  # the rows of all other queries have two numbers
_REFUSED: Final = "the store refused the query: "


class Tally(msgspec.Struct, omit_defaults=True):
    """What the checker has judged. It is in the verdict's ``details``.

    Attributes:
        selects: the judged selects, by their kind.
        answers: the answers that they consist of.
        pages, batched, cached, chunks: how many answers were a page, batched, a hit of the cache, or in chunks.
        looked_up: the rows that stores have fetched for index lookups.
        in_doubt: the number of selects that were not judged, because too many transfers had an unknown outcome.
        refusals: how often a store has refused a query with each message.
    """

    selects: dict[str, int] = {}
    answers: int = 0
    pages: int = 0
    batched: int = 0
    cached: int = 0
    chunks: int = 0
    looked_up: int = 0
    in_doubt: int = 0
    refusals: dict[str, int] = {}

    def add(self, query: Query, parts: Sequence[Part]) -> None:
        """Count a judged select."""
        self.selects[query.kind] = self.selects.get(query.kind, 0) + 1
        self.answers += len(parts)
        self.pages += sum(part.is_page for part in parts)
        self.batched += sum(part.batched for part in parts)
        self.cached += sum(part.cached_at > 0 for part in parts)
        if query.chunks:
            self.chunks += len(parts)
        if query.kind == "lookup":
            self.looked_up += sum(len(part.rows) for part in parts)


class _Select(NamedTuple):
    ts: int
    op: Op
    query: Query
    parts: list[Part]


class _Wrong(NamedTuple):
    part: Part
    difference: Difference
    writer: int = -1  # the position of the last transfer of the difference's account
    is_certain: bool = True  # else another answer of its select may be the wrong one


class TableChecker:
    """Judges the selects of a history.

    Args:
        balances: the initial balance of each account.
        names: the name of the store at each address.
    """

    name = TABLE

    def __init__(self, balances: Sequence[int], names: Mapping[str, str]) -> None:
        self._balances = balances
        self._names = names

    def check(self, history: Any, context: CheckContext) -> Verdict:
        """Return the verdict. It is unknown unless each kind of select was answered, and each answer was judged."""
        del context
        ops = [op for op in history.ops() if is_select(op)]
        selects = sorted((_parse(history, op) for op in ops if op.type == OK), key=lambda select: select.ts)
        evidence, ledger = FoundAnomalies(), Ledger(history, self._balances)
        tally = Tally(refusals=dict(Counter(filter(None, map(_refusal, ops))).most_common(5)))
        has_final = False
        for select in selects:
            wrong = _judge(select, ledger)
            if wrong is None:
                tally.in_doubt += 1
                continue
            tally.add(select.query, select.parts)
            has_final |= bool(select.op.value.get("final"))
            if wrong:
                self._report(evidence, int(history.pair[select.op.index]), select, wrong[0])
        refused = _always_refused(ops, selects)
        doubts = [f"the stores answered no {kind_words(kind)}, and refused some" for kind in refused]
        if tally.in_doubt:
            doubts.append(f"{count(tally.in_doubt, 'select')} may be wrong: too many transfers had an unknown outcome")
        if not has_final:
            doubts.append("no select after the faults was judged")
        shortfall = bool(doubts) and not refused
        return evidence.verdict(self.name, "; ".join(doubts), details=msgspec.to_builtins(tally), shortfall=shortfall)

    def _report(self, evidence: FoundAnomalies, invocation: int, select: _Select, wrong: _Wrong) -> None:
        query, (part, difference, writer, is_certain) = select.query, wrong
        store = self._names.get(part.store, part.store)
        source = f"the answer that the client had cached at {part.cached_at}" if part.cached_at else "a new answer"
        text = (
            f"{describe_query(query)} {difference.words}. It read at timestamp {select.ts}. "
            f"For region {part.region}, {store} {'confirmed' if part.cached_at else 'computed'} {source}, "
            f"{_describe_read(query, part)}."
        )
        if not is_certain:
            text += " If a transfer without an answer had the other outcome, another answer of this select is wrong."
        accounts = () if difference.account is None else (difference.account,)
        facts = Facts(kind=query.kind, nodes=(store,), regions=(part.region,), keys=accounts, timestamps=(select.ts,))
        positions = [invocation, writer] if writer >= 0 else [invocation]
        evidence.add_stated(_name_of(query, part), positions, text, facts)


def _parse(history: History, op: Op) -> _Select:
    try:
        query, parts = msgspec.convert(op.value[SELECT], Query), msgspec.convert(op.value.get(PARTS), list[Part])
        select = _Select(msgspec.convert(op.value.get("ts"), int), op, query, parts)
        for part in parts:
            bytes.fromhex("".join(f"{bound} " for bound in part.span))
    except ValueError as error:
        raise history.malformed(op.index, f"it is no select: {error}") from None
    if any(len(row) != _WIDTHS.get(query.kind, 2) for part in parts for row in part.rows):
        raise history.malformed(op.index, f"its rows do not fit a {KIND_WORDS[query.kind]}")
    return select


def _refusal(op: Op) -> str:
    """Return the message with which a store refused a select; empty if none did."""
    message = str(op.error[-1]) if op.type == FAIL and isinstance(op.error, list) else ""
    return message.removeprefix(_REFUSED) if message.startswith(_REFUSED) else ""


def _always_refused(ops: Sequence[Op], answered: Sequence[_Select]) -> list[str]:
    """Return the kinds of queries that a store has refused, and that none has answered."""
    queries = (op.value[SELECT] for op in ops if _refusal(op))
    refused = {str(query.get("kind")) for query in queries if isinstance(query, dict)}
    return sorted(refused - {select.query.kind for select in answered})


def _judge(select: _Select, ledger: Ledger) -> list[_Wrong] | None:
    """Return the wrong answers, or None if too many transfers are in doubt."""
    if damaged := [part for part in select.parts if part.damage]:
        return [_Wrong(part, Difference(f"got a damaged answer: {part.damage}")) for part in damaged]
    in_doubt = ledger.advance(select.ts, select.op.index)
    by_outcomes: list[list[_Wrong]] = []
    for size in range(len(in_doubt) + 1):
        for committed in itertools.combinations(in_doubt, size):
            if not (wrong := _wrong_answers(select, ledger.accounts, committed)):
                return []
            if len(in_doubt) > MOST_IN_DOUBT:
                return None
            by_outcomes.append(wrong)
    return _to_blame(by_outcomes)


def _to_blame(by_outcomes: Sequence[Sequence[_Wrong]]) -> list[_Wrong]:
    """Return the answers that are wrong whatever the transfers in doubt did.

    If there are none, answers contradict each other. Then blame the fewest, and cached ones before new ones.
    """
    likeliest = min(by_outcomes, key=lambda wrong: (len(wrong), sum(not answer.part.cached_at for answer in wrong)))
    certain = [
        answer for answer in likeliest if all(answer.part in (other.part for other in wrong) for wrong in by_outcomes)
    ]
    return certain or [answer._replace(is_certain=False) for answer in likeliest]


def _wrong_answers(select: _Select, certain: Accounts, committed: Sequence[Transfer]) -> list[_Wrong]:
    accounts = dict(certain)
    for transfer in committed:
        transfer.apply(accounts)
    differences = ((part, compare(select.query, part, accounts)) for part in select.parts)
    return [
        _Wrong(part, found, accounts[found.account].writer if found.account in accounts else -1)
        for part, found in differences
        if found
    ]


def _name_of(query: Query, part: Part) -> str:
    if part.damage:
        return "damaged-answer"
    if part.cached_at:
        return "stale-cache"
    return "wrong-sum" if query.adds_up else "wrong-index" if query.uses_index else "wrong-rows"


def describe_query(query: Query) -> str:
    """Return ``a descending scan of the index with a limit of 7``."""
    words = f"descending {KIND_WORDS[query.kind]}" if query.desc else KIND_WORDS[query.kind]
    limit = f" with a limit of {query.limit}" if query.limit else ""
    return f"{'an' if words.startswith('i') else 'a'} {words}{limit}"


def _describe_read(query: Query, part: Part) -> str:
    ways = [f"as a {part.served_as} read", "in chunks" if query.chunks else "in datums"]
    if part.is_page:
        ways.append("as a page")
    if part.batched:
        ways.append("for a batched task")
    return listed(ways)
