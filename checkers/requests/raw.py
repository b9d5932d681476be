"""The promise of RawKV to a single client: it behaves like a sorted dictionary whose keys can expire."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from quorumquake.checkers.requests.history import Exchange
from quorumquake.checkers.store.programs import Violation
from quorumquake.harness.core.requests import Message

_LONGEST_PROGRAM_S: Final = 3600

Table = dict[str, tuple[str, int]]  # the value and the lifetime of each key; 0 for one that never expires


def judge_raw(exchanges: Sequence[Exchange]) -> Iterator[Violation]:
    """Yield the raw calls whose answers differ from those of a dictionary."""
    table: Table = {}
    for step, sent in exchanges:
        if sent.call == "pause":  # the step that writes a key for one second also waits for longer
            table = {key: each for key, each in table.items() if each[1] != 1}
        if not sent.call.startswith("Raw"):
            continue
        expected, answer = _answer(table, sent.call, sent.request), dict(sent.answer)
        if 0 < expected.get("ttl", 0) - answer.get("ttl", 0) < _LONGEST_PROGRAM_S:
            answer["ttl"] = expected["ttl"]
        if answer != (expected := {name: value for name, value in expected.items() if value}):
            yield Violation("wrong-raw-answer", (step,), f"{sent.call} answered {answer}, and not {expected}.")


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
            keys = [key for each in request.get("ranges", [request]) for key in _keys_in(table, each)[:limit]]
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
            for each in _keys_in(table, request) if call == "RawDeleteRange" else request.get("keys", [key]):
                table.pop(each, None)
    return {}


def _keys_in(table: Table, bounds: Message) -> list[str]:
    low, high = sorted((bounds["start_key"], bounds["end_key"]))
    return sorted((key for key in table if low <= key < high), reverse=bounds.get("reverse", False))
