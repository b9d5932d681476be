"""The vocabulary of a program of single requests: its keys, its calls and their flags.

A step says what a client wants to do next, and not which bytes it sends. The client derives the request from the
answers that it has had, and skips a step that the protocol forbids. So any subset of a program's steps is lawful.
"""

from typing import Final

from quorumquake.harness.records.fuzz.steps import Step

ROWS: Final = "abcd"
INDEXED: Final = "a"  # the row that has an index
INDEX: Final = "x"  # the key of that index, which no client locks and which is written only together with its row
KEYS: Final = ROWS + INDEX
MOST_STEPS: Final = 400
MOST_COUNT: Final = 300  # of a step's further keys or versions

FAULTS: Final = ("held", "lost")  # the request is held back until a step ``late``; its answer is lost
MOMENTS: Final = ("at-start", "at-commit", "before-commit")  # timestamps of the client ``of``
OF_READERS: Final = ("highest", "at-latest", *MOMENTS)  # ``at-latest``: the newest timestamp of any client
FLASHBACK_IN_MEMORY: Final = "flashback with memory-locks"  # no kind, but a pair that a search can leave out
SETTINGS: Final = ("pipelined-locks", "memory-locks", "gc-rounds", "no-old-value-cache")
_MODES: Final = ("pessimistic", "pipelined", "async", "one-phase", "causal", "tight", "long-ttl")
_READS: Final = ("read-committed", "check-ts")
_LOCKS: Final = ("values", "existence", "absent", "lock-if-exists", "fair-lock", "shared-lock", "waits", "old-ts")

# The calls of a client. A step names the client in ``txn``.
OF_CLIENTS: Final = frozendict({
    "begin": (*_MODES, "fast-assertions", "strict-assertions", "replicated", "imported", *OF_READERS),
    "get": (*_READS, "commit-ts"),
    "batch-get": (*_READS, "commit-ts"),
    "scan": (*_READS, "reverse", "key-only"),
    "buffer-get": (),
    "scan-lock": (),
    "lock": (*_LOCKS, *FAULTS),
    "wake": (),
    "unlock": FAULTS,
    "lose-lock": (),
    "write": ("delete", "insert", "check", "lock-only", "long", "exists", "absent", "index"),
    "stamp": (),
    "prewrite": ("overdue", *FAULTS),
    "flush": FAULTS,
    "commit": FAULTS,
    "rollback": FAULTS,
    "heartbeat": ("pushing", *FAULTS),
    "broadcast": (),
    "status": ("expired", "probe", "cleanup", *FAULTS),
    "secondaries": FAULTS,
    "resolve": ("primary", "whole-region", "unlock-region", *FAULTS),
    "late": ("of-lock", "of-unlock", "of-prewrite", "of-decision", "of-other"),
})
# The calls of a subscriber, whose number is in ``txn``.
OF_SUBSCRIBERS: Final = frozendict({
    "subscribe": ("from-now", "filter-loop", "wide", "brief", "unforgiving", *MOMENTS),
    "unsubscribe": (),
})
RAW: Final = frozendict({
    "raw-put": ("long", "atomic", "ttl", "expiring"),
    "raw-get": ("ttl",),
    "raw-delete": ("atomic", "range"),
    "raw-scan": ("reverse", "key-only", "ranges", "checksum"),
    "raw-swap": ("absent", "outdated", "ttl"),
})
# These end a stretch of the program, and cost from a fraction of a second to many seconds.
EVENTS: Final = frozendict({
    "wait": ("unforgiving",),
    "compact": ("bottommost",),
    "safe-point": MOMENTS,
    "split": (),
    "merge": (),
    "change-leader": (),
    "restart": (),
})
OF_NOBODY: Final = frozendict({
    "set": SETTINGS,
    "tick": ("millisecond",),
    "versions": ("lock-only", "rolled-back", "delete", "long"),
    "records": ("by-start",),
    "collect": ("unforgiving", *MOMENTS),
    "flashback": ("twice", "unforgiving", *MOMENTS),
    **RAW,
    **EVENTS,
})
FLAGS_OF_CALL: Final = frozendict({**OF_CLIENTS, **OF_SUBSCRIBERS, **OF_NOBODY})
KINDS: Final = frozenset({*FLAGS_OF_CALL, *(flag for flags in FLAGS_OF_CALL.values() for flag in flags)})
# The calls in whose steps ``of`` is a number of keys or versions. In all others, it names a client.
COUNTED: Final = frozenset({"scan", "scan-lock", "lock", "write", "versions", "raw-scan"})
BASIC: Final = frozenset({"begin", "write", "prewrite", "commit", "get", "set"})  # --without cannot remove these
COMPUTED: Final = frozenset({"async", "one-phase"})  # the commits whose timestamp the store computes from its max_ts
ALONE: Final = frozenset({"safe-point", "restart"})  # these would disturb the programs that have begun


def flags_of(step: Step) -> list[str]:
    """Return the flags of a step."""
    return step.mode.split()


def further_keys(count: int) -> list[str]:
    """Return filler keys, which make a transaction large. They lie between the rows and the index."""
    return [f"m{number:03}" for number in range(count)]


def key_after(key: str) -> str:
    """Return the end of a range whose last key is one of ``KEYS``."""
    return chr(ord(key) + 1)
