"""What a history says of the faults of single requests: their counts, and sentences for the operations of a proof.

An operation has those of its requests in ``ext``. A fault that came after its completion, such as that of a secondary
commit, is in the evidence of the nemesis, together with the start_ts of the transaction.
"""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, Protocol

from quorumquake.harness.core.op import READ, READBACK, REQUEST_FAULTS, STALE_READ, Op, transactions_in
from quorumquake.harness.core.record import convert_or

REQUEST_ROUND: Final = "requests"  # the kind of fault
Note = tuple[str, str, str, int]  # the fault, the request, the key and the milliseconds

_SENTENCES: Final = frozendict({
    "delayed": "its {request} arrived {ms:,} ms late",
    "lost": "the answer to its {request} was lost",
    "late": "its {request} timed out, and arrived {ms:,} ms later",
    "abandoned": "its client died before its {request}",
    "brief-lock": "its locks had a lifetime of {ms:,} ms",
    "former-leader": "a former leader answered its {request}",
})
_REQUESTS: Final = frozendict({"status-check": "check of the lock", "resolution": "resolution of the lock"})
_ACCOUNT: Final = re.compile(r"(\d{8})(?:/\d+/)?")  # with the suffix of an epoch
_REGION: Final = re.compile(r"^\d/")


class _Fault(Protocol):
    kind: str
    measured: dict[str, Any]


def count_request_faults(faults: Iterable[_Fault]) -> dict[str, dict[str, int]]:
    """Return for each kind of request how often it had each fault."""
    counts = (each.measured.get("counts") for each in faults if each.kind == REQUEST_ROUND)
    total = sum((Counter[str](convert_or(each, dict[str, int], {})) for each in counts), Counter[str]())
    found: dict[str, dict[str, int]] = {}
    for name, count in total.most_common():
        fault, _, request = name.partition(" ")
        found.setdefault(request, {})[fault] = count
    return found


def afterwards_in(faults: Iterable[_Fault]) -> dict[int, list[Note]]:
    """Return the faults that hit a request after its operation had completed, by the transaction's start_ts.

    A secondary commit is such a request. Each fault is ``(fault, request, key, milliseconds)``.
    """
    found: dict[int, list[Note]] = {}
    for fault in faults:
        rows = fault.measured.get("afterwards") if fault.kind == REQUEST_ROUND else None
        for row in convert_or(rows, list[tuple[int, str, str, str, int]], ()):
            found.setdefault(row[0], []).append(row[1:])
    return found


def request_words(completion: Op, afterwards: Mapping[int, Sequence[Note]]) -> list[str]:
    """Return a phrase for each fault of an operation's requests, such as ``the answer to its commit was lost``.

    ``afterwards`` has the faults that came after a completion, by the start_ts of the transaction.
    """
    return list(dict.fromkeys(note_phrase(*note) for note in request_notes(completion, afterwards)))


def request_notes(completion: Op, afterwards: Mapping[int, Sequence[Note]]) -> list[Note]:
    """Return the faults of an operation's requests, also those in ``afterwards``, which came after its completion."""
    ext = completion.ext or {}
    notes: list[Note] = convert_or(ext[REQUEST_FAULTS], list[Note], []) if REQUEST_FAULTS in ext else []
    # A read may use the start_ts of another transaction, but sends nothing after its completion.
    if afterwards and completion.f not in (READ, STALE_READ, READBACK):
        for each in transactions_in(completion):
            if (start_ts := convert_or(each.get("start_ts"), int, None)) is not None:
                notes += afterwards.get(start_ts, ())
    return notes and [note for note in notes if note[0] in _SENTENCES]


def note_phrase(fault: str, request: str, key: str, ms: int) -> str:
    """Put a note into words, with the key as the workload names it."""
    account = _ACCOUNT.fullmatch(key)
    name = f" of account {int(account[1])}" if account else key and f" of key {_REGION.sub('', key)}"
    return fault_phrase(fault, _REQUESTS.get(request, request) + name, ms)


def fault_phrase(fault: str, request: str, ms: int) -> str:
    """Say what a fault did to a request of an operation: ``its prewrite arrived 319 ms late``."""
    return _SENTENCES.get(fault, "its {request} had the fault {fault}").format(request=request, ms=ms, fault=fault)
