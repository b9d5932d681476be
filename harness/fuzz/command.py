"""``quorumquake fuzz``: begins or continues a search, or repeats one program, and prints the result."""

import contextlib
import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from quorumquake.cluster.tikv.clients.library import CLIENT_GO
from quorumquake.cluster.tikv.releases import CALLS_SINCE, REQUESTS_SINCE
from quorumquake.harness.campaigns.announcements import announce_notes
from quorumquake.harness.campaigns.tally import continued, reserved, with_release
from quorumquake.harness.check.known_file import read_known
from quorumquake.harness.config.capabilities.rules import RuleOptions
from quorumquake.harness.config.cluster_choice import parse_cluster
from quorumquake.harness.config.command_options import FIXED_IN_FUZZ, FUZZ, FuzzOptions
from quorumquake.harness.config.given_options import fields_of
from quorumquake.harness.config.options import ACCESS, RUN, SERVERS, RunSpec
from quorumquake.harness.core.errors import ExitCode, UsageError, require_names
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.text import length
from quorumquake.harness.fuzz.faults import require_fitting
from quorumquake.harness.fuzz.policy import ShrinkPolicy
from quorumquake.harness.fuzz.program_file import program_notes, read_program
from quorumquake.harness.fuzz.request_session import RequestSession
from quorumquake.harness.fuzz.session import FuzzSession
from quorumquake.harness.fuzz.tally import FuzzTally
from quorumquake.harness.history.run_folder import FUZZ_RESULT, RunFolder
from quorumquake.harness.records.fuzz.request_steps import BASIC
from quorumquake.harness.records.fuzz.request_steps import KINDS as REQUEST_KINDS
from quorumquake.harness.records.fuzz.steps import KINDS, SUBSCRIBE, Program
from quorumquake.harness.run.servers import fields_of_run, with_topology_read
from quorumquake.harness.stored.searches import PROGRAMS, TALLY, followed, kind_of_search
from quorumquake.reports.document.publish import publish
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.fuzz.views import fuzz_document
from quorumquake.reports.terminal.console import say

_OPTIONAL: Final = KINDS - {"get", "put", "lock", "commit", "values", SUBSCRIBE}
_DEFAULTS: Final = frozendict({"cluster": "docker", "time-limit": 600.0, "concurrency": 6})
_SMALLEST: Final = frozendict({"pd": 1, "kv": 1})  # replicas only slow single requests down
_LANES: Final = frozendict({"concurrency": 16})  # for single requests: a few programs send while the others wait for PD


def fuzz(file: Path | None, typed: Mapping[str, Any], junit_file: Path | None) -> ExitCode:
    """Search for programs that break a promise, or repeat one program; print the result and return the exit code.

    Args:
        file: the ``program.json`` of a finding to repeat; None starts or continues a search.
        typed: the options from the command line, by name.
        junit_file: where to write the result as JUnit XML, if anywhere.
    """
    result = run_fuzz(file, typed)
    return publish(
        fuzz_document(result, can_resume=file is None),
        json=result if typed.get("format") == "json" else None,
        details=typed.get("details", False),
        junit=junit_file,
    )


def run_fuzz(
    file: Path | None,
    typed: Mapping[str, Any],
    accepted: Sequence[KnownAnomaly] = (),
    *,
    is_round: bool = False,
    deadline: float = math.inf,
    saved_s: float = 0.0,
) -> FuzzResult:
    """Repeat the program in ``file``, or search without a file, with the ``typed`` options; write the result's folder.

    ``accepted`` has the entries of ``--known`` for a machine that lacks the file. A round of ``explore``
    only reports an anomaly of ``--against``. ``ShrinkPolicy`` explains its ``deadline`` and ``saved_s``.

    Raises:
        UsageError: the cluster is no real TiKV, or the file is no finding, or has a call that the cluster lacks.
        EnvironmentFailure: the cluster does not start.
    """
    typed = with_topology_read(typed)
    with contextlib.ExitStack() as stack:
        tally = None
        if folder := typed.get("resume") and followed(typed["resume"]):
            stack.enter_context(reserved(folder))
            tally = _continued(folder, file, typed)
            typed = {**typed, **tally.given, "seed": tally.seed}
        program = read_program(file) if file else None
        typed = with_release(_with_kind(typed, program))
        spec, options = read_fuzz_options(typed)
        for note in program_notes(program) if program else ():
            say(f"{file}: {note}")
        tally = tally or _new_tally(spec, options, typed)
        known = read_known(Path(spec.known)) if spec.known else accepted
        ignores_library = tally.result.client_anomalies == "ignore"
        policy = ShrinkPolicy(known, spec.only_new, ignores_library, is_round, deadline, saved_s)
        tally.result.excuses_base |= is_round
        session = (RequestSession if options.requests else FuzzSession)(spec, options, tally, policy)
        if not folder:
            folder = RunFolder.create(Path(spec.out), "fuzz", f"seed{spec.seed}").path
            stack.enter_context(reserved(folder))
        tally.result.cluster_options = _cluster_options(typed)
        say(f"repeating {file}" if file else f"fuzzing for {length(spec.time_limit_ns)}, seed {spec.seed}")
        announce_notes([session.cluster])
        return session.carry_out(folder, program)


def _continued(folder: Path, file: Path | None, typed: Mapping[str, Any]) -> FuzzTally:
    if file:
        raise UsageError(f"--resume continues a search, so it does not go together with {file}")
    if kind_of_search(folder) not in ("", PROGRAMS):
        raise UsageError(f"{folder} has a search of explore: continue it with `quorumquake explore --resume`")
    if (folder / FUZZ_RESULT).exists() and not (folder / TALLY).exists():
        raise UsageError(f"{folder} has no {TALLY}: fuzz repeated a file there, or was too old to keep one")
    return continued(folder, FuzzTally, FIXED_IN_FUZZ, typed)


def _with_kind(typed: Mapping[str, Any], program: Program | None) -> Mapping[str, Any]:
    """Return the options with ``--requests`` if ``--against`` or the program implies it. Raises UsageError."""
    asked = [name for name in ("against", "requests") if typed.get(name)]
    if asked and program and not program.requests:
        raise UsageError(f"this program calls client-go, so it does not go together with --{asked[0]}")
    if typed.get("changes") and not typed.get("against"):
        raise UsageError("--changes needs --against")
    if not asked and not (program and program.requests):
        return typed
    if others := [name for name in ("nemesis", "extremes") if typed.get(name)]:
        raise UsageError(f"--{others[0]} does not go together with single requests, which draw their own")
    if not parse_cluster(typed.get("cluster", "docker")).new_servers:
        raise UsageError("single requests run ahead of PD, so they need a new cluster: give --cluster docker")
    return {**typed, "requests": True}


def read_fuzz_options(typed: Mapping[str, Any]) -> tuple[RunSpec, FuzzOptions]:
    """Return the options as the spec of the cluster and the options of ``fuzz`` itself. Raises UsageError."""
    options = FuzzOptions(**fields_of(FUZZ, typed))
    optional, newer = (REQUEST_KINDS - BASIC, REQUESTS_SINCE) if options.requests else (_OPTIONAL, CALLS_SINCE)
    require_names("kind of step", options.without, optional)
    require_names("kind of step that depends on the version", options.vouched, newer)
    defaults = _DEFAULTS | (_LANES | ({} if typed.get("topology") else _SMALLEST) if options.requests else {})
    given: dict[str, Any] = {**defaults, **{name: typed[name] for name in typed if name in RUN | SERVERS}}
    if parse_cluster(given["cluster"]).kind not in ("docker", "pd", "unknown"):
        raise UsageError("fuzz needs a real TiKV: give --cluster docker or --cluster pd://HOST:PORT")
    if given.get("tidb"):
        raise UsageError("fuzz calls the stores directly, so TiDB would take no part: omit --tidb")
    nemeses = tuple(typed.get("nemesis", ()))
    spec = RunSpec(workload="fuzz", **fields_of_run(given, {}) | {"nemesis": nemeses, "client": CLIENT_GO})
    require_fitting(spec)
    if spec.raw_cluster and not spec.keyspace:
        raise UsageError("raw keys and transactions must not share a cluster: with --raw-cluster, fuzz cannot run")
    if options.change_feed and not spec.cluster_choice.owned:
        raise UsageError(
            "programs follow the change feed only with --cluster docker; elsewhere use `run --change-feed`"
        )
    return spec, options


def _new_tally(spec: RunSpec, options: FuzzOptions, typed: Mapping[str, Any]) -> FuzzTally:
    broken_rules = RuleOptions.read(spec).broken_rules or ""
    result = FuzzResult(spec.cluster, spec.seed, "", spec.client_anomalies, [], broken_rules=broken_rules)
    result.of_requests, result.against, result.changes = options.requests, options.against, options.changes
    result.left_out = dict.fromkeys(options.without, "--without")
    given = {name: value for name, value in typed.items() if name in FIXED_IN_FUZZ}
    return FuzzTally(spec.seed, None, {"cluster": _DEFAULTS["cluster"], **given}, result=result)


def _cluster_options(typed: Mapping[str, Any]) -> list[str]:
    """Return the words of a command line that choose the same cluster again."""
    given = {**_DEFAULTS, **typed}
    table = {"cluster": RUN["cluster"], **ACCESS, **SERVERS, "nemesis": RUN["nemesis"]}
    table |= {name: FUZZ[name] for name in ("with", "requests", "against", "changes")}
    return [word for name, option in table.items() if given.get(name) for word in option.words(given[name])]
