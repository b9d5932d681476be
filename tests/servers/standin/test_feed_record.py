"""``--change-feed`` with client processes. The stand-in has no feed, so the test supplies one that sends no commit."""

import asyncio

import pytest

from quorumquake.cluster.api.feed import FeedMessage, FeedRow
from quorumquake.cluster.tikv.clients.client_go.store import GoStore

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("workloads")]


class WithoutCommits:
    region = 1
    store = "kv1"

    def __init__(self, client, end):
        self.end = end
        self._client = client
        self._first = [FeedMessage([FeedRow("initialized")])]

    async def receive(self):
        await asyncio.sleep(0.2)
        return [self._first.pop() if self._first else FeedMessage(resolved_ts=await self._client.current_timestamp())]

    def close(self):
        pass


def test_client_processes_record_each_commit_that_the_feed_must_send(standin, judged, monkeypatch):
    async def subscribe(client, _start, end, _checkpoint):
        return WithoutCommits(client, end)

    monkeypatch.setattr(GoStore, "subscribe", subscribe)
    options = {"cluster": standin.url, "client": "client-go", "time_limit": 2, "seed": 1, "value_size": "mixed"}
    results, history = judged(workload="set", change_feed=True, **options)
    assert [each.checker for each in results.verdicts if each.valid is False] == ["change-feed"], results.verdicts
    assert results.details_of("change-feed")["judged"] == sum("commit_ts" in (op.ext or {}) for op in history.ops())


def test_a_store_without_a_feed_is_named(standin, judged):
    results, _ = judged(workload="set", change_feed=True, cluster=standin.url, client="client-go", time_limit=2)
    (verdict,) = (each for each in results.verdicts if each.checker == "change-feed")
    assert verdict.valid == "unknown"
    assert "has no change feed" in verdict.note
