"""The gate file of a qualification: the shipped one, and the table ``[qualify]``."""

from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec
import tomlkit
from msgspec.structs import replace

from quorumquake.harness.config.command_options import QUALIFY
from quorumquake.harness.config.option_types import SEEDS
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.gate.file import GateFile, read_gate
from quorumquake.harness.records.drill.table import FAILURES

SHIPPED: Final = Path(__file__).with_name("plan.toml")
_WRITTEN: Final = "qualification.toml"


class Further(msgspec.Struct, frozen=True, rename="kebab"):
    """The table ``[qualify]``; ``plan.toml`` explains its keys."""

    present: str = msgspec.field(default="", name="from")
    deep: list[str] = []
    guarantees: list[str] = []
    rows: list[str] = []
    workloads: list[str] = []
    past_bugs: list[str] = []
    more_seeds: Annotated[int, msgspec.Meta(ge=0, le=100)] = 0


def read_further(gate: GateFile) -> Further:
    """Return the table ``[qualify]`` of a gate. Raise a UsageError if it is wrong, or does not suit the gate."""
    if gate.versions or gate.lockstep is not None or "versus" in (gate.drill or {}):
        raise UsageError(
            "a qualification has no versions, [lockstep] or versus: write version below [options], and from below "
            "[qualify]"
        )
    if not gate.workloads:
        raise UsageError("a qualification needs at least one entry in workloads")
    table = {key.replace("_", "-"): value for key, value in (gate.qualify or {}).items()}
    require_names("key", table, Further.__struct_encode_fields__, "[qualify]: ")
    with UsageError.wrapping(msgspec.ValidationError, "[qualify]"):
        further = msgspec.convert(table, Further)
    if further.present:
        QUALIFY["from"].read(further.present, "[qualify]: ")
    return further


def shipped_gate(typed: Mapping[str, Any], limits: Sequence[str] = (), scenarios: Sequence[Path] = ()) -> GateFile:
    """Return the shipped plan with the options of the command. A row that a limit names becomes required."""
    gate = read_gate(SHIPPED)
    assert gate.drill is not None
    assert gate.qualify is not None
    own = {"upgrade", *(file.stem for file in scenarios)}
    named = [row for text in limits if (row := DrillLimit.read(text).failure) in FAILURES and row not in own]
    drill = {
        "only": list(dict.fromkeys([*gate.drill["only"], *named])),
        "limits": list(dict.fromkeys([*gate.drill["limits"], *limits])),
        "scenario": tuple(scenarios),
    }
    return replace(
        gate,
        budget=f"{typed['budget']:f}s" if "budget" in typed else gate.budget,
        seeds=str(typed.get("seed", gate.seeds)),
        drill=drill,
        qualify=gate.qualify | {"from": typed.get("from", "")},
    )


def seeds_of(gate: GateFile) -> Sequence[int]:
    """Return the seeds of the required runs. Raises UsageError."""
    return SEEDS.read(gate.seeds or "1", "seeds")


def lacking_in(gate: GateFile) -> list[str]:
    """Return what the shipped plan requires, and this gate does not. The page must not hide an easier plan."""

    def required(plan: GateFile) -> list[str]:
        faults = [name.strip() for names in plan.nemesis for name in names.split(",")]
        only = (plan.drill or {}).get("only", ["all"] if plan.drill and not plan.drill.get("scenario") else [])
        rows = only.split(",") if isinstance(only, str) else only
        return [
            *(f"the workload {name}" for name in plan.workloads),
            *(f"the fault {name}" for name in (("partition", "kill", "clock") if "all" in faults else faults)),
            *(f"the row {name}" for name in (FAILURES if "all" in rows else rows)),
            *(["a deep run"] if read_further(plan).deep else []),
        ]

    own = required(gate)
    return [phrase for phrase in required(read_gate(SHIPPED)) if phrase not in own]


def write_gate(typed: Mapping[str, Any], folder: Path) -> str:
    """Write the shipped plan with these options to ``folder``; return the next steps. Raises UsageError."""
    path = folder / _WRITTEN
    if path.exists():
        raise UsageError(f"{path.name} exists already: remove it, or run this command in another folder")
    plan: Any = tomlkit.parse(SHIPPED.read_text(encoding="utf-8"))
    plan["options"].update({name: typed[name] for name in typed if name not in QUALIFY})
    plan["qualify"]["from"] = typed.get("from", "")
    if seconds := typed.get("budget"):
        plan["budget"] = f"{seconds:.10g}s" if seconds % 60 else f"{seconds / 60:.0f}m"
    path.write_text(tomlkit.dumps(plan), encoding="utf-8")
    return f"""\
{path.name} has the plan. Add your limits and scenarios, and then try it:

    quorumquake gate {path.name} --dry-run
    quorumquake gate {path.name}"""
