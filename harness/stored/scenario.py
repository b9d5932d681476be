"""The scenarios that a run has saved. What a person has written gets no step: the manual says what it means."""

from typing import Any, Final

from quorumquake.harness.stored.formats import Content, Format, Step
from quorumquake.harness.system.version_numbers import version_numbers

_FORMER_HEADER: Final = b"# Repeat this run: quorumquake run --scenario FILE"  # up to 0.7.0
_AMOUNTS: Final = frozendict({
    "network": ("loss_ppm", "delay_ms", "duplicate_ppm", "kbit"),
    "clock-skew": ("offsets_ms",),
    "clock-drift": ("ppm",),
})


def name_other_side(plan: Content) -> None:
    """Up to 0.7.0, ``direction = "both"`` without ``to`` spared the clients, and the links among the targets."""
    if plan.get("direction") == "both":
        plan.setdefault("to", "others")


def _name_other_sides(scenario: Content) -> None:
    for table in scenario["faults"]:
        name_other_side(table)


def _drop_idle_faults(scenario: Content) -> None:
    """Up to 0.7.0, a run accepted faults that change nothing. Other steps may follow one with a name, so that stays."""
    scenario["faults"] = [table for table in scenario["faults"] if "name" in table or not _is_idle(table)]


def _is_idle(table: Content) -> bool:
    amounts: list[Any] = [table[key] for key in _AMOUNTS.get(str(table.get("kind")), ()) if key in table]
    return bool(amounts) and not any(any(amount) if isinstance(amount, list) else amount for amount in amounts)


_SAVED: Final = Format("a scenario", Step(1, _name_other_sides), Step(2, _drop_idle_faults))


def upgrade_scenario(content: Content, data: bytes) -> bool:
    """Bring the content of a file up to date if a release before 0.8.0 has saved it, and return whether one has."""
    recorded, tables = content.get("recorded"), content.get("faults")
    by = version_numbers(str(recorded.get("by"))) if isinstance(recorded, dict) else ()
    is_older = data.startswith(_FORMER_HEADER) or () < by < (0, 8)
    if is_older and isinstance(tables, list) and all(isinstance(table, dict) for table in tables):
        _SAVED.upgrade(content)
    return is_older
