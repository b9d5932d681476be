"""Puts requests into words, as the rows of a story's table."""

from collections.abc import Sequence
from typing import Final

from quorumquake.harness.core.text import duration
from quorumquake.harness.history.traced_request import TracedRequest
from quorumquake.reports.story.model import Step
from quorumquake.reports.story.names import Names, stored_key_name
from quorumquake.reports.story.requests import StoryRequests, succeeded

MOST_REQUESTS: Final = 200
_CENTRAL: Final = 10  # requests
_KEYS: Final = 2  # of a request that are named
_FAULTS: Final = frozendict({
    "delayed": "delayed by {ms:,} ms",
    "late": "timed out, and delivered {ms:,} ms late",
    "lost": "answer dropped",
    "abandoned": "abandoned",
    "former-leader": "sent to a former leader",
    "brief-lock": "lifetime of the lock cut to {ms:,} ms",
})


def request_steps(requests: StoryRequests, cited: Sequence[TracedRequest], names: Names) -> list[Step]:
    """Return a step for each request. The cited requests, and the read and the writes of the key, are central."""
    central = [request for request in (*cited, requests.read, requests.prewrite, requests.commit) if request]
    for request in requests.on_key():
        may_have_locked = request.type == "Prewrite" and (succeeded(request) or not request.answer)
        is_repeat = any((other.type, other.start_ts) == (request.type, request.start_ts) for other in central)
        if len(central) < _CENTRAL and (requests.read is None or (may_have_locked and not is_repeat)):
            central.append(request)
    return [
        Step(
            request.sent,
            names.sender(request),
            _request_words(request, requests.key, names),
            f"{names.store(request)}, region {request.region}",
            _answer_words(request, requests.key, names),
            injected_words(request),
            is_central=request in central,
        )
        for number, request in enumerate(requests.all)
        if number < MOST_REQUESTS or request in central
    ]


def injected_words(request: TracedRequest) -> str:
    """Say what the harness did to a request; empty if nothing."""
    return "; ".join(_FAULTS[name].format(ms=ms) if name in _FAULTS else name for name, ms in request.faults)


def request_title(request: TracedRequest, key: bytes | None) -> str:
    """Return the type and the first keys, beginning with ``key``: ``Prewrite of account 7``."""
    keys = sorted(request.keys, key=lambda candidate: candidate != key)[: _KEYS if len(request.keys) == _KEYS else 1]
    named = " and ".join(
        stored_key_name(named_key) + (" (primary)" if named_key == request.primary else "") for named_key in keys
    )
    more = len(request.keys) + request.more_keys - len(keys)
    return request.type + (f" of {named}" if named else "") + (f" and {more} more" if named and more else "")


def _request_words(request: TracedRequest, key: bytes | None, names: Names) -> str:
    words = [request_title(request, key), *request.modes]
    if request.owner_ts:
        words.append(f"lock of {names.owner(request.owner_ts)}")
    if request.type == "ResolveLock" and not request.commit_ts:
        words.append("roll back")
    if request.type == "PessimisticLock":
        words.append(f"for_update_ts {names.timestamp(request.for_update_ts)}")
    if request.commit_ts:
        words.append(f"commit_ts {names.timestamp(request.commit_ts)}")
    words += [f"ignores the lock of {names.owner(ts)}" for ts in request.ignored_locks if names.knows(ts)]
    return ", ".join(words)


def _answer_words(request: TracedRequest, key: bytes | None, names: Names) -> str:
    answer = request.answer
    if answer is None:
        return "none recorded"
    words = [answer.error, answer.detail, answer.action, answer.status]
    if not request.owner_ts:
        locks = sorted(answer.locks, key=lambda lock: lock.key != key)[:1]
        words += [f"{stored_key_name(lock.key or b'?')} by {names.owner(lock.start_ts)}" for lock in locks]
    timestamps = {"min_commit_ts": answer.min_commit_ts, "commit_ts": answer.commit_ts, "safe_ts": answer.safe_ts}
    given = [f"{name} {names.timestamp(ts)}" for name, ts in timestamps.items() if ts]
    outcome = ", ".join(filter(None, words)) or "ok"
    return ", ".join([f"{outcome} after {duration(answer.time - request.sent)}", *given])
