"""What each consistency model promises, in a sentence."""

from typing import Final

_LEVELS: Final = frozendict({
    "read-uncommitted": "Transactions never overwrite each other's writes in a cycle",
    "read-committed": (
        "A transaction reads only committed data, and only the last version that each other transaction wrote"
    ),
    "read-atomic": "A transaction that sees a write of another one sees all of its writes",
    "snapshot-isolation": (
        "Every transaction reads from one snapshot, and of two concurrent ones that write the same record at most one "
        "commits"
    ),
    "serializable": "The result is the same as if all transactions had run one after another, in some order",
})
_IN_SESSION: Final = "each process sees its own transactions in the order in which it ran them"
_IN_TIME: Final = "a transaction that ended before another one began comes before it"
CLAIMS: Final = frozendict({
    **{name: f"{sentence}." for name, sentence in _LEVELS.items()},
    **{f"strong-session-{name}": f"{sentence}; {_IN_SESSION}." for name, sentence in _LEVELS.items()},
    **{f"strong-{name}": f"{sentence}; {_IN_TIME}." for name, sentence in list(_LEVELS.items())[:3]},
    "transactional-causal": (
        "A transaction that sees a write of another one sees all of its writes, and all that this one and its process "
        "had seen or written before."
    ),
    "strong-transactional-causal": (
        "A transaction sees everything that was committed before it began, and with a write also all that its writer "
        "had seen."
    ),
    "strong-session-snapshot-isolation": (
        "Every transaction reads from a snapshot with everything that its own process has read or committed before, "
        "and of two concurrent ones that write the same record at most one commits."
    ),
    "strong-snapshot-isolation": (
        "Every transaction reads from a snapshot with everything that was committed before it began, "
        "and of two concurrent ones that write the same record at most one commits."
    ),
    "strict-serializable": (
        "Every transaction takes effect at one moment between its start and its end, as if all transactions ran one "
        "after another."
    ),
    "linearizable": "Every operation takes effect at one moment between its start and its end.",
    "sequential": "All operations happen in one order, which keeps the order of the operations of each process.",
    "causal": "A process that has seen a write has also seen everything that the writer had seen or written before it.",
    "eventual": "After the last write, all reads of a record return the same value, and no overwritten one.",
    "monotonic-reads": "A process never reads an older value than it has read before.",
    "monotonic-writes": "A process that sees a write also sees the earlier writes of the same writer.",
    "read-your-writes": "A process sees its own writes.",
    "writes-follow-reads": "A process that sees a write also sees what the writer had read before it.",
})
