"""``spec.json`` of a run. Its ``schema_version`` is the format of the run folder, which no step changes."""

from typing import Any, Final

from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.stored.formats import Content, Format, Step
from quorumquake.harness.stored.scenario import name_other_side
from quorumquake.harness.stored.sentences import says_debug_info_was_kept


def _move_mode_of_spec(spec: Content) -> None:
    """The bank of the first release had the workload option ``mode``, which is ``--locks`` today."""
    if spec.get("workload") == "bank" and "mode" in spec.get("workload_options", ()):
        spec["locks"] = spec["workload_options"].pop("mode")
        spec["command"] = spec.get("command", "").replace("--workload-opt mode=", "--locks ")


def _only_report(spec: Content) -> None:
    """In runs up to 0.6.0, broken rules and leaks fail the run only on request."""
    spec["only_reports"] = True


def _name_other_sides(spec: Content) -> None:
    for holder in (spec, *spec.get("rows", ())):
        for fault in holder.get("faults") or ():
            name_other_side(fault.get("plan", {}))


def _name_capabilities(spec: Content) -> None:
    """Runs up to 0.7.0 show only by their options which capabilities took part."""
    switches = {"backups": "backups", "drill": "drill", "feed": "change_feed", "lab": "lab", "upgrade": "upgrade_to"}
    of_workload = [name for name in ("storm", "table") if spec.get("workload") == name]
    spec["capabilities"] = [*(name for name, switch in switches.items() if spec.get(switch)), *of_workload]


def _derive_loads_debug_info(spec: Content) -> None:
    """Runs up to 0.7.0 say only in words whether their stores loaded debug information."""
    match spec.get("description"):
        case {"debug_info": str(fact)} as description:
            description.setdefault("loads_debug_info", says_debug_info_was_kept(fact))


SPEC_FILE: Final = Format(
    "the spec of a run",
    Step(1, _move_mode_of_spec),
    Step(2, _only_report, unless="only_reports"),
    Step(3, _name_other_sides, unless="keeps_targets"),
    Step(4, _name_capabilities, unless="capabilities"),
    Step(5, _derive_loads_debug_info),
)


def spec_content(folder: RunFolder) -> Content:
    """Return the content of a run's ``spec.json``; empty if the file is missing or damaged."""
    return SPEC_FILE.read_if_sound(folder.spec, Content) or {}


def read_description(folder: RunFolder) -> Any:
    """Return the cluster's description (versions, addresses) from a run's ``spec.json``; None if it is unreadable."""
    return spec_content(folder).get("description")
