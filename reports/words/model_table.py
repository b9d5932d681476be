"""Which consistency models hold and which are broken: as a table, and as the boundary between them."""

from collections.abc import Mapping, Sequence
from typing import Final, NamedTuple

from quorumquake.checkers.models import (
    ALL_MODELS,
    OF_REGISTERS,
    READ_COMMITTED,
    READ_UNCOMMITTED,
    SERIALIZABLE,
    SNAPSHOT_ISOLATION,
    TABLE,
    is_below,
    stronger,
    strongest_surviving,
    weakest_broken,
)
from quorumquake.checkers.register.checker import MODELS
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.verdict import Validity
from quorumquake.harness.records.results import Results

ORDERS: Final = ("any order", "by session", "in real time")  # the columns of ``checkers.models.TABLE``
# What PostgreSQL and TiDB call the levels. Other databases mean another level by "repeatable read".
# See docs/verdicts.md#consistency-models.
SQL: Final[Mapping[str, str]] = frozendict({
    READ_UNCOMMITTED: "read uncommitted",
    READ_COMMITTED: "read committed",
    SNAPSHOT_ISOLATION: "repeatable read",
    SERIALIZABLE: "serializable",
})
STATES: Final[Mapping[Validity, str]] = frozendict({True: "holds", False: "broken", "unknown": "unknown"})

NOT_PROMISED: Final = "not guaranteed"  # the state of a model that does not hold, and need not

_NAMED: Final = 3  # unknown models


class Cell(NamedTuple):
    """A model and its state: a word of ``STATES``, ``not decided`` or ``NOT_PROMISED``; empty without a model."""

    model: str
    state: str


def promised(results: Results) -> list[str]:
    """Return the models that a run must satisfy; none for a history file, which promises nothing."""
    return [model for model in (results.claim, *results.asked) if model] if results.workload else []


def _beyond(models: Mapping[str, Validity], promises: Sequence[str]) -> list[str]:
    """Return the violated consistency models whose violation breaks none of the models in ``promises``.

    The list is empty without promises.
    """
    broken = [model for model, valid in models.items() if valid is False and promises and model in ALL_MODELS]
    owed = [model for model in broken if is_below(model, promises)]
    return [model for model in broken if not any(model in stronger(required) for required in owed)]


def transaction_rows(models: Mapping[str, Validity], promises: Sequence[str] = ()) -> list[tuple[str, list[Cell]]]:
    """Return (isolation level, verdict cells) from strong to weak; empty if ``models`` has no transactional model.

    The cells are for no order, process order and real time. ``promises`` names the models that must hold.
    """
    if not any(model in models for row in TABLE.values() for model in row):
        return []
    return [
        (level, [_cell(models, model, promises) if model else Cell("", "") for model in row])
        for level, row in list(TABLE.items())[::-1]
    ]


def register_cells(models: Mapping[str, Validity], promises: Sequence[str] = ()) -> list[Cell]:
    """Return a verdict cell for each register model in ``models``, the strongest first.

    ``promises`` names the models that must hold.
    """
    return [_cell(models, model, promises) for model in OF_REGISTERS if model in models][::-1]


def _cell(models: Mapping[str, Validity], model: str, promises: Sequence[str]) -> Cell:
    if model in _beyond(models, promises):
        return Cell(model, NOT_PROMISED)
    return Cell(model, STATES[models[model]] if model in models else "not decided")


def scope_words(results: Results) -> str:
    """Say why the asked models hold although transfers are lost or the run is invalid; empty if there is no need."""
    if not any(results.models.get(model) is True for model in results.asked):
        return ""
    if lost := results.lost_in_disaster():
        return f"The models judge the times before and after the disaster separately. They ignore its cost: {lost}."
    if results.valid is False and all(results.models.get(model) is True for model in results.asked):
        return "The models judge only what the clients read and wrote. They do not cover the anomaly of this run."
    return ""


def read_levels(results: Results) -> dict[str, str]:
    """Return for each kind of read the models that it satisfies, if a workload has tested them apart."""
    levels = {verdict.checker: verdict.details[MODELS] for verdict in results.verdicts if MODELS in verdict.details}
    return {reads: boundary_words(models).get("holds", "none") for reads, models in levels.items()}


def sql_levels(models: Mapping[str, Validity]) -> dict[str, Validity]:
    """Return the verdict on each isolation level of SQL that was decided, the weakest first."""
    return {name: models[level] for level, name in SQL.items() if level in models}


def boundary(models: Mapping[str, Validity]) -> dict[str, list[str]]:
    """Return the strongest models that hold, the weakest that are broken and the unknown ones, by their state."""
    found = {
        "holds": strongest_surviving(models),
        "broken": weakest_broken(models),
        "unknown": [model for model, valid in models.items() if valid == "unknown"],
    }
    return {state: names for state, names in found.items() if names}


def boundary_words(models: Mapping[str, Validity], promises: Sequence[str] = ()) -> dict[str, str]:
    """Say which models hold, are broken or are unknown: ``{"broken": "eventual, so also linearizable"}``.

    Models are only partly ordered: ``sequential`` can hold while ``eventual`` is broken. The words name what follows.
    With ``promises``, the models that fail without breaking one of them are not ``broken``, but ``allowed``.
    """
    beyond = _beyond(models, promises)
    rest: dict[str, Validity] = {model: valid for model, valid in models.items() if model not in beyond}
    words = {state: _words(state, names, rest) for state, names in boundary(rest).items()}
    if weakest := weakest_broken(dict.fromkeys(beyond, False)):
        verbs = "was not guaranteed, and does" if len(weakest) == 1 else "were not guaranteed, and do"
        words["allowed"] = f"{listed(weakest)} {verbs} not hold"
    return words


def _words(state: str, names: list[str], models: Mapping[str, Validity]) -> str:
    if state == "unknown":
        return f"{len(names)} models" if len(names) > _NAMED else ", ".join(names)
    is_one = len(names) == 1
    alike = [model for model, valid in models.items() if valid is (state == "holds")]
    if state == "holds":
        following = [other for other in alike if any(name in stronger(other)[1:] for name in names)]
        which = "it includes" if is_one else "they include"
    else:
        following = [other for other in alike if any(other in stronger(name)[1:] for name in names)]
        which = f"include {'it' if is_one else 'one of them'}"
    if not following:
        return listed(names)
    also = listed(following) if len(following) <= _NAMED else f"the {len(following)} models that {which}"
    return f"{listed(names)}, so also {also}"
