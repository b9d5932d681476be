"""Draws scenarios from a seed, as a person might write them: any target, overlaps, orders, links and disks."""

import json
import random
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.run.scenario import read_scenario

PDS = ("pd1", "pd2", "pd3")
STORES = ("kv1", "kv2", "kv3", "kv4", "kv5")
SERVERS = (*PDS, *STORES)
ZONES = ("a", "b", "c")
ROLES = ("pd-leader", "pd-follower", "region-leader", "most-leaders")  # each is looked up when its fault begins
KINDS = ("kill", "pause", "partition", "delay", "network", "disk-latency")
CHEAP = {"workload": "bank", "rate": 4, "concurrency": 2, "zones": ",".join(ZONES)}

type Step = dict[str, Any]  # a table of ``faults``; ``at`` and ``for`` are in seconds


class Drawn(NamedTuple):
    """The options and the steps of a scenario."""

    options: Mapping[str, Any]
    steps: Sequence[Step]

    @property
    def text(self) -> str:
        """The scenario as TOML."""
        tables = (", ".join(f"{key} = {json.dumps(value)}" for key, value in step.items()) for step in self.steps)
        options = "".join(f"{key} = {json.dumps(value)}\n" for key, value in self.options.items())
        return f"scenario = 1\n{options}faults = [\n{''.join(f'  {{ {table} }},\n' for table in tables)}]\n"

    def spec(self, folder: Path) -> RunSpec:
        """Write the scenario into this folder, and read it as ``run --scenario`` does."""
        (path := folder / "drawn.toml").write_text(self.text)
        return read_scenario(path, {}).spec


def draw_scenario(
    seed: int, *, kinds: Sequence[str] = KINDS, unit_s: float = 0.5, options: Mapping[str, Any] = CHEAP
) -> Drawn:
    """Draw two to five steps. Their times are small multiples of ``unit_s``, so that they often touch or overlap."""
    draws = random.Random(seed)
    favourites = draws.sample(SERVERS, 3)  # most steps aim at these, so that they meet
    steps: list[Step] = []
    for number in range(draws.randint(2, 5)):
        step: Step = {"name": f"s{number}", "kind": draws.choice(kinds), "for": draws.randint(2, 7) * unit_s}
        earlier = draws.choice(steps)["name"] if steps and draws.random() < 0.35 else None
        if earlier:
            step |= {draws.choice(("after", "with")): earlier, "at": draws.randint(0, 2) * unit_s}
        else:
            step["at"] = draws.randint(1, 8) * unit_s
        if draws.random() < 0.15:
            step["repeat"] = 2
        step["on"] = earlier if earlier and draws.random() < 0.5 else _target(draws, favourites, "zones" in options)
        steps.append(step | _parameters(draws, step, favourites))
    return Drawn({"seed": seed, **options}, steps)


def _target(draws: random.Random, favourites: Sequence[str], has_zones: bool) -> str | list[str]:
    groups = ["stores", "pds", *(f"zone={zone}" for zone in ZONES if has_zones)]
    ways = (
        draws.choice(favourites),
        draws.sample(favourites, 2),
        draws.choice(ROLES),
        draws.choice(groups),
        [draws.choice(ROLES[::2]), draws.choice(favourites)],
    )
    return draws.choices(ways, (8, 4, 4, 3, 1))[0]


def _parameters(draws: random.Random, step: Step, favourites: Sequence[str]) -> Step:
    kind, found = step["kind"], {}
    if kind in ("delay", "disk-latency") or (kind == "network" and draws.random() < 0.4):
        found["delay_ms"] = draws.choice((5, 20, 50, 100))
    if kind == "network":
        found["loss_ppm"] = draws.choice((1_000, 50_000, 300_000))
    if kind in ("partition", "delay", "network"):
        if draws.random() < 0.4:
            found["to"] = draws.choice((list(favourites), "stores", "pds", "clients"))
        if draws.random() < 0.4:
            found["direction"] = draws.choice(("both", "both", "in", "out"))
    return found
