"""The consistency models, from weak to strong.

The models of transactions form a grid. Its rows are Adya's levels (*Weak Consistency*, 1999): each level forbids
certain cycles of the dependency graph. Its columns add an order that a cycle may use as well: none, the order of each
process (``strong-session-``), or real time (``strong-``). Snapshot isolation is generalised SI, in which snapshots may
be old, so serializability implies it. The relations between models follow Crooks and others (PODC 2017), Viotti and
Vukolić (*Consistency in non-transactional distributed storage systems*, 2016), and Elle.
"""

from collections.abc import Collection, Iterable, Mapping
from typing import Final

from quorumquake.harness.core.errors import UsageError, unknown_name
from quorumquake.harness.core.verdict import Validity, worst

READ_UNCOMMITTED: Final = "read-uncommitted"
READ_COMMITTED: Final = "read-committed"
SNAPSHOT_ISOLATION: Final = "snapshot-isolation"
SERIALIZABLE: Final = "serializable"
READ_ATOMIC: Final = "read-atomic"
SESSION_READ_ATOMIC: Final = "strong-session-read-atomic"
STRONG_READ_ATOMIC: Final = "strong-read-atomic"
TRANSACTIONAL_CAUSAL: Final = "transactional-causal"
STRONG_TRANSACTIONAL_CAUSAL: Final = "strong-transactional-causal"
SESSION_SNAPSHOT_ISOLATION: Final = "strong-session-snapshot-isolation"
STRONG_SNAPSHOT_ISOLATION: Final = "strong-snapshot-isolation"
SESSION_SERIALIZABLE: Final = "strong-session-serializable"
STRICT_SERIALIZABLE: Final = "strict-serializable"

LINEARIZABLE: Final = "linearizable"
SEQUENTIAL: Final = "sequential"
CAUSAL: Final = "causal"
EVENTUAL: Final = "eventual"
MONOTONIC_READS: Final = "monotonic-reads"
MONOTONIC_WRITES: Final = "monotonic-writes"
READ_YOUR_WRITES: Final = "read-your-writes"
WRITES_FOLLOW_READS: Final = "writes-follow-reads"

# The grid: rows are levels, columns orders, each from weak to strong.
LEVELS: Final = (READ_UNCOMMITTED, READ_COMMITTED, SNAPSHOT_ISOLATION, SERIALIZABLE)
ORDERS: Final = ("", "process", "realtime")
GRID: Final = (
    (READ_UNCOMMITTED, "strong-session-read-uncommitted", "strong-read-uncommitted"),
    (READ_COMMITTED, "strong-session-read-committed", "strong-read-committed"),
    (SNAPSHOT_ISOLATION, SESSION_SNAPSHOT_ISOLATION, STRONG_SNAPSHOT_ISOLATION),
    (SERIALIZABLE, SESSION_SERIALIZABLE, STRICT_SERIALIZABLE),
)
# Two levels between the second and the third row of the grid say which writes a transaction must see, and need no
# search for cycles of any kind. Causal consistency includes the order of each process, so it has no first column.
VISIBILITY: Final[tuple[tuple[str | None, ...], ...]] = (
    (READ_ATOMIC, SESSION_READ_ATOMIC, STRONG_READ_ATOMIC),
    (None, TRANSACTIONAL_CAUSAL, STRONG_TRANSACTIONAL_CAUSAL),
)
VISIBLE: Final = tuple(model for row in VISIBILITY for model in row if model)
# All levels of transactions by their name, from weak to strong; None where a level has no model for an order.
TABLE: Final[Mapping[str, tuple[str | None, ...]]] = frozendict({
    **dict(zip(LEVELS[:2], GRID[:2], strict=True)),
    **dict(zip((READ_ATOMIC, TRANSACTIONAL_CAUSAL), VISIBILITY, strict=True)),
    **dict(zip(LEVELS[2:], GRID[2:], strict=True)),
})
TRANSACTIONAL: Final = tuple(model for row in TABLE.values() for model in row if model)
OF_REGISTERS: Final = (
    EVENTUAL,
    MONOTONIC_READS,
    MONOTONIC_WRITES,
    READ_YOUR_WRITES,
    WRITES_FOLLOW_READS,
    CAUSAL,
    SEQUENTIAL,
    LINEARIZABLE,
)


def _of_table() -> dict[str, tuple[str, ...]]:
    """Map each model in ``TABLE`` to the next stronger models: by isolation level, and by order."""
    found: dict[str, tuple[str, ...]] = {}
    above: tuple[str | None, ...] = (None, None, None)
    for row in reversed(TABLE.values()):
        right = (*row[1:], None)
        found |= {
            model: tuple(filter(None, both))
            for model, *both in zip(row, above, right, strict=True)
            if model is not None
        }
        above = tuple(model or before for model, before in zip(row, above, strict=True))
    return found


# For each model the next stronger ones.
_STRONGER: Final[Mapping[str, tuple[str, ...]]] = frozendict(_of_table()) | {
    **dict.fromkeys((MONOTONIC_READS, MONOTONIC_WRITES, READ_YOUR_WRITES, WRITES_FOLLOW_READS), (CAUSAL,)),
    CAUSAL: (SEQUENTIAL,),
    SEQUENTIAL: (LINEARIZABLE,),
    EVENTUAL: (LINEARIZABLE,),
    LINEARIZABLE: (),
}


def stronger(model: str) -> list[str]:
    """Return the model and all models that imply it, weaker ones first."""
    found = [model]
    for weaker in found:
        found += [above for above in _STRONGER[weaker] if above not in found]
    return found


def is_below(model: str, asked: Collection[str]) -> bool:
    """Return whether ``model`` is among the models in ``asked``, or weaker than one of them."""
    return any(above in asked for above in stronger(model))


ALL_MODELS: Final = tuple(_STRONGER)


# Names that others use in several ways, and ours for what they mean.
AMBIGUOUS: Final[Mapping[str, str]] = frozendict({
    "repeatable-read": f"PostgreSQL and TiDB mean {SNAPSHOT_ISOLATION} by it, Adya and Elle {SERIALIZABLE}",
})


def is_model(name: str) -> bool:
    """Return whether there is a model of this name."""
    return name in _STRONGER


def require_known(names: Iterable[str]) -> None:
    """Raise a UsageError if a value of ``--model`` is not the name of a model."""
    for name in names:
        if name in AMBIGUOUS:
            raise UsageError(f"--model {name} has several meanings: {AMBIGUOUS[name]}")
        if not is_model(name):
            raise unknown_name("model", name, ALL_MODELS)


def closed(models: Mapping[str, Validity]) -> dict[str, Validity]:
    """Add what follows: if a model is broken, so are the stronger ones; if it holds, so do the weaker ones.

    Raises:
        ValueError: a model that holds is stronger than one that is broken.
    """
    found: dict[str, Validity] = dict(models)
    for model in models:
        if models[model] is False:
            found |= {above: False for above in stronger(model) if above in models}
    for model in models:
        if any(found[above] is True for above in stronger(model) if above in models):
            if found[model] is False:
                raise ValueError(f"{model} cannot be broken if a stronger model holds")
            found[model] = True
    return found


def weakest_broken(models: Mapping[str, Validity]) -> list[str]:
    """Return the broken models that imply no other broken one."""
    broken = [model for model, valid in models.items() if valid is False]
    return [model for model in broken if not any(model in stronger(other)[1:] for other in broken)]


def strongest_surviving(models: Mapping[str, Validity]) -> list[str]:
    """Return the models that hold and that no other such model implies."""
    holding = [model for model, valid in models.items() if valid is True]
    return [model for model in holding if not any(other in stronger(model)[1:] for other in holding)]


def together(verdicts: Iterable[Mapping[str, Validity]]) -> dict[str, Validity]:
    """Merge the answers of several checkers for each model: false counts most, unknown least."""
    found: dict[str, Validity] = {}
    for models in verdicts:
        for model, valid in models.items():
            if valid is False or found.get(model, "unknown") == "unknown":
                found[model] = valid
    return found


def answer(models: Mapping[str, Validity], asked: Iterable[str]) -> Validity:
    """Merge the answers for the requested models as false > unknown > true."""
    return worst(models.get(model, "unknown") for model in asked)
