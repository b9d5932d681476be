"""The course of a disaster: its prelude, the loss of the servers, and the recovery."""

import asyncio
import contextlib
from collections.abc import AsyncIterator, Callable, Sequence
from functools import partial
from typing import Final, NoReturn, cast

from quorumquake.cluster.api import Evidence
from quorumquake.cluster.api.drill import Watch
from quorumquake.cluster.tikv.pd.recovery import RecoveryApi
from quorumquake.cluster.tikv.pd.two_sites import members_among, stores_among
from quorumquake.cluster.tikv.settings.timers import positive_number
from quorumquake.cluster.tikv.settings.values import duration_ms
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.cluster.tikv_in_docker.disasters import RuinedCluster
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.time import SECOND, Clock
from quorumquake.harness.drill.catch_up import lacking_entries
from quorumquake.harness.drill.disaster.forced import ForcedRecovery, Process, go_process
from quorumquake.harness.drill.disaster.link import DisasterFaults, Link
from quorumquake.harness.drill.disaster.options import FLUSH, HEARTBEAT, LINK_DOWN_S, prelude_of
from quorumquake.harness.drill.disaster.prelude import STATE_S, Prelude
from quorumquake.harness.drill.disaster.restore import Backups
from quorumquake.harness.drill.disaster.runbook import Abandoned, Runbook
from quorumquake.harness.drill.player import Player
from quorumquake.harness.drill.recovery import Recovery
from quorumquake.harness.feature import Run
from quorumquake.harness.records.drill.disaster_entries import Recovered, Struck
from quorumquake.harness.records.drill.disasters import DISASTER, DISASTERS, SYNC
from quorumquake.harness.records.drill.entries import Ended, Entry, Started
from quorumquake.harness.system.aio import cancel_all, until, until_true
from quorumquake.nemesis.effects.base import merge_evidence
from quorumquake.nemesis.situation import NotApplicable
from quorumquake.workloads.payments import Payments

_POLL_S: Final = 1.0  # the timeout for PD's answer about its state, and the pause between reads of its state file
_LOOK_S: Final = 0.05  # between two looks at the state that the watch has seen
_AFTER_ASYNC_S: Final = 15.0  # how long the first site serves alone
_HEARTBEATS: Final = 3  # so many store heartbeats pass until all stores know the state async


class Course:
    """One disaster. Use it as a context during the run; ``carry_out`` follows the baseline.

    Attributes:
        injector: runs the faults of the disaster as operations of the nemesis.
        holds_load: whether the payments are paused.
    """

    def __init__(self, run: Run, name: str, player: Player) -> None:
        self._run = run
        self._spec = run.features.spec
        self._name = name
        self._disaster = DISASTERS[name]
        self._cluster = cast("DockerCluster", run.cluster)
        self._workload = cast("Payments", run.workload)
        self._ruins = RuinedCluster(self._cluster)
        self._sites = self._cluster.layout.options.sites
        self._states = run.watch if self._disaster.needs_sites else None
        self._near, self._far = self._sides()
        self._stack = contextlib.AsyncExitStack()
        self._tasks: list[asyncio.Task[NoReturn]] = []
        self.injector = DisasterFaults(player)
        self.holds_load = False
        if self._disaster.is_final:
            self._workload.expect_disaster()

    def _sides(self) -> tuple[Sequence[str], Sequence[str]]:
        """Return the nodes on both sides of the link. Unless a site fails, these are most stores and the rest."""
        if self._sites and self._disaster.needs_sites:
            return self._sites.first, self._sites.second
        if self._sites:  # the first site has most voters of each region
            return stores_among(self._sites.first), stores_among(self._sites.second)
        stores = stores_among(list(self._cluster.hosts))
        return stores[: len(stores) // 2 + 1], stores[len(stores) // 2 + 1 :]

    @contextlib.asynccontextmanager
    async def prepared(self, keys: Sequence[bytes], record: Callable[[Entry], None]) -> AsyncIterator[None]:
        """Start what must run before the disaster. ``keys`` are the accounts' keys. Raises EnvironmentFailure."""
        self._keys = keys
        self._record = record
        cluster = self._cluster
        members = [cluster.servers[node].host_port for node in members_among(self._near)] or cluster.pd_addresses
        async with self._stack as stack:
            self._api = RecoveryApi(members, _POLL_S, cluster.api.access)
            stack.push_async_callback(self._api.close)
            self._backups = Backups(self._run) if self._disaster.hits == "all" else None
            opened = self._backups.open_process() if self._backups else go_process(self._run)
            self._process: Process = await stack.enter_async_context(opened)
            stack.push_async_callback(self._stop_following)
            if self._backups:
                await self._backups.begin(self._process)
            yield

    def follow(self, clock: Clock) -> None:
        """Begin to follow PD's state and the log backup, at time 0 of the history."""
        self._clock = clock
        if self._states:
            self._states.on_sync = self._record
        self._tasks = [asyncio.create_task(self._backups.follow(self._process))] if self._backups else []

    async def _stop_following(self) -> None:
        if self._states:
            self._states.on_sync = None
        if errors := await cancel_all(self._tasks):
            raise errors[0]

    async def carry_out(self, title: str, watch: Watch, recovery: Recovery) -> None:
        """Run the prelude, the disaster and the recovery, and record them. Raise NotApplicable if the prelude fails."""
        cluster = self._cluster
        stores = stores_among(list(cluster.hosts))
        self._link = Link(
            cluster.faults, self.injector, self._clock, self._record, near=self._near, far=self._far, stores=stores
        )
        try:
            moment = await self._run_prelude()
        except NotApplicable:
            await self._link.set("up")
            raise
        self._run.watcher.say(title)
        if self._disaster.is_final:
            gaps = await lacking_entries(self._far, watch) if self._states else {}
            ended = await self._lose_for_good(moment, gaps, recovery)
        else:
            ended = await self._lose_second_site(moment, recovery)
        self._record(ended)

    def _seconds(self, setting: str, default: str) -> float:
        return (
            max(duration_ms(of_store, setting, default) for of_store in self._cluster.setup.settings_of_stores()) / 1000
        )

    async def _run_prelude(self) -> list[str]:
        """Carry out the steps before the disaster, and return a sentence on each."""
        if self._states:  # PD changes no state in its first minute, and then writes this file
            stored = partial(self._ruins.stored_state, members_among(self._far)[0])
            if await until(stored, lambda state: state == SYNC, STATE_S, _POLL_S) != SYNC:
                raise NotApplicable(f"the second site did not hear of the state {SYNC} within {STATE_S:g} s")
        draw, keys, player = Streams(self._spec.seed)("prelude"), self._workload.keys(), self.injector.player
        prelude = Prelude(self._cluster, player, self._link, self._states, keys=keys, draw=draw, hold_load=self._hold)
        moment = []
        for step in prelude_of(self._spec, self._disaster):
            if did := await prelude.carry_out(step):
                self._run.watcher.say(f"prelude: {did}")
                moment.append(did)
        if self._backups:
            await self._link.set("up")
            moment.append(await self._backups.await_late_moment(self._seconds(FLUSH, "3m")))
        elif self._disaster.is_final:
            seconds = RowOptions.read(self._spec).link_down_s or LINK_DOWN_S
            await self._link.set("cut")
            await asyncio.sleep(seconds)
            moment.append(f"The link to {listed(self._far)} was down for the last {seconds:g} s.")
        else:
            await self._link.set("up")
        return moment

    def _hold(self, is_held: bool) -> None:
        self.holds_load = is_held

    # Disasters after which the lost servers return.

    async def _lose_second_site(self, moment: list[str], recovery: Recovery) -> Ended:
        assert self._sites is not None
        assert self._states is not None
        injector, far, clock = self.injector, self._far, self._clock
        faults = self._link.faults + self._disaster.kills
        first_id = injector.player.next_id
        self._record(Started(clock.now(), self._name, list(range(first_id, first_id + faults))))
        self._record(Struck(clock.now(), moment))
        usual_s = self._sites.wait_ns / SECOND + _AFTER_ASYNC_S
        try:
            await self._link.set("cut")
            dead = await injector.start(DISASTER, far, partial(self._ruins.kill, far)) if self._disaster.kills else None
            given_s = RowOptions.read(self._spec).failure_time_s
            await asyncio.sleep(given_s or usual_s + _HEARTBEATS * self._seconds(HEARTBEAT, "10s"))
            await self._states.poll_sync(is_last=True)
            began = clock.now()
            await self._link.set("up")
            if dead is not None:
                await injector.stop(DISASTER, dead, far, partial(self._ruins.start, far))
        except NotApplicable as reason:
            return Ended(clock.now(), self._name, None, str(reason), str(reason))
        ended = await recovery.after(self._name, far, (began, clock.now()), is_last=True)
        states = self._states
        is_back = await until_true(lambda: states.sync_state == SYNC, STATE_S, _LOOK_S)
        await self._states.poll_sync(is_last=True)
        why_not = ended.why_unsettled or ("" if is_back else f"PD is in the state {self._states.sync_state}")
        return Ended(clock.now(), self._name, ended.whole, ended.why_not_whole, why_not)

    # Disasters after which the lost servers never return.

    async def _lose_for_good(self, moment: list[str], gaps: dict[int, int], recovery: Recovery) -> Ended:
        clock = self._clock
        lost = list(self._cluster.hosts) if self._backups else self._near
        self._record(Started(clock.now(), self._name, [self.injector.player.next_id]))
        try:
            fault = await self.injector.start(DISASTER, lost, partial(self._take_down, lost, moment, gaps))
            self._record(await self._recover(lost))
            await self.injector.stop(DISASTER, fault, lost, self._reopen)
            whole = lost if self._backups else ()
            ended = await recovery.after(self._name, whole, (clock.now(), clock.now()), is_last=True)
        except (Abandoned, NotApplicable) as reason:
            ended = Ended(clock.now(), self._name, None, str(reason), str(reason))
        else:
            if not self._backups:
                ended = Ended(ended.time, self._name, None, "the drill replaces no lost server", ended.why_unsettled)
        with contextlib.suppress(EnvironmentFailure, NotApplicable):  # the removal of the cluster follows anyway
            await self._ruins.remove_given_up()
            await self._link.set("up")
        return ended

    async def _take_down(self, lost: Sequence[str], moment: list[str], gaps: dict[int, int]) -> Evidence:
        """Take the ``lost`` servers down.

        Kill the clients first, so that the last poll of PD's state is later than each acknowledgement.
        """
        ruins, workers = self._ruins, self._run.workers
        assert workers is not None
        self.holds_load = True
        self._workload.close_books()
        if not self._backups:
            ruins.give_up(lost)
        await workers.restart(self._cluster.pd_addresses)
        if self._states:
            await self._states.poll_sync(is_last=True)
        await self._stop_following()
        settings = self._cluster.setup.settings_of_stores()
        allowed = max(positive_number(of_store, "raftstore.raft-log-gc-threshold", 50) for of_store in settings)
        self._record(Struck(self._clock.now(), moment, gaps, allowed))
        found = [] if self._backups else [("network", await ruins.unplug(lost))]
        found += [("servers", await ruins.kill(lost))] if self._disaster.kills else []
        return merge_evidence(found)

    async def _recover(self, lost: Sequence[str]) -> Recovered:
        """Make the cluster serve again, and open the accounts for the time after. Raises Abandoned."""
        runbook = Runbook(self._clock, self._record, self._run.watcher.say)
        if self._backups:
            await self._backups.restore(self._ruins, runbook, self._api)
            outcome = Recovered(self._clock.now(), self._backups.checkpoint, "checkpoint")
        else:
            forced = ForcedRecovery(self._run, self._cluster, self._ruins, runbook, self._keys)
            async with contextlib.aclosing(forced):
                if self._sites and self._states:
                    await forced.after_first_site(self._process, self._sites, self._states.sync_state)
                else:
                    await forced.after_majority(self._process, lost, self._far, self._sites)
            outcome = forced.outcome(self._clock.now())
        with runbook.step("Start the applications again"):
            assert self._run.workers is not None
            await self._run.workers.call("reopen")
        return outcome

    async def _reopen(self) -> Evidence:
        self._workload.reopen_books()
        self.holds_load = False
        return Evidence(verified=True, measured={"recovered": True})
