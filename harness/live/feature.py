"""Writes a snapshot of the run several times a second, for the live page and for Prometheus."""

import contextlib
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Final

from quorumquake.checkers.outages.writes import Layout
from quorumquake.checkers.run.coverage import Coverage, Shown
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.capabilities.live import LiveOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.credentials import without_secrets
from quorumquake.harness.core.errors import describe
from quorumquake.harness.core.op import NEMESIS, Op
from quorumquake.harness.core.text import printable
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.feature import Feature, WatchesCluster
from quorumquake.harness.feature.rare_hooks import FollowsAnomalies
from quorumquake.harness.feature.services import AmendsSnapshots, FollowsSamples, watched_keys
from quorumquake.harness.features.exits import ExitWatch
from quorumquake.harness.features.fail_fast import FailFast
from quorumquake.harness.history.panic_words import split_backtrace
from quorumquake.harness.live.faults import RecentFaults
from quorumquake.harness.live.load import RecentLoad
from quorumquake.harness.live.servers import RecentServers
from quorumquake.harness.live.snapshots import retire_snapshot, write_snapshot
from quorumquake.harness.records.borders import Borders
from quorumquake.harness.records.drill.disasters import DISASTER
from quorumquake.harness.records.live import WINDOW_S, Finding, Mark, Snapshot
from quorumquake.harness.records.series import Sample
from quorumquake.harness.system import machine_clock
from quorumquake.reports.document.wrapping import COLUMNS, first_sentences
from quorumquake.workloads.parts.registry import traits_of

EVERY_S: Final = 0.2  # of the real clock; the run asks ten times a second
LONGEST_PAUSE_S: Final = 1.0
CPU_SHARE: Final = 0.01  # snapshots that would take more of a core come less often
MOST_FINDINGS: Final = 20
_MOST_EXITS: Final = 50
_FINDING_LINES: Final = 5
_TEXT: Final = 1_000  # characters


class Live(Feature, FollowsAnomalies, FollowsSamples):
    """Keeps ``live.json`` fresh. It only reads the run, and none of its errors disturbs the run."""

    after = (WatchesCluster, ExitWatch, FailFast, AmendsSnapshots)

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return LiveOptions.read(spec).live

    def join(self) -> bool:
        run = self.run
        if run.folder is None:
            return False
        self._folder = run.folder.path
        traits = traits_of(run.workload)
        self._split_keys = sorted(run.workload.split_keys())
        layout = Layout(traits.keys_to_write, traits.stored_key, self._split_keys)
        changes = partial(Borders(run.workload).read, run.folder)
        self._load = RecentLoad(layout if self.spec.system_name == "tikv" else None, changes)
        self._faults = RecentFaults(run.schedule)
        self._watch = self.features.get(WatchesCluster).live_watch
        self._exit_watch = self.features.get(ExitWatch)
        self._servers = RecentServers(run.cluster, self._watch)
        self._findings: list[Finding] = []
        self._more_findings = 0
        self._crashes: set[object] = set()  # those that are counted
        self._struck: dict[str, str] = {}  # the servers of a disaster; only some of them come back after it
        self._recorded_until = 0
        self._due = 0.0
        self._has_failed = False
        self._clock: Clock | None = None
        return True

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        watch = self._watch
        self._keys = watched_keys(self.run)
        with watch.listening(partial(self._guarded, self._servers.on_change)) if watch else contextlib.nullcontext():
            yield
        self._guarded(self._write)  # it shows the healed faults while the cluster is released

    def background_task(self, clock: Clock, origin_ns: int) -> None:
        self._clock = clock

    def observe(self, op: Op) -> None:
        self._guarded(self._faults.observe if op.process == NEMESIS else self._load.observe, op)
        if op.process == NEMESIS:
            self._hurry()

    def on_sample(self, sample: Sample) -> None:
        self._guarded(self._servers.add, sample)

    def on_anomaly(self, anomaly: Anomaly) -> None:
        if len(self._findings) >= MOST_FINDINGS:
            self._more_findings += 1
        elif self._clock:
            at = self._clock.now() if anomaly.end_ns is None else anomaly.end_ns
            explanation, _ = split_backtrace(anomaly.text)
            text = _public(first_sentences(explanation, COLUMNS, _FINDING_LINES))
            self._findings.append(Finding(at / SECOND, anomaly.name, text))

    def tick(self, recorded_until: int) -> None:
        if recorded_until // SECOND > self._recorded_until // SECOND:
            self._hurry()
        self._recorded_until = recorded_until
        if self._clock:
            self._guarded(self._servers.look, self._clock.now())
        if self._is_due():
            began = machine_clock.thread_time()
            self._guarded(self._write)
            pause_s = (machine_clock.thread_time() - began) / CPU_SHARE
            self._due = machine_clock.monotonic() + min(max(pause_s, EVERY_S), LONGEST_PAUSE_S)

    def _hurry(self) -> None:
        """Show a fault, or the figures of a whole second, at the next tick. A simulation may have too many of them."""
        if not self.run.cluster.deterministic:
            self._due = 0.0

    def _is_due(self) -> bool:
        return machine_clock.monotonic() >= self._due

    def close(self) -> None:
        retire_snapshot(self._folder)

    def _guarded[*Ts](self, work: Callable[[*Ts], None], *arguments: *Ts) -> None:
        try:
            work(*arguments)
        except Exception as error:  # noqa: BLE001 (no verdict needs a snapshot)
            if not self._has_failed:
                self.run.watcher.say(f"warning: the live page may be incomplete or old: {describe(error)[0]}")
            self._has_failed = True

    def _write(self) -> None:
        if self._clock:
            snapshot = self._snapshot(self._clock.now())
            for feature in self.run.joined(AmendsSnapshots):
                snapshot = feature.amend_snapshot(snapshot)
            write_snapshot(self._folder, snapshot)

    def _snapshot(self, now: int) -> Snapshot:
        run, spec = self.run, self.spec
        load, writes = self._load.window(self._recorded_until)
        active = run.nemesis.in_force() if run.nemesis else []
        faults = self._faults.shown(now, active)
        for fault in faults:
            if fault.kind == DISASTER:
                self._struck |= dict.fromkeys(fault.nodes, "killed" if fault.end is None else "")
        self._judge_exits(now)
        ends_by_itself = RowOptions.read(spec).drill or spec.extends  # when it has seen enough
        live_check = self.features.get(FailFast)
        checked_until = live_check.judged_until_ns
        return Snapshot(
            written_at=machine_clock.time(),
            title=_public(spec.name or _title(spec, run.workload.name)),
            run=f"{self._folder.parent.name}/{self._folder.name}",
            now=now / SECOND,
            speed=None if run.cluster.deterministic else 1.0,
            limit=None if ends_by_itself else spec.time_limit_s,
            rate=run.rate.at(now),
            rate_of="payments" if self.spec.payments else "operations",
            pd=list(run.cluster.pd_addresses),
            checked_until=None if checked_until is None else checked_until / SECOND,
            why_check_ended=live_check.why_ended,
            too_little=self._too_little(now),
            totals=dict(self._load.totals),
            nodes=self._servers.nodes(active, self._exit_watch.exits, self._struck),
            faults=faults,
            marks=sorted([*self._servers.marks(now), *self._exit_marks(now)], key=lambda mark: mark.time),
            load=load,
            regions=self._servers.regions(writes, self._split_keys, self._keys),
            more_regions=len(self._split_keys) + 1 - len(writes) if writes else 0,
            series=self._servers.series(now),
            findings=list(self._findings),
            more_findings=self._more_findings,
        )

    def _judge_exits(self, now: int) -> None:
        for anomaly in self._faults.anomalies(self._exit_watch.exits, now):
            if (key := (anomaly.about.node, anomaly.end_ns)) not in self._crashes:
                self._crashes.add(key)
                self.on_anomaly(anomaly)

    def _exit_marks(self, now: int) -> list[Mark]:
        return [
            Mark(max(server_exit.time, 0) / SECOND, "exit", _public(server_exit.describe()), server_exit.node)
            for server_exit in self._exit_watch.exits[-_MOST_EXITS:]
            if server_exit.time >= now - WINDOW_S * SECOND
        ]

    def _too_little(self, now: int) -> str:
        """Return what the checker of coverage would say of the number of operations so far."""
        if self.spec.operations is not None:  # the author of the scenario decides how many are enough
            return ""
        totals = self._load.totals
        shown = Shown(totals["ok"], 0, sum(totals.values()), totals["info"], [0, self._load.last], overlapped=True)
        coverage = Coverage(self.run.workload.MINIMUMS.get("main", 0), limit_ns=self.spec.time_limit_ns)
        verdict = coverage.judge(shown, [fault for fault in self._faults.injected(now) if fault.verified])
        return "" if verdict.valid is True else verdict.note


def _title(spec: RunSpec, workload: str) -> str:
    cluster = spec.cluster_choice
    return f"{workload} on {cluster.title.format(cluster.place)}" if cluster.title else workload


def _public(text: str) -> str:
    return printable(without_secrets(text), _TEXT)
