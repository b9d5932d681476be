"""Faults at the failpoints of TiKV. They are not part of ``all``: the published images have no failpoints.

A sleep is what a scheduler may do to any thread, and a panic is a kill at an exact place. ``return`` skips code, so it
is allowed only where TiKV does the same work later.

Before you add a point, read its place in TiKV. Leave out points that run for each key of a scan or compaction, or where
a panic forbids the next start. Add the point to docs/faults.md#failpoints, and with its first release to
``cluster/tikv/releases.py``, whose docstring says where an older one belongs.
"""

from collections.abc import Mapping, Sequence
from typing import Any, ClassVar, Final, cast

from msgspec.structs import replace

from quorumquake.cluster.api import SET_FAILPOINTS, Evidence, Faults
from quorumquake.cluster.api.faults import Failpoint, Failpoints
from quorumquake.harness.config.option_types import NAMES, choice, whole_number
from quorumquake.harness.core.errors import UsageError, require_names
from quorumquake.harness.core.planned import PlannedFault
from quorumquake.harness.core.rng import Stream
from quorumquake.nemesis.effects import Effect, Resource, Stage
from quorumquake.nemesis.fault import Injection, Parameter
from quorumquake.nemesis.process_faults import Kill
from quorumquake.nemesis.situation import Situation, Topology
from quorumquake.nemesis.store_fault import StoreFault, require_single_hold
from quorumquake.nemesis.targets import FaultParams

# Requests pass these all the time.
BUSY: Final = (
    # Writes, which hold the latches of their keys. At the third point, readers of the key wait too.
    "scheduler_async_snapshot_finish", "txn_before_process_write", "before-set-lock-in-memory",
    "after_calculate_min_commit_ts", "after_prewrite_one_key", "raftkv_async_write", "raftkv_async_write_finish",
    "scheduler_async_write_finish",
    # Reads.
    "before-storage-check-memory-locks", "cm_after_read_key_check", "localreader_on_find_delegate",
    "after_pass_lease_check", "propose_readindex_from_follower", "point_getter_get",
    # Raft, and the safe timestamp of stale reads. All regions of the thread wait.
    "after_propose", "raft_before_save", "raft_between_save", "raft_after_save", "raft_before_follower_send",
    "on_handle_apply", "before_nofity_apply_res", "on_apply_res", "resolved_ts_after_handle_change_log",
)  # fmt: skip
# A store passes these only in a split, a merge, a snapshot, or a move of a replica or a leader.
RARE: Final = (
    "apply_before_split", "on_split_invalidate_locks",
    "apply_before_prepare_merge", "apply_after_prepare_merge", "on_apply_res_prepare_merge",
    "apply_before_commit_merge",
    "snapshot_enter_do_build", "raft_before_apply_snap", "raft_after_apply_snap", "region_apply_snap",
    "region_apply_snap_before_write", "apply_snapshot_finished", "raft_before_applying_snap_finished",
    "change_peer_after_update_region", "destroy_peer", "raft_store_after_destroy_peer",
    "invalidate_locks_before_transfer_leader",  # holds a read lock on the region's pessimistic locks
    "resolved_ts_after_scanner_get_snapshot",
)  # fmt: skip
# Here ``return`` only postpones work.
POSTPONING: Final = (
    "delay_update_max_ts",  # a new leader asks PD for a timestamp one second later
    "on_schedule_merge",  # the next tick tries the merge again
    "apply_pending_snapshot",  # the snapshot stays in its queue, which a timer looks at again
)
# A store passes these when a subscription or a log backup begins or flushes. Only a search with ``--diff`` draws them.
OF_READERS: Final = (
    "cdc_before_initialize", "cdc_incremental_scan_start", "before_schedule_incremental_scan",
    "before_post_incremental_scan", "before_schedule_resolver_ready",
    "scan_after_get_snapshot", "delay_on_start_observe", "after_moving_to_flushing_files",
)  # fmt: skip

SLEEP_MS: Final = (20, 100, 400)
MEAN_SLEEP_MS: Final = 4  # for each pass of a busy point, so that the store goes on serving
PANIC_PERCENT: Final = 5  # of the passes of a busy point
# How many points one fault draws. It takes more rare points than busy ones, because most rare points never fire.
BUSY_SLEEPS: Final = 4
BUSY_PANICS: Final = 2
RARE_POINTS: Final = 6


class Armed(Effect, frozen=True):
    """Some stores have failpoints set."""

    stage = Stage.INSIDE_SERVERS
    nodes: tuple[str, ...]
    points: tuple[Failpoint, ...]

    @property
    def resource(self) -> Resource:
        """These failpoints on these stores, as one resource. The cluster itself handles sets that overlap."""
        return ("failpoints", *self.nodes, *(f"{point.name}={point.action}" for point in self.points))

    async def switch(self, faults: Faults, *, on: bool) -> Evidence:
        """Set the points, or remove them; then the evidence says which ones fired."""
        return await cast("Failpoints", faults).set_failpoints(self.nodes, self.points, on=on)

    @property
    def holds_down(self) -> Mapping[str, str]:
        """The stores as dead if a point panics, because they may then exit at any moment."""
        return dict.fromkeys(self.nodes, "dead") if any(point.action == "panic" for point in self.points) else {}

    @property
    def label(self) -> str:
        """The effect and its stores."""
        return f"armed {','.join(self.nodes)}"


class _AtFailpoints(StoreFault):
    needs = (SET_FAILPOINTS,)
    parameters = (Parameter("points", NAMES),)
    allowed: ClassVar[tuple[str, ...]]
    lengths = (0, 60, 40)  # some failpoints are seldom hit

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values. Raise UsageError unless it names only stores and reviewed points."""
        plan = super().complete(given, topology)
        if not plan.get("points"):
            raise UsageError(f'it needs points, such as points = ["{BUSY[0]}"]')
        require_names("failpoint", plan["points"], self.allowed)
        return {**plan, "points": list(plan["points"])}

    def arm(self, plan: FaultParams, situation: Situation, points: list[Failpoint]) -> Injection:
        """Return the effect that sets ``points`` on the running target stores. Raise NotApplicable if no store runs."""
        targets = self.running_stores(plan, situation)
        return Injection(targets, [Armed(tuple(targets), tuple(points))])


class FailpointDelay(_AtFailpoints):
    """Threads of stores sleep at some points, which widens the windows of races."""

    kind = "failpoint-delay"
    wording = ("delay at failpoints", "delays at failpoints")
    aims_at = (("stores", 3), ("region-leader", 1), ("minority", 1))
    parameters = (
        *_AtFailpoints.parameters,
        Parameter("sleep_ms", whole_number(1, 2_000), SLEEP_MS[1]),
        Parameter("stalls", choice("some", "hold")),
    )
    allowed = (*BUSY, *RARE, *POSTPONING, *OF_READERS)

    def complete(self, given: Mapping[str, Any], topology: Topology) -> FaultParams:
        """Make a plan from a scenario's values."""
        return require_single_hold(super().complete(given, topology))

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the target stores, the failpoints to delay, and the length of a sleep.

        The failpoints are some frequently reached ones, some rarely reached ones, and one that postpones work.
        """
        points = [*stream.sample(BUSY, BUSY_SLEEPS), *stream.sample(RARE, RARE_POINTS), stream.choice(POSTPONING)]
        return {**super().draw(stream, topology), "points": points, "sleep_ms": stream.choice(SLEEP_MS)}

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return the effect that makes the plan's failpoints sleep, or postpone their work.

        A failpoint that requests reach all the time sleeps only on a share of its hits: the longer the sleep, the
        fewer. In a hold, each hit sleeps. The action ``pause`` would never end in a store that is shutting down.
        """
        ms = plan["sleep_ms"]
        percent = 100 if plan.get("stalls") == "hold" else min(100, max(1, 100 * MEAN_SLEEP_MS // ms))
        points = [
            Failpoint(name, "return")
            if name in POSTPONING
            else Failpoint(name, "sleep", percent if name in BUSY else 100, ms)
            for name in plan["points"]
        ]
        return self.arm(plan, situation, points)


class FailpointPanic(_AtFailpoints):
    """A store panics at the first of some points that fires. The cluster starts it again, as after any crash."""

    kind = "failpoint-panic"
    wording = ("panic at a failpoint", "panics at failpoints")
    aims_at = (("region-leader", 2), ("minority", 1))
    recovery_ms = Kill.recovery_ms
    allowed = (*BUSY, *RARE)

    def draw(self, stream: Stream, topology: Topology) -> FaultParams:
        """Draw the target stores and the failpoints that panic: either frequently or rarely reached ones.

        The two are never mixed, because a frequently reached one would always fire first.
        """
        points = stream.sample(BUSY, BUSY_PANICS) if stream.chance(1, 2) else stream.sample(RARE, RARE_POINTS)
        return {**super().draw(stream, topology), "points": points}

    def resolve(self, plan: FaultParams, situation: Situation) -> Injection:
        """Return the target stores, and the effect that makes the plan's failpoints panic there.

        A rarely reached failpoint panics on every hit, a frequently reached one on ``PANIC_PERCENT`` percent of its
        hits.
        """
        points = [Failpoint(name, "panic", PANIC_PERCENT if name in BUSY else 100) for name in plan["points"]]
        return self.arm(plan, situation, points)


def with_points(fault: PlannedFault, points: Sequence[str], stream: Stream) -> PlannedFault:
    """Return a fault at failpoints with some of these points in place of its own. Any other fault stays as it is."""
    if fault.kind == FailpointPanic.kind:  # a busy point would always fire first
        fitting = [name for name in points if name in RARE] or [name for name in points if name in BUSY]
    else:
        fitting = list(points) if fault.kind == FailpointDelay.kind and "stalls" not in fault.plan else []
    if not fitting:
        return fault
    drawn = stream.sample(fitting, min(len(fitting), len(fault.plan["points"]), RARE_POINTS))
    return replace(fault, plan={**fault.plan, "points": drawn})
