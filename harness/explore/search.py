"""What all searches of ``explore`` share, whether simulated or on real servers: folder, limits and output."""

import math
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from quorumquake.harness.campaigns.loop import UNLIMITED, Limits
from quorumquake.harness.campaigns.processes import is_stopping
from quorumquake.harness.campaigns.tally import reserved
from quorumquake.harness.config.cluster_choice import NEW_IN_DOCKER, SIMULATED
from quorumquake.harness.config.command_options import EXPLORE, ExploreOptions
from quorumquake.harness.config.given_options import fields_of
from quorumquake.harness.config.options import RUN
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError, describe
from quorumquake.harness.history.run_folder import RunFolder, make_latest_beside
from quorumquake.harness.stored.searches import PROGRAMS, RUNS_IN_MEMORY, followed, kind_of_search
from quorumquake.reports.document.model import Document
from quorumquake.reports.document.publish import publish
from quorumquake.reports.terminal.console import say


class Search(ExitStack):
    """One call of ``explore``. Its block reserves the folder of the search.

    Args:
        typed: the options from the command line, by name.
        junit: where to write the findings as JUnit XML, if anywhere.

    Attributes:
        folder: the folder of ``--resume``, or else None until ``create_folder``.
        stops: an exit code for each reason why the search ended early.
    """

    def __init__(self, typed: Mapping[str, Any], junit: Path | None) -> None:
        super().__init__()
        self.options = ExploreOptions(**fields_of(EXPLORE, typed))
        self.folder = followed(self.options.resume) if self.options.resume else None
        self.stops: list[ExitCode] = []
        self._out = Path(typed.get("out", RUN["out"].default))
        self._junit = junit
        if self.folder:
            self.enter_context(reserved(self.folder))

    def limits(self, usual: Limits) -> Limits:
        """Return the user's limits, or the ``usual`` ones if the user gave none."""
        options = self.options
        given = Limits(options.runs or math.inf, options.time_limit_s or math.inf, options.until_found)
        return usual if given == UNLIMITED else given

    def create_folder(self, seed: int) -> Path:
        """Return the folder. For a new search, create it, and point ``latest`` to it. Raises EnvironmentFailure."""
        if self.folder is None:
            folder = RunFolder.create(self._out, "explore", f"seed{seed}").path
            make_latest_beside(folder)
            self.enter_context(reserved(folder))
            self.folder = folder
        return self.folder

    def carry_out(self, trials: Callable[[], bool]) -> bool:
        """Call ``trials``, which returns whether a signal came. Record why they ended early, and return the same."""
        try:
            is_interrupted = trials()
        except (EnvironmentFailure, OSError) as error:
            say(describe(error)[0])
            self.stops.append(ExitCode.ENVIRONMENT)
            is_interrupted = is_stopping()
        if is_interrupted:
            self.stops.append(ExitCode.INTERRUPTED)
        return is_interrupted

    def publish(self, document: Document, summary: object) -> ExitCode:
        """Print the document, or ``summary`` as JSON, and return the exit code."""
        json = summary if self.options.format == "json" else None
        return publish(document, json=json, details=self.options.details, junit=self._junit)


def cluster_to_continue(folder: Path, typed: str | None) -> str:
    """Return the cluster on which ``explore`` continues a search. Raise a UsageError if ``typed`` names another."""
    kind = kind_of_search(folder)
    if kind == PROGRAMS:
        raise UsageError(f"{folder} has a search for programs: continue it with `quorumquake fuzz --resume`")
    cluster = SIMULATED if kind == RUNS_IN_MEMORY else NEW_IN_DOCKER
    if kind and typed not in (None, cluster):
        raise UsageError(f"--cluster differs from the search in {folder}: omit it, or begin a new search")
    return cluster
