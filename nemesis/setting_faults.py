"""An operator changes settings of running stores, and changes them back."""

from collections.abc import Mapping, Sequence
from typing import Any, Final, cast

from quorumquake.cluster.api import Evidence, Faults
from quorumquake.cluster.api.inside_stores import CHANGE_SETTINGS, LiveSettings, SettingValue
from quorumquake.harness.config.option_types import NAMES
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.text import either
from quorumquake.nemesis.effects import Effect, NodeEffect, Stage
from quorumquake.nemesis.fault import Injection, Parameter
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.nemesis.store_fault import StoreFault
from quorumquake.nemesis.targets import FaultParams

_BOTH: Final = (False, True)
# A value may keep a store from serving, but never weakens a promise: nothing concerns syncing, leases or elections.
# Scenarios name these values, so do not remove one.
VALUES: Final[Mapping[str, tuple[SettingValue, ...]]] = frozendict({
    # Pools of threads.
    "raftstore.store-pool-size": (1, 3),
    "raftstore.apply-pool-size": (1, 3),
    "raftstore.store-io-pool-size": (1, 3),
    "raftstore.snap-generator-pool-size": (1,),
    "storage.scheduler-worker-pool-size": (1,),
    "readpool.unified.max-thread-count": (1,),
    "gc.num-threads": (2,),
    # Batches.
    "raftstore.store-max-batch-size": (1,),
    "raftstore.apply-max-batch-size": (1,),
    "raftstore.messages-per-tick": (1,),
    "raftstore.raft-max-inflight-msgs": (1,),
    "raftstore.raft-max-size-per-msg": ("1KiB",),
    "raftstore.raft-write-size-limit": ("1KiB",),
    "raftstore.cmd-batch": _BOTH,
    "server.raft-msg-max-batch-size": (1,),
    "gc.batch-keys": (1,),
    # Caches and memory.
    "raftstore.raft-entry-cache-life-time": ("100ms",),
    "storage.block-cache.capacity": ("64KiB",),
    "resolved-ts.memory-quota": ("1KiB",),
    "cdc.sink-memory-quota": ("64KiB",),
    "cdc.old-value-cache-memory-quota": ("1KiB",),
    "pessimistic-txn.in-memory-peer-size-limit": ("300B",),
    "pessimistic-txn.in-memory-instance-size-limit": ("1KiB",),
    # Queues, quotas and flow control.
    "readpool.unified.max-tasks-per-worker": (2,),
    "quota.foreground-cpu-time": (50,),
    "quota.foreground-write-bandwidth": ("16KiB",),
    "quota.foreground-read-bandwidth": ("64KiB",),
    "storage.flow-control.enable": _BOTH,
    "storage.flow-control.memtables-threshold": (1,),
    "storage.flow-control.l0-files-threshold": (2,),
    "storage.io-rate-limit.max-bytes-per-sec": ("256KiB",),
    "server.concurrent-send-snap-limit": (1,),
    "server.concurrent-recv-snap-limit": (1,),
    "server.snap-io-max-bytes-per-sec": ("256KiB",),
    "gc.max-write-bytes-per-sec": ("4KiB",),
    "cdc.incremental-scan-speed-limit": ("64KiB",),
    # Deadlines and intervals.
    "pessimistic-txn.wait-for-lock-timeout": ("1ms",),
    "pessimistic-txn.wake-up-delay-duration": ("0s", "500ms"),
    "raftstore.max-entry-cache-warmup-duration": ("0s", "1ms"),
    "raftstore.merge-check-tick-interval": ("100ms",),
    "resolved-ts.advance-ts-interval": ("200ms", "3s"),
    "cdc.min-ts-interval": ("100ms", "3s"),
    # Other ways to do the same work.
    "pessimistic-txn.pipelined": _BOTH,
    "pessimistic-txn.in-memory": _BOTH,
    "gc.enable-compaction-filter": _BOTH,
    "rocksdb.writecf.disable-auto-compactions": (True,),
    "rocksdb.lockcf.write-buffer-size": ("64KiB",),
})
_AT_ONCE: Final = 12  # so the five changes of a round try most settings


def _word(key: str, value: SettingValue) -> str:
    return f"{key}={str(value).lower() if isinstance(value, bool) else value}"


_BY_WORD: Final = frozendict({_word(key, value): (key, value) for key, values in VALUES.items() for value in values})


class Reconfigured(NodeEffect, frozen=True):
    """Settings of the store have these values, until it restarts."""

    acts_on = "settings"
    stage = Stage.INSIDE_SERVERS
    has_own_lock = True  # a kill must not wait until a store has answered
    settings: tuple[tuple[str, SettingValue], ...]

    async def change(self, faults: Faults, before: Sequence[Effect], after: Sequence[Effect]) -> Evidence:
        """Give the store the values of all effects in force, and its other settings their original ones."""
        del before
        settings = dict(pair for each in after if isinstance(each, Reconfigured) for pair in each.settings)
        return await cast("LiveSettings", faults).change_settings(self.node, settings)


class SettingChange(StoreFault):
    """Some settings of stores have other values for a while."""

    kind = "setting-change"
    wording = ("change of settings", "changes of settings")
    needs = (CHANGE_SETTINGS,)
    aims_at = (("stores", 3), ("region-leader", 1))
    parameters = (Parameter("settings", NAMES),)
    lengths = (10, 80, 10)  # a store applies some values only at a tick

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the target stores and some settings, each as ``KEY=VALUE``."""
        words = [_word(key, stream.choice(VALUES[key])) for key in stream.sample(list(VALUES), _AT_ONCE)]
        return {**super().draw(stream, topology), "settings": words}

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values. Raise UsageError unless it names only reviewed values."""
        plan = super().complete(given, topology)
        if not plan.get("settings"):
            raise UsageError(f'it needs settings, such as settings = ["{next(iter(_BY_WORD))}"]')
        for word in plan["settings"]:
            key = word.partition("=")[0].strip()
            require_names("setting", [key], VALUES)
            if word not in _BY_WORD:
                raise UsageError(f"write {either([_word(key, each) for each in VALUES[key]])}, not {word!r}")
        return {**plan, "settings": list(plan["settings"])}

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return an effect for each target store that runs."""
        targets = self.running_stores(plan, situation)
        settings = tuple(_BY_WORD[word] for word in plan["settings"])
        return Injection(targets, [Reconfigured(node, settings) for node in targets])
