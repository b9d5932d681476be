"""The promise of RawKV to a single client: it behaves like a sorted dictionary whose keys can expire."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from quorumquake.checkers.fuzz.programs import Violation
from quorumquake.checkers.fuzz.requests.history import Exchange
from quorumquake.harness.records.fuzz.requests import UNKNOWN_FIELD, Message

DELETE_MARK: Final = "the lifetime of a delete mark"  # see docs/findings/deleted-key-ttl.md
_LONGEST_PROGRAM_S: Final = 3600

Table = dict[str, tuple[str, int]]  # the value and the lifetime of each key; 0 for one that never expires


def judge_raw(exchanges: Sequence[Exchange]) -> Iterator[Violation]:
    """Yield the raw calls whose answers differ from those of a dictionary.

    The violations about ``DELETE_MARK`` come last, so that this known bug hides no other.
    """
    table: Table = {}
    marked: set[str] = set()
    known: list[Violation] = []
    for step, sent in exchanges:
        if sent.call == "pause":  # a step that writes keys with a lifetime of 1 s pauses until they have expired
            table = {key: entry for key, entry in table.items() if entry[1] != 1}
        if not sent.call.startswith("Raw"):
            continue
        expected, answer = _answer(table, sent.call, sent.request), _known_fields(sent.answer)
        marked = _marked_after(marked, sent.call, sent.request) - table.keys()
        if 0 < expected.get("ttl", 0) - answer.get("ttl", 0) < _LONGEST_PROGRAM_S:
            answer["ttl"] = expected["ttl"]
        if answer != (expected := {name: value for name, value in expected.items() if value}):
            wrong = Violation("wrong-raw-answer", (step,), f"{sent.call} answered {answer}, and not {expected}.")
            if sent.call == "RawGetKeyTTL" and not answer and sent.request["key"] in marked:
                known.append(replace(wrong, about=DELETE_MARK))
            else:
                yield wrong
    yield from known


def _known_fields(answer: Message) -> Message:
    """Return an answer without the fields that our kvproto lacks: the model promises nothing about them."""
    return {
        name: list(map(_known_fields, value)) if name in ("pairs", "kvs") else value
        for name, value in answer.items()
        if not name.startswith(UNKNOWN_FIELD)
    }


def _marked_after(marked: set[str], call: str, request: Message) -> set[str]:
    """Return the keys with a delete mark. The deletion of a range writes no marks, and removes earlier ones."""
    match call:
        case "RawDelete":
            return marked | {request["key"]}
        case "RawBatchDelete":
            return marked.union(request["keys"])
        case "RawDeleteRange":
            return marked.difference(_keys_in(marked, request))
        case _:
            return marked


def _answer(table: Table, call: str, request: Message) -> Message:
    """Carry out a call on the table, and return its answer."""
    key = request.get("key", "")
    value, ttl = table.get(key, ("", 0))
    match call:
        case "RawGet" | "RawGetKeyTTL":
            return ({"value": value} if call == "RawGet" else {"ttl": ttl}) | {"not_found": not value}
        case "RawBatchGet":
            return {"pairs": [{"key": key, "value": table[key][0]} for key in request["keys"] if key in table]}
        case "RawScan" | "RawBatchScan":
            limit = request.get("limit") or request["each_limit"]
            keys = [key for bounds in request.get("ranges", [request]) for key in _keys_in(table, bounds)[:limit]]
            return {
                "kvs": [{"key": key} | ({} if request.get("key_only") else {"value": table[key][0]}) for key in keys]
            }
        case "RawChecksum":
            return {"total_kvs": len(_keys_in(table, request["ranges"][0]))}
        case "RawCompareAndSwap":
            if succeeds := value == request.get("previous_value", ""):
                table[key] = request["value"], request.get("ttl", 0)
            return {"succeed": succeeds, "previous_value": value, "previous_not_exist": not value}
        case "RawPut" | "RawBatchPut":
            ttl = request.get("ttl") or request.get("ttls", [0])[0]
            table |= {pair["key"]: (pair["value"], ttl) for pair in request.get("pairs", [request])}
        case _:
            for deleted in _keys_in(table, request) if call == "RawDeleteRange" else request.get("keys", [key]):
                table.pop(deleted, None)
    return {}


def _keys_in(keys: Iterable[str], bounds: Message) -> list[str]:
    low, high = sorted((bounds["start_key"], bounds["end_key"]))
    return sorted((key for key in keys if low <= key < high), reverse=bounds.get("reverse", False))
