"""What fb8234cf drew its rounds from, and what it stored of them. A new nemesis or field must not change a pin."""

import msgspec

from quorumquake.harness.explore.rounds import draw

SORTS = ("bank", "follow-up", "outage", "programs", "focused", "guided")
NEMESES = (
    "partition", "kill", "stop", "pause", "clock", "network", "pd", "schedule", "membership", "client-kill",
    "connection-cut", "commit-deadline", "requests", "aimed", "client-partition", "store-power-loss", "disk-stall",
    "disk-slow", "disk-full", "delay", "raft", "churn", "slow-threads", "settings", "damage",
)  # fmt: skip
OUTAGES = (
    "a store's disk hangs",
    "a store is replaced",
    "PD's disk hangs",
    "a store is cut off",
    "a store's disk is full",
    "PD's leader is replaced",
    "a store is dead",
    "a store receives nothing",
    "PD's leader is frozen",
    "a store's disk hangs until it exits",
    "PD's leader is cut off",
    "a store is frozen",
    "a store's disk crawls",
    "PD's disk is full",
    "a store sends nothing",
    "PD's disk crawls",
)


def released_fields(recipe):
    """Return the values of a recipe's released JSON fields, with the options in their printed order."""
    stored = msgspec.to_builtins(recipe)
    fields = (
        stored[name] for name in ("workload", "seed", "nemeses", "options", "workload_options", "theme", "without")
    )
    return [list(each.items()) if isinstance(each, dict) else each for each in fields]


def only_released_sorts(monkeypatch):
    """Leave later sorts out, which insert their rounds between the pinned ones."""
    released = tuple(each for each in draw.SORTS if each.name in SORTS)
    monkeypatch.setattr(draw, "SORTS", released)
