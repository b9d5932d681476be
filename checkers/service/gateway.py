"""Check the gateway of a service: it keeps out forged credentials, and more requests than it promises to take."""

import math
from collections.abc import Iterator
from typing import Any, Final, NamedTuple

import numpy as np

from quorumquake.checkers.invariants import Finding, Undecided
from quorumquake.checkers.service.outcomes import HINT, OUTCOME, describe, is_only_accepted, outcomes
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History

KILL: Final = "client-kill"  # the fault that kills the service
TURNED_AWAY: Final = (0, 401, 403, 429)  # statuses of requests that the gateway has not accepted, or perhaps not


def find_forged(history: History, *, may_decline_later: bool = False) -> Iterator[Finding]:
    """Find transfers that the service acknowledged although their credentials were forged.

    Raises:
        Undecided: the only answer to one was 202, which promises nothing if the service ``may_decline_later``.
    """
    later = outcomes(history)
    unclear = []
    for op in history.ops():
        if op.f != "forged" or op.type == INVOKE:
            continue
        if may_decline_later and is_only_accepted(op):
            unclear.append(op)
        elif op.type == OK or (op.type == INFO and later.get(op.value["key"])):
            yield "forged-credentials", [op.index], f"{describe(history, op)} was accepted with forged credentials"
    if unclear:
        raise Undecided(
            f"{describe(history, unclear[0])} was answered with 202 although its credentials were forged. {HINT}"
        )


class _Change(NamedTuple):
    """A change of the limit: when it began, and when it was acknowledged (never: infinity)."""

    began: float
    ended: float
    limit: int


def find_overload(history: History, limit: int) -> Iterator[Finding]:
    """Find seconds in which the gateway accepted more requests than its limit, which is ``limit`` at the beginning.

    Only requests count that began and ended within the second. The limit is the largest that may have been in force
    then. Seconds in which the service was killed do not count: a new process has not seen the earlier requests.
    """
    requests, changes, kills = _collect(history)
    if not len(requests):
        return
    requests = requests[np.argsort(requests[:, 0], kind="stable")]
    began, ended = requests[:, 0], requests[:, 1]
    last = np.searchsorted(began, began + SECOND, side="right")
    lowest = min([limit, *(change.limit for change in changes)])
    worst: tuple[int, int, int] | None = None  # by how much, the place of the first request, the limit
    for place, end in enumerate(last.tolist()):
        start = int(began[place])
        count = int(np.count_nonzero(ended[place:end] <= began[place] + SECOND))
        if count <= lowest or any(first <= start + SECOND and start <= then for first, then in kills):
            continue
        in_force = _largest_limit(limit, changes, start, was_killed=any(first < start for first, _ in kills))
        if count > in_force and (worst is None or count - in_force > worst[0]):
            worst = count - in_force, place, in_force
    if worst:
        more, place, in_force = worst
        text = (
            f"{in_force + more} requests that began and ended between {began[place] / SECOND:.3f} s and "
            f"{began[place] / SECOND + 1:.3f} s were accepted, but the limit was {in_force}"
        )
        yield "limit-exceeded", [int(requests[place, 2])], text


def _collect(history: History) -> tuple[Any, list[_Change], list[tuple[int, int]]]:
    """Return the accepted requests (begin, end, index of the operation), the changes of the limit, and the kills.

    Each kill of the service is (begin, end). All times are in ns.
    """
    requests: list[tuple[int, int, int]] = []
    changes: list[_Change] = []
    kills: list[tuple[int, int]] = []
    for op in history.ops():
        other = int(history.pair[op.index])
        if other > op.index:
            continue  # it has a completion
        began = op.time if other < 0 else int(history.time[other])
        if op.f == KILL:
            kills.append((began, op.time))
        elif op.f == "limit" and op.type != FAIL:
            changes.append(_Change(began, op.time if op.type == OK else math.inf, op.value["limit"]))
        elif op.f in ("transfer", "read", OUTCOME):
            requests += [
                (began + sent, began + answered, op.index)
                for sent, answered, status, _ in (op.ext or {}).get("requests", ())
                if status not in TURNED_AWAY and status < 500
            ]
    return np.array(requests, np.int64), changes, kills


def _largest_limit(initial: int, changes: list[_Change], start: int, *, was_killed: bool) -> int:
    """Return the largest rate limit that may have been in force in the second from ``start`` (ns).

    If the service ``was_killed``, it may have returned to the ``initial`` limit.
    """
    known = [_Change(-1, -1, initial), *changes]
    replaced = max((change.began for change in known if change.ended < start), default=-1)
    possible = [change.limit for change in known if change.began < start + SECOND and change.ended >= replaced]
    return max([*possible, initial] if was_killed else possible)
