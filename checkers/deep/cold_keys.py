"""Compares each read of the cold keys of a deep run with the writes before it.

The steps are operations of the nemesis, and never overlap. ``harness.deep.cold_keys`` carries them out. A failed write
may have happened, or may still happen, on each of its keys. That ends when a later write of the key succeeds, because
the two conflict. A step with an error proves nothing else.

Cold keys are rarely written keys beside the workload, which show whether compactions damage old data.
"""

from collections import deque
from collections.abc import Iterator
from typing import Final

from quorumquake.checkers.invariants import Finding, FindingWithFacts
from quorumquake.checkers.mentions import naming
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.core.op import COLD_KEYS, Op
from quorumquake.harness.core.text import count, either
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History

NAME: Final = "cold-keys"
CHANGED: Final = "cold-key-changed"
# What a read records for a key, besides the id of the step that wrote its value.
ABSENT: Final = 0
DAMAGED: Final = -1

# The number of the key that has a region of its own, and the steps that write it and read it at a safe timestamp.
LONE_KEY: Final = 144
LONE_PUT: Final = "one-phase-put"
LONE_GET: Final = "safe-ts-get"
_RECENT_PUTS: Final = 100  # far more than fit between a read's timestamp and its time


class ColdKeyLedger:
    """Knows which versions each cold key may have. It takes the entries of the steps in order."""

    def __init__(self) -> None:
        self._allowed: dict[int, set[int]] = {}
        self._written: dict[int, Op] = {}  # the last successful write of each key
        self._reported: set[tuple[int, int]] = set()
        self._lone_puts: deque[Op] = deque(maxlen=_RECENT_PUTS)  # the successful ones, the newest first

    def observe(self, op: Op) -> list[FindingWithFacts]:
        """Track an invocation or completion on the cold keys; return a finding for each newly seen wrong value."""
        step = op.value
        succeeded = "ts" in op.value and op.error is None
        if step["do"] in ("put", "delete"):
            version = step["id"] if step["do"] == "put" else ABSENT
            for key in step["keys"]:
                self._allowed.setdefault(key, {ABSENT}).add(version)
                if succeeded:
                    self._allowed[key] = {version}
                    self._written[key] = op
        if not succeeded:
            return []
        if step["do"] == LONE_PUT:
            self._lone_puts.appendleft(op)
        if step["do"] == LONE_GET:
            return self._judge_lone_get(op)
        if "lost" in step:
            facts = Facts.of_message(str(step["lost"]))
            return [(CHANGED, [op.index], f"{_reader(op)} found a version without its value: {facts.message}", facts)]
        wrong = [
            (key, version)
            for key, version in enumerate(step.get("versions", ()))
            if version not in self._allowed.get(key, {ABSENT}) and (key, version) not in self._reported
        ]
        self._reported.update(wrong)
        return [self._explain(op, key, version) for key, version in wrong]

    def _judge_lone_get(self, read: Op) -> list[FindingWithFacts]:
        """Return a finding if a read of the lone key misses a write that had committed at its timestamp."""
        ts = read.value["ts"]
        version = read.value["version"]
        due = next((put for put in self._lone_puts if put.value["commit_ts"] <= ts), None)
        if due is None or version >= due.value["id"] or (LONE_KEY, version) in self._reported:
            return []
        self._reported.add((LONE_KEY, version))
        text = (
            f"{_reader(read)} found {_in_words(version)} in cold key {LONE_KEY}, at the replica's safe timestamp {ts}: "
            f"step {due.value['id']} had written the key at {due.value['commit_ts']}"
        )
        return [(CHANGED, [due.index, read.index], text, naming(LONE_KEY, at=[ts, due.value["commit_ts"]]))]

    def _explain(self, read: Op, key: int, version: int) -> FindingWithFacts:
        allowed = either([_in_words(candidate) for candidate in sorted(self._allowed.get(key, {ABSENT}))])
        text = f"{_reader(read)} found {_in_words(version)} in cold key {key}, and not {allowed}"
        if (write := self._written.get(key)) is None:
            return CHANGED, [read.index], text, naming(key)
        did = "deleted" if write.value["do"] == "delete" else "written"
        age = f"{(read.time - write.time) / SECOND:.0f} s before"
        text += f": step {write.value['id']} had {did} the key {age}"
        return CHANGED, [write.index, read.index], text, naming(key)


def _reader(read: Op) -> str:
    stores = read.value.get("stores")
    return f"the {read.value['do']} of step {read.value['id']}" + (f" at {' and '.join(stores)}" if stores else "")


def _in_words(version: int) -> str:
    return {ABSENT: "nothing", DAMAGED: "a damaged value"}.get(version, f"the value of step {version}")


def steps_of(history: History) -> list[Op]:
    """Return the invocations and completions of all operations on the cold keys."""
    return [op for op in history.nemesis_ops() if op.f == COLD_KEYS] if COLD_KEYS in history.f_names else []


def find_changed_keys(history: History) -> Iterator[Finding]:
    """Yield a finding for the first read of each cold key's version that the writes before it do not allow."""
    ledger = ColdKeyLedger()
    for op in steps_of(history):
        yield from ledger.observe(op)


def what_was_missed(steps: list[Op]) -> str:
    """Return a warning if ``steps`` never wrote the cold keys, or did not read them at the end; else empty."""
    done = [op for op in steps if "ts" in op.value and op.error is None]
    if not any(op.value["do"] == "put" for op in done):
        return f"the cold keys could not be written in {count(len(steps) // 2, 'step')}"
    if any(op.is_final for op in steps) and not any(op.is_final and "versions" in op.value for op in done):
        return "the cold keys could not be read at the end"
    return ""
