"""The command: starts the cluster and the interpreters, lets the search use them, and reports what it found."""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import statistics
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec
from hypothesis.configuration import set_hypothesis_home_dir

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.build import build_program
from quorumquake.cluster.tikv.clients.client_go.interpreter import Interpreters, go_source
from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.cluster.tikv.clients.library import CLIENT_GO
from quorumquake.cluster.tikv.pd_api import PdApi, PdError
from quorumquake.harness.campaigns.batch import announce_notes
from quorumquake.harness.campaigns.fuzz.calls import SINCE, left_out
from quorumquake.harness.campaigns.fuzz.crashes import CrashTrials, shrink_crash
from quorumquake.harness.campaigns.fuzz.program_file import program_notes, read_program
from quorumquake.harness.campaigns.fuzz.search import FuzzSearch
from quorumquake.harness.campaigns.fuzz.watched import WatchedCluster, describe_exit
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.config.command_options import FUZZ, FuzzOptions
from quorumquake.harness.config.given_options import fields_of, run_fields
from quorumquake.harness.config.options import ACCESS, RUN, SERVERS, RunSpec
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError, require_names
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.steps import KINDS, Program, Trace
from quorumquake.harness.core.text import count, length
from quorumquake.harness.history.run_folder import REPORT, RunFolder, write_whole
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.run.clusters import make_cluster
from quorumquake.harness.system.signals import StopRequest
from quorumquake.reports.console import as_json, say, show
from quorumquake.reports.fuzz import FuzzFinding, FuzzResult, fuzz_text, outcomes_of, render_fuzz
from quorumquake.reports.known import draft_entry
from quorumquake.reports.many_runs import annotate_github, junit

TRACES: Final = "programs.jsonl"
_OPTIONAL: Final = KINDS - {"get", "put", "lock", "commit", "values"}


class MissingCallError(UsageError):
    """A program has a kind of step that this cluster must not get."""


def fuzz(file: Path | None, typed: Mapping[str, Any], junit_file: Path | None) -> ExitCode:
    """Search for programs that break a promise, or repeat one program; print the result and return the exit code.

    Args:
        file: the ``program.json`` of a finding to repeat; None starts a search.
        typed: the options from the command line, by name.
        junit_file: where to write the result as JUnit XML, if anywhere.
    """
    result = run_fuzz(file, typed)
    outcomes = outcomes_of(result)
    if junit_file is not None:
        write_whole(junit_file, junit(outcomes))
    annotate_github(outcomes)
    show(as_json(result) if typed.get("format") == "json" else fuzz_text(result).rstrip("\n"))
    return ExitCode(result.exit_code)


def run_fuzz(file: Path | None, typed: Mapping[str, Any], accepted: Sequence[KnownAnomaly] = ()) -> FuzzResult:
    """Repeat the program in ``file``, or search if it is None, with the ``typed`` options; write the result's folder.

    ``accepted`` stands in for the entries of ``--known`` on a machine that lacks the file.

    Raises:
        UsageError: the cluster is no real TiKV, or the file is no finding, or has a call that the cluster lacks.
        EnvironmentFailure: the cluster does not start.
    """
    options = FuzzOptions(**fields_of(FUZZ, typed))
    require_names("kind of step", options.without, _OPTIONAL)
    require_names("kind of step that depends on the version", options.vouched, SINCE)
    given = {"cluster": "docker", "time-limit": 600.0, "concurrency": 6}
    given |= {name: value for name, value in typed.items() if name in RUN or name in SERVERS}
    if parse_cluster(given["cluster"]).kind not in ("docker", "pd", "unknown"):
        raise UsageError("fuzz needs a real TiKV: give --cluster docker or --cluster pd://HOST:PORT")
    spec = RunSpec(workload="fuzz", **run_fields(given, {}) | {"nemesis": (), "client": CLIENT_GO})
    program = read_program(file) if file else None
    for note in program_notes(program) if program else ():
        say(f"{file}: {note}")
    of_cluster = {"cluster": RUN["cluster"], **ACCESS, **SERVERS}
    words = [word for name, each in of_cluster.items() if name in given for word in each.words(given[name])]
    words += FUZZ["with"].words(options.vouched or None)
    session = _FuzzSession(spec, options, words, accepted)
    say(f"repeating {file}" if file else f"fuzzing for {length(spec.time_limit_ns)}, seed {spec.seed}")
    announce_notes([session.cluster])
    session.cluster.run(session.carry_out(program))
    return session.write()


def write_result(folder: Path, result: FuzzResult) -> None:
    """Write a result into ``folder``, as JSON and as a page."""
    write_whole(folder / "fuzz.json", msgspec.json.encode(result))
    write_whole(folder / REPORT, render_fuzz(result).encode())


class _FuzzSession:
    """One use of ``quorumquake fuzz``: its cluster, interpreters, search and folder of results.

    The cluster runs in the event loop. The search runs in a thread, because Hypothesis does not await.
    """

    def __init__(self, spec: RunSpec, options: FuzzOptions, words: list[str], accepted: Sequence[KnownAnomaly]) -> None:
        self._spec = spec
        self._access = Access.of(spec)
        self._known = read_known(Path(spec.known)) if spec.known else accepted
        self._vouched = options.vouched
        self._is_ours = spec.cluster_choice.owned
        self._prefix = f"qq/fuzz/{time.time_ns():x}{secrets.token_hex(2)}/"
        self._watched = self._new_cluster(spec.concurrency)
        self.cluster: Cluster = self._watched.cluster
        self._interpreters = self._watched.interpreters
        self._folder = RunFolder.create(Path(spec.out), "fuzz", f"seed{spec.seed}")
        self._stop = StopRequest(patient=True)
        self._search = FuzzSearch(self._run, self._must_stop, say, self._keep)
        self._result = FuzzResult(spec.cluster, spec.seed, str(self._folder.path), spec.client_anomalies, words)
        self._result.left_out = dict.fromkeys(options.without, "--without")

    def _new_cluster(self, lanes: int = 1) -> WatchedCluster:
        cluster = make_cluster(self._spec)
        return WatchedCluster(cluster, Interpreters(build_program(say), self._prefix, lanes, own_cluster=self._is_ours))

    def _connect(self, watched: WatchedCluster) -> None:
        watched.interpreters.connect(watched.cluster.pd_addresses, self._access, self._folder.path / "client.log")

    async def carry_out(self, program: Program | None) -> None:
        """Repeat ``program``, or search if it is None. Shrink a crash of the search, if we can create more clusters."""
        self._loop = asyncio.get_running_loop()
        await self._use_cluster(program)
        if self._watched.crashes and program is None and self._spec.docker is not None:
            with self._stop.on_signals():
                await self._shrink_crash(self._watched.crashes[0])

    async def _use_cluster(self, program: Program | None) -> None:
        """Start the cluster, repeat ``program`` or search if it is None, then save the logs and stop the cluster."""
        try:
            await self.cluster.start(self._interpreters.borders, say)
            self._record_settings()
            await self._choose_steps(program)
            with self._stop.on_signals(), tempfile.TemporaryDirectory() as home:
                set_hypothesis_home_dir(home)  # otherwise it leaves a folder in the current one
                self._connect(self._watched)
                self._search.began = time.monotonic()
                try:
                    await asyncio.to_thread(self._work, program)
                finally:
                    await self._interpreters.close()
                    await self._resolve_locks()
                    await self.cluster.save_logs(self._folder.path / "logs")
        except BaseException:
            with contextlib.suppress(OSError):
                self._folder.path.rmdir()  # if no program has run
            raise
        finally:
            with self._stop.on_signals():
                await self.cluster.stop()

    def _record_settings(self) -> None:
        described = self.cluster.describe()
        self._result.added_settings = described.get("added_settings", [])
        self._result.overridden_settings = described.get("overridden_settings", [])
        self._result.overridden_pd_settings = described.get("overridden_pd_settings", [])

    async def _choose_steps(self, program: Program | None) -> None:
        api = PdApi(self.cluster.pd_addresses, access=self._access)
        try:
            versions = sorted({store.version for store in await api.stores() if store.state != "Tombstone"})
        except PdError as error:
            raise EnvironmentFailure(f"cannot ask PD for the versions of the stores: {error}") from None
        finally:
            await api.close()
        self._result.versions = versions
        self._result.left_out |= left_out(versions, own_cluster=self._is_ours, vouched=self._vouched)
        if program and (missing := program.kinds.intersection(self._result.left_out)):
            kind = min(missing)
            raise MissingCallError(f"the program needs {kind}, which is left out: {self._result.left_out[kind]}")

    def _work(self, program: Program | None) -> None:
        if program:
            self._search.repeat(program)
        else:
            self._search.explore(self._spec.seed, self._spec.time_limit_s, self._result.left_out)

    def _must_stop(self) -> bool:
        return self._stop.requested or bool(self._result.crashes or self._result.failure)

    def _run(self, programs: Sequence[Program]) -> list[Trace | None]:
        """Run programs from the search's thread, append their traces to ``programs.jsonl``, and return the traces."""
        traces = asyncio.run_coroutine_threadsafe(self._watched.run(programs, self._must_stop), self._loop).result()
        self._result.crashes = list(dict.fromkeys(map(describe_exit, self._watched.crashes)))
        self._result.failure = self._result.failure or self._watched.failure
        try:
            with (self._folder.path / TRACES).open("ab") as file:
                file.write(msgspec.json.Encoder().encode_lines([trace for trace in traces if trace]))
        except OSError as error:
            self._result.failure = f"cannot record the programs: {error.strerror}"
        return traces

    async def _shrink_crash(self, crash: ServerExit) -> None:
        """Add a finding with the program that causes a crash, or else a warning."""
        say(f"{crash.describe()}; looking for the program on new clusters")
        found_s = round(time.monotonic() - self._search.began, 1)
        trials = CrashTrials(self._new_cluster, self._connect)

        def crashes_of(program: Program) -> list[ServerExit]:
            crashes = asyncio.run_coroutine_threadsafe(trials.crashes_of(program), self._loop).result()
            if crashes:
                say(f"a program of {count(len(program.steps), 'step')} crashes a server")
            return crashes

        def must_stop() -> bool:
            return self._stop.requested or bool(trials.failure)

        try:
            finding = await asyncio.to_thread(shrink_crash, crash, self._watched.suspects, crashes_of, must_stop)
        finally:
            await trials.close()
        if finding:
            finding.found_s = found_s
            self._search.findings.append(finding)
            self._keep(finding)
        if trials.failure:
            self._result.warnings.append(f"shrinking the crash ended early: {trials.failure}")
        elif not finding and not self._stop.requested:
            self._result.warnings.append("none of the latest programs caused the crash again when it ran alone")

    async def _resolve_locks(self) -> None:
        """Resolve the locks of abandoned transactions, if the cluster stays."""
        if self._spec.docker is None:
            stores = GoStores(self.cluster.pd_addresses, access=self._access)
            try:
                if warning := await stores.open().resolve_left_locks(self._prefix):
                    self._result.warnings.append(warning)
            finally:
                await stores.close()

    def _keep(self, finding: FuzzFinding) -> None:
        """Write the files of a finding at once: the search may go on for hours."""
        say(f"found: {finding.signature}")
        folder = self._folder.path / f"finding-{len(self._search.findings)}"
        finding.folder = str(folder)
        with contextlib.suppress(OSError):  # writing the files says why
            folder.mkdir()
        write_whole(folder / "program.json", msgspec.json.format(msgspec.json.encode(finding.trace.program)) + b"\n")
        about = f"{finding.signature}. {finding.violation.explanation}"
        source = go_source(finding.trace, finding.violation.steps, about, own_cluster=self._is_ours)
        write_whole(folder / "main.go", source.encode())
        write_whole(folder / "known.toml", draft_entry(finding.anomaly, finding.signature).encode())

    def write(self) -> FuzzResult:
        """Return the result, and write it as JSON and as a page."""
        result = self._result
        search = self._search
        result.findings = search.findings
        result.steps = dict(sorted(search.steps.items()))
        result.drawn = search.drawn
        result.judged = search.judged
        result.interrupted = self._stop.requested
        result.took_s = round(time.monotonic() - search.began, 1)
        result.median_s = round(statistics.median(search.seconds or [0]), 3)
        result.errors = dict(self._interpreters.errors)
        if search.stuck_by_chance:
            result.warnings.append(
                f"a call stayed open in {count(search.stuck_by_chance, 'program')}, but not repeatably"
            )
        crashes_differ = len({each.likeness for each in self._watched.crashes}) > 1
        result.conclude(self._known, client_ended=self._interpreters.has_crashed, crashes_differ=crashes_differ)
        write_result(self._folder.path, result)
        return result
