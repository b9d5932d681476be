"""The variants that shrinking has tried on real servers, and its result."""

from typing import Any, Final

import msgspec

from quorumquake.harness.core.errors import ExitCode


class TriedVariant(msgspec.Struct, frozen=True):
    """A smaller form of a run, and how often it had the finding.

    Attributes:
        kinds: the kinds of faults that it keeps.
        changes: the options that it changes; False or an empty text leaves an option out.
        trials: the number of runs that served to select it, of which ``failed_trials`` had the finding.
        fresh: the number of runs after that, of which ``failed_fresh`` had the finding.
        folders: the folders of all its runs that had the finding.
    """

    kinds: list[str]
    changes: dict[str, Any]
    trials: int
    failed_trials: int
    fresh: int
    failed_fresh: int
    folders: list[str]


class ShrinkResult(msgspec.Struct, frozen=True):
    """The content of ``shrunk.json``.

    Attributes:
        finding: the sort of finding that counted as a failure.
        other_findings: a run folder for each other sort that occurred.
        scenario: the scenario of ``best``, as TOML.
        repeat: the command that runs the scenario.
    """

    finding: str
    best: TriedVariant
    tried: list[TriedVariant]
    other_findings: dict[str, str]
    scenario: str
    repeat: str
    exit_code: ExitCode
    schema_version: int = 1


SHRUNK: Final = "shrunk.json"
FRESH_RUNS: Final = 5  # the runs that measure a scenario after the search has selected it
ENOUGH_FAILURES: Final = 3  # this many failures in the fresh runs confirm the scenario
PROGRAM: Final = "program"  # the change that lets all ranges of a storm run the same steps
