"""Joins the subscriber, the clients' record, the checker and the report of ``--change-feed`` to a run."""

import contextlib
from collections.abc import AsyncIterator, Sequence
from typing import cast

from quorumquake.checkers.feed.checker import FeedChecker
from quorumquake.checkers.kinds import BANK
from quorumquake.checkers.shipped.feed_panics import feed_panic_notes
from quorumquake.cluster.api import Store
from quorumquake.cluster.facilities import facilities_of
from quorumquake.harness.commit_record.feature import RecordsCommits
from quorumquake.harness.commit_record.record import CommitRecord
from quorumquake.harness.commit_record.store import Recording
from quorumquake.harness.config.capabilities.feed import FeedOptions
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.interfaces import Checker
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import Clock
from quorumquake.harness.feature import BackgroundTask, CheckCase
from quorumquake.harness.feature.rare_hooks import KnowsPanics
from quorumquake.harness.feed.connection import FeedConnection, FeedStore
from quorumquake.harness.feed.service_safe_point import NOTE, ServiceSafePoint
from quorumquake.harness.feed.subscriber import Subscriber
from quorumquake.harness.records.feed import FEED
from quorumquake.workloads.parts.registry import prefix_of, traits_of
lazy from quorumquake.harness.workers.own_client import own_clients
lazy from quorumquake.reports.words.run_facts import store_versions


class FeedWatch(RecordsCommits, KnowsPanics):
    """Follows the change feed with a client of its own. The feed adds no operation to the history."""

    after = (RecordsCommits, *RecordsCommits.after)  # it records the safe point that all others have left
    record = FEED
    switch = "change-feed"
    _subscriber: Subscriber | None = None  # only in the harness

    # The plan.

    @staticmethod
    def applies(spec: RunSpec) -> bool:
        return FeedOptions.read(spec).change_feed

    def notes(self) -> list[str]:
        return feed_panic_notes(self.spec.releases) if self.spec.cluster_choice.owned else [NOTE]

    def panic_notes(self, versions: Sequence[str]) -> list[str]:
        return feed_panic_notes(versions)

    # The subscriber.

    @contextlib.asynccontextmanager
    async def during_run(self) -> AsyncIterator[None]:
        run = self.run
        choice = self.spec.cluster_choice
        for warning in feed_panic_notes(store_versions(run.cluster.describe().get("stores"))):
            run.warn(warning)
        async with contextlib.AsyncExitStack() as stack:
            record = CommitRecord(prefix_of(run.workload), self.open_record(FEED))
            store = cast("FeedStore", await self._connect(stack))
            service = f"quorumquake-{record.prefix.split(b'/')[2].decode()}"
            hold = None if choice.owned else ServiceSafePoint(store, service, run.warn)
            connection = FeedConnection(
                store,
                record,
                others_may_collect=choice.real_tikv and not choice.new_servers,
                name_at=facilities_of(run.cluster).name_at,
                # False starts provoke races in the store, so a user's cluster gets none.
                false_starts=Streams(self.spec.seed)("false starts") if choice.real_tikv and choice.owned else None,
            )
            self._subscriber = Subscriber(connection, Streams(self.spec.seed)("change feed"), hold)
            stack.push_async_callback(self._subscriber.close)
            await self._subscriber.begin()
            yield

    async def _connect(self, stack: contextlib.AsyncExitStack) -> Store:
        """Return a client that uses neither the processes nor the proxy of the workload's clients."""
        run = self.run
        if run.workers is None:
            store = run.cluster.store("subscriber")
            stack.push_async_callback(store.close)
            return store
        stores = await stack.enter_async_context(own_clients(run))
        return stores.open()

    def background_task(self, clock: Clock, origin_ns: int) -> BackgroundTask:
        assert self._subscriber is not None
        return self._subscriber.follow(clock)

    def end_main_phase(self) -> None:
        assert self._subscriber is not None
        self._subscriber.is_main_phase = False

    def finish(self) -> bool:
        assert self._subscriber is not None
        return self._subscriber.finish()

    def recording(self) -> Recording | None:
        return self._subscriber.recording() if self._subscriber else None

    # The check.

    def judges(self, case: CheckCase) -> list[Checker]:
        total = self.spec.workload_options.get("total") if traits_of(case.workload).kind is BANK else None
        return [FeedChecker(FEED.read(case.folder, case.history.attachments), total)]
