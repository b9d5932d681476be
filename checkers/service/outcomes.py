"""What a service says about transfers, in its answers and to later questions for their outcome; and words for it."""

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.core.op import FAIL, INVOKE, OK, Op
from quorumquake.harness.history.history import History

OUTCOME: Final = "outcome"  # the operation that asks for the outcome of an accepted transfer
DONE: Final = "done"
DECLINED: Final = "declined"
PENDING: Final = "pending"
ACCEPTED: Final = 202  # the status of a transfer that the service may still decline
HINT: Final = (
    "If the service may decline such transfers later, add [status] to the mapping. If 202 means that they have "
    "happened, add `done = [202]` to [transfer]"
)
_SHOWN: Final = 6  # transfers that an explanation lists


def outcome_of(op: Op) -> bool | None:
    """Return the answer to a query for a transfer's outcome: True if done, False if declined, else None."""
    return {DONE: True, DECLINED: False}.get(op.value.get("outcome"))


def outcomes(history: History) -> dict[str, bool | None]:
    """Map the key of each transfer whose outcome was queried to the last answer: done (True), declined, or None."""
    if OUTCOME not in history.f_names:
        return {}
    return {op.value["key"]: outcome_of(op) for op in history.ops() if op.f == OUTCOME}


def answers(op: Op) -> Sequence[int]:
    """Return the statuses of the answers to a transfer, 0 for none, given its completion."""
    requests = (op.ext or {}).get("requests", [])
    return [status for _, _, status, line in requests if line == requests[0][3]]


def is_only_accepted(op: Op) -> bool:
    """Whether the last answer to an acknowledged transfer was 202."""
    return op.type == OK and answers(op)[-1:] == [ACCEPTED]


def describe(history: HistoryLike, op: Op) -> str:
    """Return a transfer and its answers in words, given its completion."""
    value = op.value
    other = int(history.pair[op.index])
    index = history.number(min(op.index, other) if other >= 0 else op.index)
    statuses = [str(status or "no answer") for status in answers(op)]
    answered = f"answers: {', '.join(statuses)}" if statuses else "no answer"
    state = f"; state: {op.ext['state']}" if op.ext and "state" in op.ext else ""
    return f"the transfer of {value['amount']} from {value['from']} to {value['to']} (index {index}; {answered}{state})"


def describe_some(history: HistoryLike, ops: Sequence[Op]) -> str:
    """Return transfers in words: the first ones, and the number of the others."""
    more = f"; and {len(ops) - _SHOWN} more" if len(ops) > _SHOWN else ""
    return "; ".join(describe(history, op) for op in ops[:_SHOWN]) + more


def transfers_between(history: History, right: Op, wrong: Op) -> str:
    """Return sentences about the accounts that changed between two reads as no transfer explains, and their transfers.

    ``right`` is the last read with the right total, ``wrong`` the first one with another.
    """
    sure, possible = _split(history, right, wrong)
    texts = []
    for account, balance in wrong.value.items():
        changes = {balance - right.value[account]}
        for op in sure:
            changes = {change - effect_of(op, account) for change in changes}
        for op in possible:
            changes |= {change - effect_of(op, account) for change in changes}
        if 0 in changes:
            continue
        own = [op for op in (*sure, *possible) if effect_of(op, account)]
        listed = "; ".join(describe(history, op) for op in sorted(own, key=lambda op: op.index)[:_SHOWN])
        texts.append(f". {account} went from {right.value[account]} to {balance}, and its transfers were: {listed}")
    running = [op for op in possible if op.index > wrong.index or int(history.pair[op.index]) > right.index]
    if not texts and running:
        texts = [f". Meanwhile ran {'; '.join(describe(history, op) for op in running[:_SHOWN])}"]
    return "".join(texts[:1]) + f". The last right total was that at index {right.index}"


def _split(history: History, right: Op, wrong: Op) -> tuple[list[Op], list[Op]]:
    """Return the transfers that certainly happened between two reads, and those that perhaps did."""
    began = {read.index: int(history.pair[read.index]) for read in (right, wrong)}
    sure: list[Op] = []
    possible: list[Op] = []
    for op in history.ops():
        if op.f != "transfer" or op.type in (INVOKE, FAIL):
            continue
        start = int(history.pair[op.index])
        is_ok = op.type == "ok"
        if start > wrong.index or (is_ok and op.index < began[right.index]):
            continue
        is_between = is_ok and start > right.index and op.index < began[wrong.index]
        (sure if is_between else possible).append(op)
    return sure, possible


def effect_of(op: Op, account: str) -> int:
    """Return by how much a transfer changes an account."""
    value = op.value
    return value["amount"] * ((value["to"] == account) - (value["from"] == account))
