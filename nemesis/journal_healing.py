"""Undoes the faults of a harness that has died, by its journal.

An entry is written before its fault is injected, so the fault may never have happened. Therefore each resource in the
journal is brought back to its normal state, which is harmless if it was normal.
"""

import asyncio
import operator
from collections.abc import Callable, Sequence
from functools import reduce
from typing import Final

import msgspec

import quorumquake.nemesis.registry  # noqa: F401 (it loads the modules of all faults, and so their effects)
from quorumquake.cluster.api import Faults
from quorumquake.harness.history.run_folder import JournalEntry
from quorumquake.harness.stored.journal import JOURNAL_ENTRY
from quorumquake.nemesis.effects import Dead, Effect, Resource
from quorumquake.nemesis.effects.base import EFFECTS

ROUNDS: Final = 2  # in the first round, other faults may still prevent the verification


class JournalHealing(msgspec.Struct):
    """The result of healing from a journal: the resources that are normal again, and a sentence for each failure."""

    undone: list[str] = []
    failures: list[str] = []


def effects_in(entry: JournalEntry) -> list[Effect]:
    """Return the effects that an entry names. Raise msgspec.ValidationError if it is damaged."""
    undo = JOURNAL_ENTRY.upgrade(dict(entry.undo))
    return msgspec.convert(undo.get("effects", []), list[reduce(operator.or_, EFFECTS.values())])


def stopped_by(entry: JournalEntry) -> list[str]:
    """Return the nodes whose servers the fault of an entry has killed or stopped. The entry must be sound."""
    effects = effects_in(entry)
    return [effect.node for effect in effects if isinstance(effect, Dead)]


async def heal_from_journal(
    entries: Sequence[JournalEntry], faults: Faults, mark_undone: Callable[[int], None]
) -> JournalHealing:
    """Undo the faults in a run's journal; return what is normal again, and a message for each failure.

    A resource is what a fault acts on, such as a process or a clock. Raises nothing but a cancellation.

    Args:
        entries: the open entries of the journal, the latest first (``harness.history.run_folder.open_entries``).
        faults: the cluster's interface for faults. It need not know what was in force.
        mark_undone: called with the id of each entry whose resources are all normal again (``Journal.undone``).
    """
    healing = JournalHealing()
    effects_on: dict[Resource, list[Effect]] = {}
    resources_of: dict[int, list[Resource]] = {}
    for entry in entries:
        try:
            effects = effects_in(entry)
        except msgspec.ValidationError as error:
            healing.failures.append(f"journal entry {entry.id} ({entry.fault}) cannot be read: {error}")
            continue
        resources_of[entry.id] = [effect.resource for effect in effects]
        for effect in effects:
            effects_on.setdefault(effect.resource, []).append(effect)
    not_normal = await _reset_all(effects_on, faults, healing)
    for entry_id, resources in resources_of.items():
        if not_normal.isdisjoint(resources):
            try:
                mark_undone(entry_id)
            except Exception as error:  # noqa: BLE001 (the fault itself is undone)
                healing.failures.append(f"journal entry {entry_id} is undone, but cannot be marked so: {error}")
    return healing


async def _reset_all(
    effects_on: dict[Resource, list[Effect]], faults: Faults, healing: JournalHealing
) -> set[Resource]:
    """Undo the faults on each resource, such as a process or a clock; return those not verified to be normal.

    Retry after failures, and record the outcomes in ``healing``.
    """
    problems = dict.fromkeys(sorted(effects_on, key=lambda resource: effects_on[resource][-1].stage), "")
    for _ in range(ROUNDS):
        for resource in list(problems):
            effect = effects_on[resource][-1]
            try:
                async with asyncio.timeout(effect.timeout_s):
                    evidence = await effect.reset(faults, effects_on[resource])
            except TimeoutError:
                problems[resource] = f"it took more than {effect.timeout_s:g} s"
            except Exception as error:  # noqa: BLE001 (the other resources must be reset all the same)
                problems[resource] = f"{type(error).__name__}: {error}"
            else:
                if evidence.verified:
                    del problems[resource]
                else:
                    problems[resource] = f"not verified to be normal again: {evidence.measured}"
    healing.undone += [" ".join(resource) for resource in effects_on if resource not in problems]
    healing.failures += [f"{' '.join(resource)}: {problem}" for resource, problem in problems.items()]
    return set(problems)
