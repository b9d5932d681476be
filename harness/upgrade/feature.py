"""``--upgrade-to``: plans the steps, lets the nemesis carry them out during the main phase, and judges them."""

import contextlib
from collections.abc import AsyncIterator
from typing import Final

import msgspec

from quorumquake.checkers.run.upgrade import upgrade_steps
from quorumquake.cluster.api import Cluster, Evidence
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.config.capabilities.upgrade import UpgradeOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import NextOp, Wrapper, any_of, deferred, sequence, time_limit, until
from quorumquake.harness.core.interfaces import CheckContext, Checker, Context, Generator, Workload
from quorumquake.harness.core.op import NEMESIS, UPGRADE, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.feature import CheckCase, Feature, NemesisOps, Phase, Stage
from quorumquake.harness.feature.services import TimesLoad, UpgradesServers
from quorumquake.harness.history.faults import InjectedFault, faults_of
from quorumquake.harness.history.history import History
from quorumquake.harness.upgrade.steps import BETWEEN_NS, STEP_NS, RollingUpgrade, UpgradeGenerator
from quorumquake.nemesis.client import carry_out
from quorumquake.nemesis.schedule import Schedule, UpgradePlan
from quorumquake.nemesis.situation import Topology

FAILED: Final = "upgrade-failed"
_CHECK_NS: Final = 5 * SECOND  # between two checks whether the last step is over


class Upgrade(Feature, UpgradesServers):
    """Upgrades the nodes one by one. The main phase goes on until all are upgraded, for at most twice the time limit.

    The time of the steps does not count, because a store may wait for minutes until its leaders have moved.
    """

    stage = Stage.MAIN_PHASE

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return bool(UpgradeOptions.read(spec).upgrade_to and spec.docker)

    def refuse(self, workload: Workload) -> None:
        if self.spec.has_ordered_faults:
            raise UsageError("--upgrade-to plans its own faults, so it does not work in a lab")

    def wrap_schedule(self, schedule: Schedule, topology: Topology, cluster: Cluster) -> Schedule:
        """Spread the steps evenly over the main phase. Raises UsageError if that phase is too short."""
        if self.features.find(TimesLoad):  # the drill orders the steps
            return schedule
        count = len(topology.servers)
        limit_ns = self.spec.time_limit_ns
        least_s = (count + 1) * (STEP_NS + BETWEEN_NS) // SECOND
        if limit_ns < least_s * SECOND:
            raise UsageError(
                f"--time-limit {limit_ns / SECOND:g}s is too short to upgrade {count} nodes: use at least {least_s}s"
            )
        old, new = self.spec.releases
        starts = tuple(limit_ns * step // (count + 1) for step in range(1, count + 1))
        return msgspec.structs.replace(schedule, upgrade=UpgradePlan(old, new, starts))

    def join(self) -> bool:
        cluster = self.run.cluster
        upgrades = facilities_of(cluster).upgrades
        if upgrades is None:
            raise UsageError("--upgrade-to needs --cluster docker")
        self._upgrade = RollingUpgrade(Topology.of(cluster.nodes, (), ()), upgrades)
        return self.run.schedule.upgrade is not None or self.features.find(TimesLoad) is not None

    def next_step(self, step_id: int) -> Op:
        return self._upgrade.next_step(step_id, self.run.cluster.faults.pd_leader(), *self.spec.releases)

    def nemesis_ops(self) -> NemesisOps:
        return {UPGRADE: self._carry_out_step}

    async def _carry_out_step(self, op: Op) -> Op:
        done = await carry_out(op, self._upgrade.perform(op.value["node"], self.run.cluster.faults), _why_not)
        if self.features.find(TimesLoad):  # there is no ``UpgradeGenerator`` to do this
            self._upgrade.record(done)
        return done

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        if warning := self.run.cluster.describe()["upgrade"]["warning"]:
            self.run.watcher.say(warning)
            self.run.warn(warning)
        yield

    def wrap_generator(self, phase: Phase, generator: Generator) -> Generator:
        run = self.run
        upgrade = self._upgrade
        limit_ns = self.spec.time_limit_ns
        if phase == "paced load":
            self._load = generator
        if phase != "main" or run.nemesis is None or run.schedule.upgrade is None:
            return generator

        def go_on() -> Generator:
            return sequence() if upgrade.is_over else until(self._load, lambda: upgrade.is_over, _CHECK_NS)

        faults = UpgradeGenerator(run.nemesis.executor(), run.schedule.upgrade, upgrade, run.cluster.faults.pd_leader)
        return _BetweenSteps(any_of(sequence(time_limit(self._load, limit_ns), deferred(go_on)), faults), 2 * limit_ns)

    def observe(self, op: Op) -> None:
        if op.f == UPGRADE and "evidence" in op.value and op.value["targets"]:  # without any, it is tried again
            self.run.watcher.say(_describe_step(op))

    def checkers(self, checkers: list[Checker], case: CheckCase) -> list[Checker]:
        servers = self.spec.docker
        old, new = self.spec.releases
        assert servers is not None
        return [*checkers, Upgraded(old, new, sum(servers.counts.values()), self.spec.concurrency)]


def _why_not(evidence: Evidence) -> str:
    return f"the new server does not serve: {evidence.measured['why']}"


def _describe_step(done: Op) -> str:
    """Return a sentence on how the upgrade of one node ended."""
    node = done.value["node"]
    new = done.value["to"]
    if done.error:
        return f"the upgrade stops, and the run goes on with both releases: {node} with {new}: {done.error}"
    measured = done.value["evidence"]["measured"]
    forced = "; it was stopped before all its leaders had moved" if measured.get("leaders_left") else ""
    return f"{node} runs {new}, after {sum(measured['seconds'].values()):.1f} s{forced}"


class _BetweenSteps(Wrapper):
    """A time limit for a generator. The time in which a node is being upgraded does not count."""

    def __init__(self, inner: Generator, limit_ns: int) -> None:
        super().__init__(inner)
        self._limit_ns = limit_ns
        self._origin: int | None = None
        self._step_began: int | None = None

    def next(self, ctx: Context) -> NextOp:
        """Return the wrapped generator's next operation; None after the time limit, unless a node is being upgraded."""
        self._origin = ctx.time if self._origin is None else self._origin
        is_over = self._step_began is None and ctx.time >= self._origin + self._limit_ns
        return None if is_over else self.inner.next(ctx)

    def update(self, op: Op) -> None:
        """Pass an entry on, and extend the time limit by the duration of each upgrade step that touched a node."""
        super().update(op)
        if op.process == NEMESIS and op.f == UPGRADE:
            if self._step_began is not None and op.value.get("targets"):
                self._limit_ns += op.time - self._step_began
            self._step_began = None if "evidence" in op.value else op.time


class Upgraded:
    """Judges whether every node serves with the new release. It answers ``unknown`` if nodes were not upgraded.

    A new server that crashes again and again while it starts is an anomaly: its release cannot take over the data of
    the old one. Anything else may be the fault of the machine.
    """

    name = UPGRADE

    def __init__(self, old: str, new: str, nodes: int, threads: int = 0) -> None:
        self._old, self._new = old, new
        self._nodes = nodes
        self._threads = threads

    def check(self, history: History, context: CheckContext) -> Verdict:
        """Return valid if all nodes were upgraded, invalid if a new server crashed at its start, and else unknown."""
        del context
        steps = [fault for fault in faults_of(history) if fault.kind == UPGRADE]
        done = {node: step for step in steps if step.verified for node in step.targets}
        failed = [step for step in steps if step.targets and not step.verified]
        crashed = [step for step in failed if step.measured.get("cause") == "crash"]
        reasons = [f"{', '.join(step.targets)}: {step.error}" for step in failed]
        if not failed and steps and not steps[-1].verified:
            reasons.append(f"the next one could not be upgraded: {steps[-1].error}")
        missing = self._nodes - len(done)
        note = "; ".join([f"only {len(done)} of {self._nodes} nodes were upgraded to {self._new}", *reasons])
        return Verdict(
            self.name,
            valid=False if crashed else "unknown" if missing > 0 else True,
            anomalies=[_anomaly(step, self._new) for step in crashed],
            counts={FAILED: len(crashed)} if crashed else {},
            details={
                "from": self._old,
                "to": self._new,
                "nodes": self._nodes,
                "upgraded": list(done),
                "steps": msgspec.to_builtins(upgrade_steps(history, self._threads)),
            },
            note=note if missing > 0 else "",
        )


def _anomaly(step: InjectedFault, version: str) -> Anomaly:
    lines = step.measured.get("lines") or [""]
    text = f"{FAILED}: {', '.join(step.targets)} does not start with {version}: {lines[0]}"
    return Anomaly(FAILED, [], text, start_ns=step.start_ns, end_ns=step.end_ns)
