"""``--deep``: tiny buffers, long values, garbage collection and all modes, so that minutes look like weeks."""

import contextlib
from collections.abc import AsyncIterator, Callable, Mapping
from typing import Any, Final, cast

from quorumquake.checkers.run.coverage import Coverage, modes_missed
from quorumquake.checkers.run.fault_proofs import NEVER_VERIFIED
from quorumquake.cluster.api import COLLECT_GARBAGE, Store
from quorumquake.cluster.api.raft import QUICK_TICK_MS, USUAL_REPLICAS
from quorumquake.cluster.api.raw import RAW_KEYS
from quorumquake.harness.config.capabilities.deep import DeepOptions
from quorumquake.harness.config.fault_choice import FaultChoice
from quorumquake.harness.config.given_options import cluster_in, read_settings
from quorumquake.harness.config.option_types import AUTO, MIXED
from quorumquake.harness.config.options import RunOptions, RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import observed
from quorumquake.harness.core.interfaces import Generator, Workload
from quorumquake.harness.core.op import COLLECT, NEMESIS, STORM, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import either
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.deep.safe_point import BoundedStore, Bounds, SafePoint, WithCollection, collect
from quorumquake.harness.feature import AddedFaults, CheckCase, Feature, Features, NemesisOps, Phase, Stage
from quorumquake.harness.feature.rare_hooks import AddsWorkloads, LimitsSafePoint, OpensRecorder
from quorumquake.harness.feature.services import NeedsSettling, RaisesSafePoint, TriesModes, TunesElections
from quorumquake.harness.history.columns import OK_CODE
from quorumquake.harness.history.fault_table import TABLE
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.harness.tested_system import system_of
from quorumquake.nemesis.registry import ALL, DEEP
from quorumquake.nemesis.schedule_builder import ElectionTimes
from quorumquake.workloads.parts.base import TxnWorkload
from quorumquake.workloads.parts.hot_account import FEWEST_ACCOUNTS, HOT_NEEDS, LONG_RUN
from quorumquake.workloads.parts.modes import Modes
from quorumquake.workloads.parts.registry import traits_of, workload_class

ADDED: Final = tuple(row.name for row in TABLE if row.in_deep)  # to the nemeses of ``all``, in Docker
# With 8 accounts, the clients mostly wait for each other's locks, and one delayed request stops them all.
_WIDER_WORKLOADS: Final = frozendict({"bank": {"accounts": 40, "total": 4000}})
_TICKS_MS: Final = (200, 200, 200, 600)  # a restart fits into the long one's lease, but its elections take much time
_LONG_TICKS_FROM_NS: Final = 180 * SECOND  # a shorter run has no time for slow elections
_MODES: Final = ("locks", "commit", "read-from")
_LIMIT_LATENCY: Final = ("recovery",)  # these workloads compare the latency of the cluster with a limit
# How long a leader must be away to be replaced for certain. An election begins after at most 20 ticks, which is 20 s
# with TiKV's default; PD's leader has a lease of 5 s.
_ELECTION_TICKS: Final = 20
_ELECTION_MARGIN_MS: Final = 4_000
_USUAL: Final = ElectionTimes(region_ms=25_000, pd_ms=10_000)


class Deep(Feature, TunesElections, RaisesSafePoint, TriesModes, NeedsSettling, AddsWorkloads):
    """Collects garbage during the run, and keeps the clients above the safe point. The cluster sets its own buffers."""

    stage = Stage.OPERATIONS
    after = (OpensRecorder,)  # the safe point must follow the operations of all epochs

    def __init__(self, features: Features) -> None:
        super().__init__(features)
        spec = self.spec
        self._keeps_settings = not spec.simulated and spec.docker is None  # its servers were started before the run
        tick_ms = (spec.docker.tick_ms if spec.docker else None) or QUICK_TICK_MS
        by_tick = _USUAL._replace(region_ms=_ELECTION_TICKS * tick_ms + _ELECTION_MARGIN_MS)
        self.election_times = _USUAL if self._keeps_settings else by_tick
        self.has_quick_elections = not self._keeps_settings and tick_ms == QUICK_TICK_MS
        self.collects_garbage = not spec.uses_raw and (spec.library is None or spec.library.allows_garbage_collection)
        self.counts_modes = not spec.uses_raw
        modes = Modes.of(spec)
        self.optional_modes = (  # here, ``mixed`` means those that the cluster has
            *(modes.commit if spec.commit == MIXED else ()),
            *(modes.read_from if spec.read_from == MIXED else ()),
        )

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return DeepOptions.read(spec).deep

    @staticmethod
    def defaults(workload: str, given: Mapping[str, Any]) -> dict[str, Any]:
        if not given.get("deep"):
            return {}
        traits = traits_of(workload_class(workload))
        options: dict[str, Any] = dict.fromkeys(("value-size", *_MODES) if traits.has_transactions else (), MIXED)
        if RAW_KEYS in traits.needs:
            options["value-size"] = MIXED
        if not traits.has_plain_values:
            options.pop("value-size", None)
        cluster = cluster_in(given)
        if cluster.kind == "docker" and "concurrency" not in given and workload not in (*_LIMIT_LATENCY, STORM):
            options["rate"] = AUTO
        has_chosen_stores = given.get("topology") or given.get("placement-rules")
        if cluster.new_servers and not has_chosen_stores:
            options["kv"] = _replicas_in(given) + 1  # a spare store, so that replicas can move
        return options

    @staticmethod
    def added_faults(options: RunOptions) -> AddedFaults:
        # Without its stores and elections, the run would plan other faults.
        if DEEP in options.nemesis and not DeepOptions.read(options).deep:
            raise UsageError(f"--nemesis {DEEP} needs --deep: add it, or use --nemesis {ALL}")
        if DeepOptions.read(options).deep and options.cluster_choice.own_real_servers and not options.target:
            wider = _WIDER_WORKLOADS.get(options.workload, {})
            return AddedFaults(ADDED, wider, _more_operations(options), _draw_tick_ms(options))
        return AddedFaults()

    @staticmethod
    def added_workloads(given: Mapping[str, Any]) -> tuple[str, ...]:
        return ("scans",) if given.get("deep") else ()  # deleted keys can return only after garbage collection

    def refuse(self, workload: Workload) -> None:
        spec = self.spec
        system_of(spec).require_tikv("--deep")
        if not spec.cluster_choice.owned:
            others = " ".join(f"--{name} {MIXED}" for name in ("value-size", *_MODES))
            raise UsageError(
                "--deep changes servers and collects garbage, so it needs --cluster sim or docker; on your own "
                f"cluster, use {others}"
            )
        if spec.uses_library and spec.client == "tikv-client":
            raise UsageError(
                f"--deep does not work with {spec.client}, which collects no garbage; add --client client-go"
            )

    def join(self) -> bool:
        spec = self.spec
        workload = self.run.workload
        written = [op.modes.get("staleness_ms", 0) for op in spec.operations or ()]
        self._safe_point = SafePoint(max(round(spec.staleness_s * 1000), traits_of(workload).reach_ms, *written))
        if spec.uses_raw:  # garbage collection makes transactional calls
            return False
        if isinstance(workload, TxnWorkload):
            workload.oldest_ts = lambda: self._safe_point.bounds.oldest_ts
        return True

    def nemesis_ops(self) -> NemesisOps:
        return {COLLECT: self._collect}

    async def _collect(self, op: Op) -> Op:
        if self.run.nemesis and self.run.nemesis.is_in_outage:  # the scan for locks would wake every region
            op = op.replace(value={"id": op.value["id"]})
        if "safe_point" in op.value:
            safe_point = op.value["safe_point"]
            for feature in self.run.joined(LimitsSafePoint):
                safe_point = feature.limit_safe_point(safe_point)
            op = op.replace(value={**op.value, "safe_point": safe_point})
        return await collect(self._collector, op)

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        self._collector = self.run.workers or self.run.cluster.store("collector")
        yield

    def client_context(self, process: int) -> Bounds:
        return self._safe_point.bounds_of(process)

    def wrap_store(self, store: Store, context: Callable[[], Any]) -> Store:
        return cast("Store", BoundedStore(store, lambda: Bounds(*context() or ())))

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        if phase == "main":
            collects = self.collects_garbage and COLLECT_GARBAGE not in traits_of(self.run.workload).needs
            return WithCollection(generator, self._safe_point, collects=collects)
        return observed(generator, self._follow) if phase == "all" else generator

    def _follow(self, op: Op) -> None:
        if op.process != NEMESIS:
            self._safe_point.observe(op)

    def amend(self, results: Results, case: CheckCase) -> Results:
        """Return ``results`` with a warning about what this ``--deep`` run should have exercised and did not.

        That covers ways to commit and read, faults, and garbage collection.
        """
        if not case.is_whole or self.spec.operations is not None:
            return results
        coverage = results.details_of(Coverage.name)
        missed = modes_missed(coverage.get("modes", {}), Modes.of(self.spec).unusual())
        if not self.spec.uses_raw and not _has_collected(case.history):
            missed.append("garbage collection")
        in_summary = coverage.get(NEVER_VERIFIED, ())
        added = [name for name in FaultChoice.of(self.spec).wanted_additions if name not in in_summary]
        unverified = [name for name in added if not coverage.get("faults", {}).get(name, {}).get("verified")]
        missed += [f"fault of the kind {name}" for name in unverified]
        if missed:
            results.warnings.append(f"this deep run had no {either(missed)}")
        if self._keeps_settings:
            results.warnings.append("--deep left the settings and the stores of this running cluster as they were")
        return results


def _replicas_in(given: Mapping[str, Any]) -> int:
    """Return the number of replicas that the options ask for, also by PD's file."""
    replication = read_settings(given["pd-config"]).get("replication") if given.get("pd-config") else None
    in_file = replication.get("max-replicas") if isinstance(replication, dict) else None
    return given.get("replicas") or max(USUAL_REPLICAS, in_file if isinstance(in_file, int) else 0)


def _more_operations(options: RunOptions) -> dict[str, Any]:
    """Return the options that give the bank reverse scans, and a hot account if it can spare one."""
    if options.workload != "bank":
        return {}
    is_beyond_driver = options.library and any(map(options.library.lacks, HOT_NEEDS))
    if is_beyond_driver or options.workload_options["accounts"] < FEWEST_ACCOUNTS:
        return {"scans": "both"}
    return {"scans": "both", "lock_runs": LONG_RUN}


def _draw_tick_ms(options: RunOptions) -> int:
    """Draw Raft's tick from the seed. A short run, or one that judges latency, gets the quick tick."""
    if options.time_limit_ns < _LONG_TICKS_FROM_NS or options.workload in _LIMIT_LATENCY:
        return QUICK_TICK_MS
    return Streams(options.seed)("tick").choice(_TICKS_MS)


def _has_collected(history: History) -> bool:
    """Return whether the nemesis or a client has raised the safe point of garbage collection in this history."""
    if any(op.f == COLLECT and op.value.get("in_force") for op in history.nemesis_ops()):
        return True
    return "collect" in history.f_names and any(
        op.f == "collect" and isinstance(op.value, dict) and op.value.get("safe_point") for op in history.ops(OK_CODE)
    )
