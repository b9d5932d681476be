"""Recovers a cluster by force, after it has lost most of its stores, or its first site."""

import contextlib
import itertools
import json
import time
from collections.abc import AsyncIterator, Sequence
from functools import partial
from typing import Final, Literal

from quorumquake.cluster.tikv.access import PRELOAD_START
from quorumquake.cluster.tikv.clients.client_go.backups import BackupReply
from quorumquake.cluster.tikv.clients.client_go.numbered_calls import NumberedCalls
from quorumquake.cluster.tikv.pd.api import PdError, PdRegion, until_pd
from quorumquake.cluster.tikv.pd.recovery import RECOVERY_TIMEOUT_S, RecoveryApi
from quorumquake.cluster.tikv.pd.two_sites import as_json, members_among, rules_of_survivors, stores_among
from quorumquake.cluster.tikv_in_docker.cluster import DockerCluster
from quorumquake.cluster.tikv_in_docker.disasters import RuinedCluster
from quorumquake.harness.config.capabilities.drill import RowOptions
from quorumquake.harness.config.deployment import Sites
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.text import listed
from quorumquake.harness.core.time import MILLISECOND
from quorumquake.harness.drill.disaster.runbook import BrokenPromise, Runbook, call
from quorumquake.harness.feature import Run
from quorumquake.harness.records.drill.disaster_entries import Recovered
from quorumquake.harness.records.drill.disasters import STRICT_STATES
from quorumquake.harness.system.aio import retry
from quorumquake.harness.workers.own_client import own_backups
from quorumquake.workloads.parts.registry import prefix_of

Process = NumberedCalls[BackupReply]

IN_STORES: Final = "/backups"  # no request of a forced recovery uses a folder
_UNSAFE_RECOVERY: Final = "https://docs.pingcap.com/tidb/stable/online-unsafe-recovery"
_PD_RECOVER: Final = "https://docs.pingcap.com/tidb/stable/pd-recover"
_CALL_S: Final = 60.0  # also for PD to notice that a store is gone, which takes 20 s
_UNSAFE_S: Final = RECOVERY_TIMEOUT_S + 180.0  # after its timeout, PD tries for two minutes to end the forced leaders
_LEADERS_S: Final = 420.0  # a hibernating region reports within five minutes
_FLASHBACK_S: Final = 180.0
_PRELOAD_S: Final = 3600.0  # for the flashback of the preloaded regions


@contextlib.asynccontextmanager
async def go_process(
    run: Run, folder: str = "", in_stores: str = IN_STORES, prefix: bytes = b""
) -> AsyncIterator[Process]:
    """Yield a Go process for the keys of the run, or for those with ``prefix``. PD must answer at its start."""
    prefix = prefix or prefix_of(run.workload)
    async with own_backups(run) as process:
        process.send(task="quorumquake", start=prefix, end=prefix[:-1] + b"0", storage=in_stores, folder=folder)
        yield process


class ForcedRecovery:
    """Runs a forced recovery, and raises Abandoned if a step fails. ``keys`` are the keys of all accounts."""

    def __init__(
        self, run: Run, cluster: DockerCluster, ruins: RuinedCluster, runbook: Runbook, keys: Sequence[bytes]
    ) -> None:
        self._run = run
        self._cluster = cluster
        self._ruins = ruins
        self._step = runbook.step
        self._keys = keys
        self._api = RecoveryApi(cluster.pd_addresses, access=cluster.api.access)
        self._point = self._first_ts = self._clock_ms = 0
        self._origin: Literal["", "survivors", "pd"] = ""
        self._unvouched: set[int] = set()

    async def aclose(self) -> None:
        """Close the connections."""
        await self._api.close()

    def outcome(self, now: int) -> Recovered:
        """Return the entry that records the recovery point and the accounts without a guarantee."""
        return Recovered(now, self._point, self._origin, sorted(self._unvouched), self._first_ts, self._clock_ms)

    async def after_majority(
        self, process: Process, lost: Sequence[str], survivors: Sequence[str], sites: Sites | None
    ) -> None:
        """Recover from the loss of these stores. ``process`` must have started before the disaster."""
        await self._choose_point(process, survivors)
        with self._step("List the lost stores", "pd-ctl store", _UNSAFE_RECOVERY):
            stores = await retry(self._api.stores, PdError, _CALL_S, 1)
        ids = [store.id for store in stores if self._cluster.servers.name_at(store.address) in lost]
        if sites:
            await self._leave_first_site(sites)
        await self._recover_regions(ids)
        await self._flash_back()

    async def after_first_site(self, process: Process, sites: Sites, last_state: str) -> None:
        """Recover in the second site. ``last_state`` is the last state that PD has reported."""
        member, stores = members_among(sites.second)[0], stores_among(sites.second)
        with self._step(f"Read the last state that {member} knows", "cat DR_STATE  # in PD's data folder"):
            stored = await self._ruins.stored_state(member)
        if {stored, last_state}.isdisjoint(STRICT_STATES):
            await self._choose_point(process, stores)
        with self._step(f"Stop {listed(sites.second)}"):
            await self._ruins.kill(sites.second)
            self._ruins.give_up(members_among(sites.second)[1:])
        await self._rebuild_pd(member)
        await self._leave_first_site(sites)
        with self._step(f"Start {listed(stores)}, and wait until PD lists them all", "tikv-server --pd-endpoints=..."):
            await self._ruins.restart(stores)
            known = await until_pd(self._api.stores, lambda found: len(found) == len(stores), _CALL_S)
            if len(known or ()) < len(stores):  # the unsafe recovery would take the others for lost
                raise EnvironmentFailure(f"PD lists {len(known or ())} of them after {_CALL_S:g} s")
        await self._recover_regions(())
        await self._flash_back()

    async def _leave_first_site(self, sites: Sites) -> None:
        rules = as_json(rules_of_survivors(sites))
        bundle = json.dumps([{"group_id": "pd", "rules": rules}])
        save = f"echo '{bundle}' > rules.json && pd-ctl config placement-rules rule-bundle save --in=rules.json"
        with self._step("Place all replicas in the second site", save):
            await retry(partial(self._api.replace_rules, rules), PdError, _CALL_S, 0.5)
        with self._step("End DR Auto-Sync", "pd-ctl config set replication-mode majority"):
            await retry(self._api.end_auto_sync, PdError, _CALL_S, 0.5)

    async def _choose_point(self, process: Process, survivors: Sequence[str]) -> None:
        """Read the timestamp for the flashback now: a restart resets it, and the recovery moves it past lost writes."""
        if RowOptions.read(self._run.features.spec).flashback == "pd":
            with self._step("Read PD's lowest resolved timestamp", "pd-ctl min-resolved-ts"):
                self._point, self._origin = await retry(self._api.min_resolved_ts, PdError, _CALL_S, 0.5), "pd"
                _require_point(self._point)
            return
        command = "tikv-ctl --host STORE get-region-read-progress -r REGION  # safe_ts of each replica, unless it is 0"
        with self._step(f"Read the lowest safe timestamp of {listed(survivors)}", command):
            addresses = [self._cluster.servers[store].host_port for store in survivors]
            found = (await call(process, "safe-ts", _CALL_S, stores=addresses, keys=self._keys)).safe_ts
            self._point, self._origin = min(filter(None, found), default=0), "survivors"
            self._unvouched = {account for account, ts in enumerate(found) if not ts}
            _require_point(self._point)

    async def _rebuild_pd(self, member: str) -> None:
        address = self._cluster.servers[member].host_port
        self._api.ask_only([address])
        with self._step(f"Start {member} as a PD of its own", "pd-server --force-new-cluster ...", _PD_RECOVER):
            await self._ruins.restart([member], "--force-new-cluster")
        with self._step(
            "Repair its metadata", f"pd-recover --from-old-member --endpoints=http://{address}", _PD_RECOVER
        ):
            await retry(self._api.repair_old_member, PdError, _CALL_S, 0.5)
        with self._step(f"Restart {member}", "pd-server ...  # without --force-new-cluster", _PD_RECOVER):
            await self._ruins.restart([member])
            async with go_process(self._run) as process:
                self._first_ts = (await call(process, "timestamp", _CALL_S)).ts
                self._clock_ms = time.time_ns() // MILLISECOND

    async def _recover_regions(self, ids: Sequence[int]) -> None:
        api = self._api
        command = "pd-ctl unsafe remove-failed-stores"
        which = ",".join(map(str, ids)) or "--auto-detect"
        with self._step("Begin the unsafe recovery, as soon as PD accepts it", f"{command} {which}", _UNSAFE_RECOVERY):
            await retry(partial(api.remove_failed_stores, ids), PdError, _CALL_S, 0.5)
        with self._step("Wait until the unsafe recovery has finished", f"{command} show", _UNSAFE_RECOVERY):
            last = await until_pd(api.unsafe_recovery, lambda now: now.is_finished or now.has_failed, _UNSAFE_S)
            if last is None:
                raise PdError("PD does not answer")
            if not last.is_finished:
                raise (BrokenPromise if last.has_failed else PdError)(f'PD says "{last.stage}"')
        for account, key in enumerate(map(api.encode, self._keys)):
            if any(start <= key and (not end or key < end) for start, end in last.emptied):
                self._unvouched.add(account)
        with self._step("Wait until PD knows a leader for each region", "pd-ctl region"):
            regions = await until_pd(api.regions, self._are_led, _LEADERS_S)
            if regions is None:
                raise PdError("PD does not answer")
            if not self._are_led(regions):
                raise BrokenPromise(f"some accounts have none after {_LEADERS_S:g} s")

    def _are_led(self, regions: Sequence[PdRegion]) -> bool:
        first, last = self._api.encode(self._keys[0]), self._api.encode(self._keys[-1])
        led = [
            region
            for region in regions
            if region.leader and region.start <= last and (not region.end or first < region.end)
        ]
        is_gapless = all(left.end == right.start for left, right in itertools.pairwise(led))
        return bool(led) and is_gapless and led[0].contains(first) and led[-1].contains(last)

    async def _flash_back(self) -> None:
        if self._point:
            command = f"tikv-ctl --pd {self._cluster.pd_addresses[0]} flashback -v {self._point}"
            with self._step("Flash the accounts back to that timestamp", command):
                async with go_process(self._run) as process:
                    await call(process, "flashback", _FLASHBACK_S, ts=self._point)
            if self._run.features.spec.preload:  # that command treats all regions, so their time counts too
                with self._step("Wait until it has flashed the preloaded regions back"):
                    async with go_process(self._run, prefix=PRELOAD_START) as process:
                        await call(process, "flashback", _PRELOAD_S, ts=self._point)


def _require_point(ts: int) -> None:
    if not ts:
        raise EnvironmentFailure("there is none; resolved-ts.enable must be true")
