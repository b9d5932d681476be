"""Shows a program of single requests as a table: each request that was sent, with its answers."""

import itertools
from collections.abc import Collection, Iterator, Sequence
from typing import Any, Final

from quorumquake.checkers.fuzz.requests.differences import meaning
from quorumquake.harness.core.text import count
from quorumquake.harness.records.fuzz.request_steps import OF_CLIENTS, OF_SUBSCRIBERS
from quorumquake.harness.records.fuzz.requests import HIGHEST, Message, Sent
from quorumquake.harness.records.fuzz.steps import Step, Trace

SAME: Final = "the same"
_SILENT: Final = ("set", "begin", "pause", "resume")
_USUAL: Final = frozendict({"wait_timeout": -1, "verify_is_primary": True, "limit": 1024})
_NEEDLESS: Final = ("txn_size", "is_first_lock", "id", "store")
_SHORT: Final = frozendict({
    **dict.fromkeys(("start_version", "start_ts", "lock_ts", "lock_version"), "start"),
    **dict.fromkeys(("commit_version", "commit_ts"), "commit"),
    **dict.fromkeys(("primary_lock", "primary_key"), "primary"),
    "version": "at",
    "short_value": "value",
    "is_retry_request": "retry",
    "use_async_commit": "async",
})
_BARE: Final = ("mutations", "keys", "key", "context", "info", "pairs", "events", "errors", "error", "type", "op")
_MOST_ITEMS: Final = 8  # of a list; and requests of a step that writes old versions
_FATES: Final = frozendict({"lost": " (the answer is lost)", "late": " (arrives late)", "": ""})


def request_rows(trace: Trace, marked: Collection[int]) -> list[tuple[str, ...]]:
    """Return step, actor, request and answer of each request, and with two builds the other one's answer.

    The requests that close each program are shown only if they reveal the finding. A step in ``marked`` gets a ``!``.
    """
    rows: list[tuple[str, ...]] = []
    others = trace.against or [None] * len(trace.outcomes)
    builds = 2 if trace.against else 1
    is_lost = not any(outcome.sent for outcome in trace.outcomes)  # a crash has lost all requests
    for (number, step, outcome), other in zip(trace.rows(), others, strict=True):
        if step.call == "end" and number not in marked and not (outcome.status == "info" and outcome.sent):
            continue
        label, who = f"{'!' if number in marked else ''}{number}", _actor(step)
        pairs = list(_pairs(step, outcome.sent, other.sent if other else outcome.sent))
        if outcome.status == "info" and is_lost:
            rows.append((label, who, _step_words(step), *["unknown"] * builds))
        if step.call == "versions" and len(pairs) > _MOST_ITEMS and number not in marked:
            earlier, pairs = count(len(pairs) - 1, "request"), pairs[-1:]
            rows.append((label, who, f"{earlier} like the next, each with a new start", *[""] * builds))
        for one, theirs in pairs:
            answers = [_answer(one)]
            if other:
                is_same = one and theirs and _is_same(one, theirs, trace.lacking)
                answers.append(SAME if is_same else _answer(theirs, beside=one))
            rows.append((label, who, _request(one or theirs), *answers))
        if step.call == "wait" and outcome.status == "ok":
            rows.append((label, who, "PD's time passes the program's", *[""] * builds))
    return rows


def _pairs(step: Step, ours: Sequence[Sent], theirs: Sequence[Sent]) -> Iterator[tuple[Sent | None, Sent | None]]:
    """Yield the requests of a step on both builds, without those that only wait or find nothing."""
    for one, other in itertools.zip_longest(ours, theirs):
        sent = one or other
        is_idle = (
            step.call in ("end", "wait") and sent.call in ("KVPessimisticRollback", "KvScanLock") and not sent.answer
        )
        if sent.call not in _SILENT and not (is_idle and one == other and _is_barrier(sent)):
            yield one, other


def _is_barrier(sent: Sent) -> bool:
    return sent.call == "KvScanLock" or sent.request["start_version"] == sent.clock


def _is_same(one: Sent, other: Sent, lacking: Collection[str]) -> bool:
    return one.request == other.request and meaning(one, lacking) == meaning(other, lacking)


def _actor(step: Step) -> str:
    if step.call in OF_CLIENTS:
        return f"T{step.txn}"
    return f"feed {step.txn}" if step.call in OF_SUBSCRIBERS else "end" if step.call == "end" else ""


def _step_words(step: Step) -> str:
    return " ".join(filter(None, (step.call, " ".join(step.keys), step.mode, f"of {step.of}" if step.of else "")))


def _request(sent: Sent | None) -> str:
    assert sent is not None
    call = sent.call.removeprefix("Kv").removeprefix("KV")
    return f"{call} {_fields(sent.request)}".rstrip() + _FATES[sent.fate]


def _answer(sent: Sent | None, beside: Sent | None = None) -> str:
    if sent is None:
        return "not sent"
    words = _fields(sent.answer) or "ok"
    return f"to {_request(sent)}: {words}" if beside and beside.request != sent.request else words


def _fields(message: Message) -> str:
    shown = {name: value for name, value in message.items() if name not in _NEEDLESS and _USUAL.get(name) != value}
    if any(isinstance(value, dict) for value in shown.values()):
        shown.pop("retryable", None)  # it only repeats the error beside it
    return ", ".join(filter(None, itertools.starmap(_field, shown.items())))


def _field(name: str, value: Any) -> str:
    label, words = _SHORT.get(name, name), _value(value)
    if value is True:
        return label
    if name in _BARE:
        return words.removeprefix("{").removesuffix("}") if isinstance(value, dict) else words
    return f"{label} {words}"


def _value(value: Any) -> str:
    if isinstance(value, dict):
        return f"{{{_fields(value)}}}"
    if isinstance(value, list):
        rest = f" and {count(len(value) - _MOST_ITEMS, 'other')}" if len(value) > _MOST_ITEMS else ""
        return " ".join(map(_value, value[:_MOST_ITEMS])) + rest
    return "max" if value == HIGHEST else str(value) or '""'


def setting_of_requests(trace: Trace) -> str:
    """Return sentences on how to read the table, and on the settings of the store."""
    flags = [flag for step in trace.program.steps if step.call == "set" for flag in step.mode.split()]
    settings = f" Settings: {', '.join(flags)}." if flags else ""
    return (
        "All keys are absent at the start. The thousands of a timestamp are its millisecond, and a value that ends"
        f" with + is long.{settings}"
    )
