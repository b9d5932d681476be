"""Says how the conditions of two sets of runs differ: their scenarios, their options, their servers' settings."""

from collections.abc import Iterator, Sequence
from typing import Final

import msgspec

from quorumquake.harness.config.options import ACCESS, CLIENT, KEPT_DATA, LABELS, RUN, SERVERS, RunSpec
from quorumquake.harness.config.public_options import public_value
from quorumquake.harness.core.credentials import without_secrets
from quorumquake.harness.core.record import convert_or
from quorumquake.harness.core.text import abridged, count, duration, listed, printable
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.stored.own_code import IMAGES
from quorumquake.harness.stored.spec import read_description
from quorumquake.nemesis.step_checks import order_words

# Options that may differ: they name the release, do not change what a run does, or are noted by their effect.
FREE: Final = frozenset(
    {"cluster", "version", "tidb-version", *IMAGES, "subnet", "seed", "out", "trace-url", "upgrade-to", *ACCESS}
    | {"debug-info", *KEPT_DATA, *LABELS}
)
TESTS: Final = frozenset({"nemesis", "workload-opt"})  # runs that differ in these options are different tests
_SHOWN: Final = 3  # the most differences that a note lists for each side
_LENGTH: Final = 120  # the most characters of one difference


class _Described(msgspec.Struct):
    """The description of a cluster in Docker.

    Attributes:
        settings: lines of TOML by role; ``own_settings`` has those of single servers.
        loads_debug_info: whether the stores' image has debug information, and they have kept it.
    """

    settings: dict[str, list[str]] = {}
    own_settings: list[str] = []
    loads_debug_info: bool = False


def other_scenarios(a: Sequence[RunSpec], b: Sequence[RunSpec]) -> list[str]:
    """Return a sentence if the written faults or rates differ, and one if the written operations do."""
    notes = _only_in("their scenarios", *({step for spec in side for step in _written_steps(spec)} for side in (a, b)))
    of_a, of_b = ({msgspec.json.encode(spec.operations) for spec in side} for side in (a, b))
    return notes + (["The runs differ in the operations of their scenarios."] if of_a != of_b else [])


def _written_steps(spec: RunSpec) -> Iterator[str]:
    for change in spec.rates:
        yield f"a rate of {change.rate:g} a second from {duration(change.at)} on"
    if spec.faults is None:
        yield "faults that were drawn from the seed"
    for fault in spec.faults or ():
        lasting = f" for {duration(fault.duration)}" if fault.duration else ""
        plan = ", ".join(f"{name} {value}" for name, value in sorted(fault.plan.items()))
        plan = ", ".join(filter(None, [plan, *order_words(fault)]))
        yield f"{fault.kind} at {duration(fault.start)}{lasting}{f' ({plan})' if plan else ''}"


def other_settings(a: Sequence[RunFolder], b: Sequence[RunFolder]) -> list[str]:
    """Return a sentence if the servers had other settings. A file may have changed although its name has not."""
    of_a, of_b = ({line for folder in side for line in _settings(folder)} for side in (a, b))
    return _only_in("the settings of their servers", of_a, of_b) if of_a and of_b else []


def other_debug_info(a: Sequence[RunFolder], b: Sequence[RunFolder]) -> list[str]:
    """Return a sentence if the stores of one side loaded debug information more often, which slows each restart."""
    in_a, in_b = (sum(_described(folder).loads_debug_info for folder in side) for side in (a, b))
    loaded = f"The stores loaded debug information in {in_a} of {count(len(a), 'run')} of A, and in {in_b} of {len(b)}"
    note = f"{loaded} of B. That slows each restart; give both sides --debug-info drop."
    return [] if in_a * len(b) == in_b * len(a) else [note]


def _described(folder: RunFolder) -> _Described:
    return convert_or(read_description(folder), _Described, _Described())


def _settings(folder: RunFolder) -> list[str]:
    found = _described(folder)
    of_roles = [f"{role}: {line}" for role, lines in found.settings.items() for line in lines]
    return without_secrets([*of_roles, *found.own_settings])


def _only_in(what: str, of_a: set[str], of_b: set[str]) -> list[str]:
    parts = []
    for side, only in (("A", sorted(of_a - of_b)), ("B", sorted(of_b - of_a))):
        if differences := [printable(difference, _LENGTH) for difference in only]:
            parts.append(f"only {side} has {listed(abridged(differences, _SHOWN))}")
    return [f"The runs differ in {what}: {'; '.join(parts)}."] if parts else []


def other_options(a: Sequence[RunSpec], b: Sequence[RunSpec]) -> list[str]:
    """Return a sentence for each option that differs between two sets of runs.

    Skip options that are expected to differ, such as the version, the images, the seed and the faults.
    """
    notes: list[str] = []
    of_a, of_b = (sorted({spec.library.title if spec.library else spec.client for spec in side}) for side in (a, b))
    has_drivers = any(spec.library for spec in (*a, *b))
    if has_drivers and of_a != of_b:
        notes.append(f"The runs differ in their client library: A has {listed(of_a)}, and B has {listed(of_b)}.")
    for table, of in ((RUN, lambda spec: spec), (SERVERS, lambda spec: spec.docker)):
        for name, option in table.items():
            if name in FREE | TESTS or (table is SERVERS and name in RUN) or (has_drivers and name in CLIENT):
                continue
            values = [
                listed(sorted({" ".join(option.words(getattr(of(spec), option.field, None))) for spec in side}))
                for side in (a, b)
            ]
            if values[0] != values[1]:
                before, after = (value or f"no --{name}" for value in values)
                notes.append(f"The runs differ in an option: A has {before}, and B has {after}.")
    files_a, files_b = ({text for spec in side for text in _file_contents(spec)} for side in (a, b))
    return notes + (["The runs differ in the content of a file for their workload."] if files_a != files_b else [])


def _file_contents(spec: RunSpec) -> list[str]:
    return [value for value in public_value("workload-opt", spec.workload_options).values() if "\n" in str(value)]
