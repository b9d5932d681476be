"""The folder of a search on real servers: the tally of its rounds, and the run folders of its findings."""

from __future__ import annotations

import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Any, Final, Literal

import msgspec

from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.verdict import AcceptedAnomaly
from quorumquake.harness.history.run_folder import RunFolder, read_json

TALLY: Final = "tally.json"
PROGRAMS: Final = "fuzz"  # stands for the workload in a round that runs the programs of ``fuzz``

Seconds = Annotated[float, msgspec.Meta(ge=0, le=1e9)]


class Recipe(msgspec.Struct, frozen=True):
    """What the search has drawn for one round.

    Attributes:
        seed: the seed of the run. It decides the settings of the stores, and the times and triggers of the faults.
        options: the drawn options of ``quorumquake run``, as a user would write them.
        workload_options: the drawn options of the workload.
        focus: the only kind of Raft fault in a focused round; otherwise empty.
    """

    workload: str
    seed: Annotated[int, msgspec.Meta(ge=0)]
    nemeses: tuple[str, ...] = ()
    options: dict[str, Any] = {}
    workload_options: dict[str, Any] = {}
    focus: str = ""

    def choices(self) -> list[str]:
        """Return the drawn options as phrases, such as ``--commit async`` and ``accounts=40``."""
        phrases = [f"(only {self.focus})"] if self.focus else []
        for name, value in self.options.items():
            if isinstance(value, bool):
                phrases.append(f"--{name}" if value else f"no --{name}")
            else:
                phrases.append(f"--{name} {value}")
        return phrases + [f"{name}={value}" for name, value in self.workload_options.items()]


class Symptom(msgspec.Struct, frozen=True):
    """A reason why a round is not valid.

    Attributes:
        name: the name of an anomaly, or ``unknown`` or ``failed``.
        signature: distinguishes symptoms of the same name, such as panics at different places.
        summary: the explanation for the user.
        program: the file in the round's folder that ``fuzz`` repeats, if a program showed the symptom.
        cluster_options: the options that ``fuzz`` needs for that.
    """

    name: str
    signature: str
    summary: str
    program: str = ""
    cluster_options: tuple[str, ...] = ()


class Round(msgspec.Struct):
    """A round that has ended.

    Attributes:
        number: its number in the search, from 1.
        code: the exit code of its run.
        testing_s: the time from its first operation to its last one.
        overhead_s: the rest of its time, for starting and stopping the cluster, and for check and report.
        reached: how often the servers did each thing that the run measured.
        faults: the number of verified faults of each kind. A trigger follows the kind: ``KIND when EVENT``.
        unverified: the nemeses of the recipe that had no verified fault.
        settings: the drawn settings of the stores, as lines of TOML.
        known: the entries of ``--known``, with the anomalies that they cover.
        folder: the name of its run folder in the folder of the search; empty if the search did not keep it.
    """

    number: int
    recipe: Recipe
    code: ExitCode
    symptoms: list[Symptom] = []
    testing_s: Seconds = 0.0
    overhead_s: Seconds = 0.0
    reached: dict[str, int] = {}
    faults: dict[str, int] = {}
    unverified: list[str] = []
    settings: list[str] = []
    known: list[AcceptedAnomaly] = []
    folder: str = ""

    @property
    def has_verdict(self) -> bool:
        """Whether the round is valid or has an anomaly."""
        return self.code in (ExitCode.VALID, ExitCode.ANOMALY)


class SearchTally(msgspec.Struct):
    """Everything that ``--resume`` needs to continue a search.

    Attributes:
        workload: the workload of all rounds; None if each round draws one.
        given: the options that the user has fixed for all rounds.
        drawn: the number of rounds that were drawn, including those that never ended.
    """

    seed: int
    workload: str | None
    given: dict[str, Any]
    drawn: int = 0
    rounds: list[Round] = []
    schema_version: Literal[1] = 1


def read_tally(folder: Path) -> SearchTally:
    """Read the tally in the folder of a search. Raise a UsageError if it is missing or damaged."""
    tally = read_json(folder / TALLY, SearchTally, "the tally of a search")
    if tally is None:
        raise UsageError(f"--resume needs the folder of a search, and {folder} has no {TALLY}")
    return tally


def write_tally(folder: Path, tally: SearchTally) -> None:
    """Write the tally atomically into the folder of its search. Raises EnvironmentFailure."""
    RunFolder.write_json(folder / TALLY, tally)


@contextmanager
def reserved(folder: Path) -> Iterator[None]:
    """Reserve the folder of a search, so that no second command overwrites its tally.

    Raises:
        UsageError: there is no such folder.
        EnvironmentFailure: another command has reserved the folder.
    """
    try:
        descriptor = os.open(folder, os.O_RDONLY | os.O_DIRECTORY)
    except OSError as error:
        raise UsageError(f"{folder} is not the folder of a search: {error.strerror}") from None
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        raise EnvironmentFailure(f"the search in {folder} is still running: wait for its end") from None
    except OSError:
        pass  # some network file systems cannot lock a folder
    try:
        yield
    finally:
        os.close(descriptor)
