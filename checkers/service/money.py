"""Check the balances of a payment service against the answers that its clients got.

The service reports no versions and no order, so this decides less than the checks of a bank with versions do. But it
finds what users would find: money that appears or vanishes, and transfers that happened twice, or not at all.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from typing import Any, Final, NamedTuple

import numpy as np
lazy from scipy.optimize import Bounds, LinearConstraint, milp

from quorumquake.checkers.invariants import Finding, Undecided
from quorumquake.checkers.service.outcomes import (
    HINT,
    PENDING,
    answers,
    describe,
    describe_some,
    effect_of,
    is_only_accepted,
    outcomes,
    transfers_between,
)
from quorumquake.harness.core.interfaces import HistoryLike
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, READ, Op
from quorumquake.harness.history.history import History

Balances = dict[str, int]

_MOST_STEPS: Final = 100_000  # of the search for an explanation, so that it always ends in the same way
_SOLVED: Final = 0  # the status of ``milp``
_IMPOSSIBLE: Final = 2


class _Transfers(NamedTuple):
    """The transfers of a history by what their answers say, each as its completion.

    Attributes:
        done: the service promised them.
        accepted: the service may have declined them later, since it only answered 202.
        unknown: all others that may have happened; also those with forged credentials that were accepted.
        pending: those of ``unknown`` that the service has accepted, and reported no outcome for.
        refused: the service said that they have not happened.
    """

    done: list[Op]
    accepted: list[Op]
    unknown: list[Op]
    pending: list[Op]
    refused: list[Op]


class _Guess(NamedTuple):
    """A transfer that may explain the balances.

    Attributes:
        op: its completion.
        sign: what is to be added to what its answer says: the transfer (1), or its reversal (-1).
        cost: how unlikely it is; 0 if its answer allows it.
        name, what: the anomaly.
    """

    op: Op
    sign: int
    cost: int = 0
    name: str = ""
    what: str = ""


def find_wrong_balances(
    history: History, *, snapshot: bool, overdraft: bool, may_decline_later: bool = False
) -> Iterator[Finding]:
    """Find reads with a wrong total or a negative balance, and final balances that the transfers do not explain.

    Args:
        history: a ``harness.history.history.History``. Its first read shows the balances before all transfers.
        snapshot: a read returns balances of one moment. Otherwise only reads after the last transfer have a total, and
            only if the next read returns the same.
        overdraft: balances may be negative.
        may_decline_later: an answer 202 promises nothing.

    Raises:
        Undecided: the history proves nothing, or transfers are still pending.
    """
    reads = [op for op in history.ops() if op.f == READ and op.type == OK]
    for read in reads:
        if absent := [account for account, balance in read.value.items() if balance is None]:
            yield "missing-account", [read.index], f"a read returned no balance of {', '.join(absent)}"
    if not reads or None in reads[0].value.values():
        raise Undecided("the first read lacks a balance" if reads else "no read of the balances succeeded")
    reads = [read for read in reads if None not in read.value.values()]
    settled = [read for read, later in pairwise(reads) if read.is_final and read.value == later.value]
    yield from _wrong_totals(history, reads[0], reads if snapshot else settled)
    if not overdraft:
        for read in reads:
            for account, balance in read.value.items():
                if balance < 0:
                    yield "negative-balance", [read.index], f"{account} had {balance}"
    last = [read for read in reads if read.is_final] if snapshot else settled
    if not last:
        raise Undecided("no two final reads in a row returned the same balances" if reads else "")
    transfers = _transfers_of(history, may_decline_later=may_decline_later)
    yield from _explain(history, transfers, reads[0].value, last[-1])
    if pending := transfers.pending:
        error = pending[0].error
        reason = error[1] if isinstance(error, list) and len(error) > 1 else "without an outcome"
        number = "1 transfer is" if len(pending) == 1 else f"{len(pending)} transfers are"
        raise Undecided(f"{number} still pending ({reason}): {describe_some(history, pending)}")


def _wrong_totals(history: History, first: Op, reads: Iterable[Op]) -> Iterator[Finding]:
    """Report the reads whose total is not that of the first read."""
    total = sum(first.value.values())
    right = first
    for read in reads:
        if (found := sum(read.value.values())) == total:
            right = read
            continue
        text = f"the accounts had {found} together, {found - total:+d} against the {total} at the beginning"
        yield "wrong-total", [read.index], text + transfers_between(history, right, read)


def _transfers_of(history: History, *, may_decline_later: bool) -> _Transfers:
    """Group the transfers by outcome: done, only accepted, refused, unknown and pending.

    An answer 202 counts as only accepted if the service ``may_decline_later``, and else as done.
    """
    found = _Transfers([], [], [], [], [])
    running = {}
    later = outcomes(history)
    for op in history.ops():
        if op.f not in ("transfer", "forged"):
            continue
        if op.type == INVOKE:
            running[op.process] = op
            continue
        del running[op.process]
        outcome = later.get(op.value["key"]) if op.type == INFO else {OK: True, FAIL: False}[op.type]
        if outcome is False:
            found.refused.append(op)
        elif outcome is None or op.f != "transfer":
            found.unknown.append(op)
            if outcome is None and (op.error_word == PENDING or op.value["key"] in later):
                found.pending.append(op)
        else:
            (found.accepted if may_decline_later and is_only_accepted(op) else found.done).append(op)
    found.unknown.extend(op.replace(type=INFO) for op in running.values())
    return found


def _explain(history: HistoryLike, transfers: _Transfers, initial: Balances, last: Op) -> Iterator[Finding]:
    """Report final balances that no choice of the transfers with an unknown outcome explains.

    Raises:
        Undecided: only transfers that the service may have declined later explain them.
    """
    left = Counter({account: last.value[account] - balance for account, balance in initial.items()})
    for op in (*transfers.done, *transfers.accepted):
        left.update({op.value["from"]: op.value["amount"], op.value["to"]: -op.value["amount"]})
    allowed = [_Guess(op, 1) for op in transfers.unknown]
    if _solve(left, allowed) is not None:
        return
    if transfers.accepted:
        allowed += [_Guess(op, -1, 1) for op in transfers.accepted]
        allowed.append(_Guess(_first_transfer(initial), 1))
        if (found := _solve(left, allowed)) is not None:
            declined = [guess.op for guess in found if guess.sign < 0]
            example = f", perhaps {describe(history, declined[0])}" if declined else ""
            raise Undecided(f"the balances show that 202 was not the outcome of each transfer{example}. {HINT}")
    if sum(left.values()):
        yield from _outside_of_range(left, last, allowed)
        return
    found = _solve(left, [*allowed, *_suspects(transfers)])
    if found is None:
        yield "wrong-balance", [last.index], "no set of transfers explains the balances after all faults"
    for guess in found or ():
        if guess.name:
            text = f"{describe(history, guess.op)} {guess.what}: this explains the balances after all faults"
            yield guess.name, [guess.op.index, last.index], text


def _suspects(transfers: _Transfers) -> Iterator[_Guess]:
    """Yield guesses that a transfer was executed twice, lost, or executed although refused, each with a cost.

    Requests that were sent again are the first to suspect, so they cost least.
    """
    for op in (*transfers.done, *transfers.accepted, *transfers.unknown):
        yield _Guess(op, 1, 2 if len(answers(op)) > 1 else 15, "executed-twice", "was executed twice")
    for op in transfers.done:
        yield _Guess(op, -1, 12, "lost-transfer", "was not executed, although it was acknowledged")
    for op in transfers.refused:
        if answers(op):
            cost = 1 if len(answers(op)) > 1 else 10
            yield _Guess(op, 1, cost, "refused-but-executed", "was executed, although it was refused")


def _first_transfer(initial: Balances) -> Op:
    """Return the transfer of 1 between the first two accounts that precedes the test, with an unknown outcome.

    It may have happened after the first read, if the service only accepted it for later.
    """
    source, target, *_ = initial
    return Op(-1, 0, -1, INFO, "transfer", {"from": source, "to": target, "amount": 1})


def _outside_of_range(left: Mapping[str, int], last: Op, allowed: Sequence[_Guess]) -> Iterator[Finding]:
    """Yield a finding for each balance in the final read ``last`` that is too high or low for any ``allowed`` guesses.

    A guess adds or undoes one transfer. ``left`` is the unexplained change of each account.
    """
    for account, change in left.items():
        effects = [guess.sign * effect_of(guess.op, account) for guess in allowed]
        gains = sum(effect for effect in effects if effect > 0)
        losses = -sum(effect for effect in effects if effect < 0)
        if not -losses <= change <= gains:
            low, high = (last.value[account] - change + shift for shift in (-losses, gains))
            right = str(low) if low == high else f"{low} to {high}"
            text = f"{account} has {last.value[account]} after all faults, but its transfers leave {right}"
            yield "wrong-balance", [last.index], text


def _solve(left: Mapping[str, int], guesses: Sequence[_Guess]) -> list[_Guess] | None:
    """Return the most likely guesses that add up to ``left``, each account's unexplained change; None if none do.

    A guess adds or undoes one transfer.

    Raises:
        Undecided: the search takes too long.
    """
    if not any(left.values()):
        return []
    groups: dict[Any, list[_Guess]] = {}  # by effect, since the choice within a group changes nothing
    for guess in guesses:
        value = guess.op.value
        groups.setdefault((value["from"], value["to"], value["amount"], *guess[1:]), []).append(guess)
    if not groups:
        return None
    place = {account: number for number, account in enumerate(left)}
    effects = np.zeros((len(left), len(groups)))
    for column, (source, target, amount, sign, *_) in enumerate(groups):
        effects[place[source], column], effects[place[target], column] = -amount * sign, amount * sign
    wanted = np.array(list(left.values()))
    problem: dict[str, Any] = {
        "c": np.array([cost for *_, cost, _, _ in groups]),
        "constraints": LinearConstraint(effects, wanted, wanted),  # pyright: ignore[reportArgumentType]
        "bounds": Bounds(0, np.array([len(group) for group in groups.values()])),  # pyright: ignore[reportArgumentType]
        "integrality": np.ones(len(groups)),
    }
    solution = milp(**problem, options={"node_limit": _MOST_STEPS})
    if solution.status == _IMPOSSIBLE:  # the presolve of scipy 1.13 says so of some problems that have a solution
        solution = milp(**problem, options={"node_limit": _MOST_STEPS, "presolve": False})
    if solution.status == _IMPOSSIBLE:
        return None
    if solution.status != _SOLVED:
        raise Undecided("too many transfers have an unknown outcome to explain the balances")
    times = np.rint(solution.x).astype(int).tolist()
    return [guess for group, count in zip(groups.values(), times, strict=True) for guess in group[:count]]
