"""Counts runs of the simulated cluster, none of which may have an anomaly: ``quorumquake soak``."""

from __future__ import annotations

import subprocess
from collections.abc import Sequence
from concurrent.futures import Executor
from contextlib import closing
from pathlib import Path
from typing import Final

import msgspec

from quorumquake.harness.campaigns.batch import each_done
from quorumquake.harness.campaigns.processes import processes
from quorumquake.harness.campaigns.search import RunSearch, try_run
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import ExitCode, UsageError, describe, worst_code
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import count
from quorumquake.harness.history.run_folder import read_regular, write_whole
from quorumquake.harness.run.clusters import make_cluster, why_unsupported
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.system.version import own_version
from quorumquake.nemesis.registry import ALL
from quorumquake.reports.console import as_json, say, show
from quorumquake.workloads.parts.registry import WORKLOADS

_SAVE_EVERY: Final = 100  # runs


class Tally(msgspec.Struct):
    """The totals and findings of all soak runs on one git commit.

    Attributes:
        runs: how many there were.
        operations: how many operations their clients began.
        findings: the commands that repeat the runs with an anomaly or an error.
    """

    runs: int = 0
    operations: int = 0
    findings: list[str] = []


def soak(runs: int, file: Path | None, form: str | None) -> ExitCode:
    """Carry out runs of all workloads with all faults and modes, and add them to the tally in ``file``.

    Raises:
        UsageError: the file is not a tally.
    """
    tallies = _read(file)
    tally = tallies.setdefault(_commit(), Tally())
    first = sum(each.runs for each in tallies.values())  # so that no run is repeated
    searches = _searches()
    codes = [ExitCode.VALID]
    with processes(simulated=True, patience_s=0) as executor:
        for begin in range(first, first + runs, _SAVE_EVERY):
            numbers = range(begin, min(begin + _SAVE_EVERY, first + runs))
            codes += _carry_out([_draw(searches, number) for number in numbers], executor, tally)
            if file:
                write_whole(file, msgspec.json.format(msgspec.json.encode(tallies)) + b"\n")
            say(f"{count(tally.runs, 'run')} of this commit, {len(tally.findings)} with an anomaly or an error")
            if ExitCode.INTERRUPTED in codes:
                break
    total = sum(each.runs for each in tallies.values())
    show(as_json(tallies) if form == "json" else f"{count(tally.runs, 'run')} of this commit, {total:,} of all commits")
    return worst_code(codes)


def _carry_out(specs: Sequence[RunSpec], executor: Executor, tally: Tally) -> list[ExitCode]:
    """Carry out runs, add them to the tally and print findings. Return the exit codes of findings and interruption."""
    codes = []
    try:
        with closing(each_done(try_run, specs, executor)) as done:
            for _, future in done:
                trial = future.result()
                tally.runs += 1
                tally.operations += trial.operations
                if trial.is_finding:
                    codes.append(trial.code)
                    tally.findings.append(trial.spec.command_line())
                    say(f"{trial.found}: {trial.summary}\n  repeat: {trial.spec.command_line()}")
    except KeyboardInterrupt as error:
        text, code = describe(error)
        say(text)
        codes.append(code)
    return codes


def _read(file: Path | None) -> dict[str, Tally]:
    if file is None or not file.exists():
        return {}
    try:
        return msgspec.json.decode(read_regular(file), type=dict[str, Tally])
    except (OSError, msgspec.DecodeError) as error:
        raise UsageError(f"{file} has no tally of runs: {error}") from None


def _commit() -> str:
    """Return the commit of this source code, or the version of an installed package."""
    git = ["git", "-C", str(Path(__file__).parent), "describe", "--always", "--abbrev=40", "--dirty", "--exclude=*"]
    try:
        return subprocess.run(git, capture_output=True, text=True, check=True).stdout.strip()  # noqa: S603
    except (OSError, subprocess.CalledProcessError):
        return own_version()


def _searches() -> list[RunSearch]:
    """Return a search, which draws runs, for each workload that the simulated cluster supports."""
    cluster = make_cluster(make_spec("bank"))
    possible = [name for name, workload in WORKLOADS.items() if not why_unsupported(workload, cluster)]
    return [RunSearch(make_spec(name, nemesis=ALL, seed=0), frozenset()) for name in possible]


def _draw(searches: list[RunSearch], number: int) -> RunSpec:
    return searches[number % len(searches)].draw(Streams(number)("soak"))
