"""The times of a forced recovery, against canned answers."""

import asyncio
import contextlib
from types import SimpleNamespace

import pytest

from quorumquake.cluster.tikv.access import PLAIN, PRELOAD_START
from quorumquake.cluster.tikv.pd.recovery import RecoveryApi
from quorumquake.harness.drill.disaster import forced
from quorumquake.harness.drill.disaster.runbook import Runbook


def test_the_drill_waits_until_pd_has_given_a_recovery_up(monkeypatch):
    async def ask(_self, _method, _path, content):
        requests.append(content)

    requests = []
    monkeypatch.setattr(RecoveryApi, "ask", ask)
    asyncio.run(RecoveryApi(["pd1:1"]).remove_failed_stores([1, 2]))
    last_stage_s = 120  # PD tries to end the forced leaders before it reports the failure
    assert requests[0].get("timeout", 600) + last_stage_s < forced._UNSAFE_S


@pytest.mark.parametrize(("preload", "starts"), [(None, [b"run/"]), ("1G", [b"run/", PRELOAD_START])])
def test_the_timed_flashback_includes_the_preloaded_regions(monkeypatch, preload, starts):
    class Process:
        def send(self, start, **_):
            self.start = start

        async def ask(self, op, _limit_s, ts):
            calls.append((op, self.start, ts))
            return SimpleNamespace(error="")

    calls = []
    monkeypatch.setattr(forced, "own_backups", lambda _: contextlib.nullcontext(Process()))
    monkeypatch.setattr(forced, "prefix_of", lambda _: b"run/")
    run = SimpleNamespace(workload=None, features=SimpleNamespace(spec=SimpleNamespace(preload=preload)))
    cluster = SimpleNamespace(pd_addresses=["pd1:1"], api=SimpleNamespace(access=PLAIN))
    runbook = Runbook(SimpleNamespace(now=int), [].append, [].append)
    recovery = forced.ForcedRecovery(run, cluster, None, runbook, [])
    recovery._point = 7
    asyncio.run(recovery._flash_back())
    assert calls == [("flashback", start, 7) for start in starts]
