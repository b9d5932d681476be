"""The drill's own rows. Each is a scenario in this folder, with faults and no options."""

import functools
import tomllib
from pathlib import Path
from typing import Final

from quorumquake.harness.records.drill.written import WrittenRow
from quorumquake.nemesis.scenario_faults import read_faults

OWN_ROWS: Final = frozendict({path.stem: path for path in sorted(Path(__file__).parent.glob("*.toml"))})


@functools.cache
def own_row(name: str) -> WrittenRow:
    """Return one of ``OWN_ROWS``."""
    content = tomllib.loads(OWN_ROWS[name].read_text(encoding="utf-8"))
    faults = read_faults(content["faults"], [name] * len(content["faults"]), None)
    return WrittenRow(name, content["title"], faults, content.get("scaled", False))
