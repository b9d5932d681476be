"""Faults that aim at the moment in which a region changes: its leader, its replicas or its range.

Such a moment lasts milliseconds, so watching for it is too slow. Each fault is set first, and then orders the change.
"""

import asyncio
import contextlib
from abc import abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from functools import partial
from typing import Any, ClassVar, Final, NamedTuple, cast

from quorumquake.cluster.api import AIM_AT_CHANGES, DISTURB_REQUESTS, QUEUED_DELAY, Evidence, Faults
from quorumquake.cluster.api.faults import Aims, Place
from quorumquake.cluster.api.requests import REQUEST_KINDS, ClientRequests
from quorumquake.harness.config.option_types import choice
from quorumquake.harness.core.time import SECOND
from quorumquake.nemesis.churn import attempt
from quorumquake.nemesis.effects.links import Impaired, late_links
from quorumquake.nemesis.fault import InstantFault, Parameter
from quorumquake.nemesis.situation import TIKV, NotApplicable, Situation, Topology
from quorumquake.nemesis.targets import FaultParams

CHANGES: Final = ("transfer", "snapshot", "split", "merge")  # snapshot: a new replica leads as soon as it has the data
CATCH_S: Final = 0.7  # for a request of a region to be held; then the fault tries the next region
SEARCH_S: Final = 8.0  # for a region that can change, and has such a request
SETTLE_S: Final = 4.0  # of that time, for one that PD is not changing; under ``shuffle`` there may be none
AGAIN_S: Final = 0.3  # between two passes over the regions
CHANGE_S: Final = 8.0  # then the fault ends, and a later change does not count
POLL_S: Final = 0.01
SAMPLED_KEYS: Final = 8  # about this many keys are tried in a pass, because each costs a request to PD

_Order = Callable[[float], Coroutine[Any, Any, Evidence]]


class Trap(NamedTuple):
    """The delays and held requests that are in force while a region changes, and their timing."""

    late: Sequence[Impaired] = ()  # the delayed links
    caught: Sequence[str] = ()  # the kinds of requests to the region that are held; the order waits for one of them
    gather_s: float = 0  # after the catch, for further requests to be caught
    shielded: str = ""  # after that, other kinds of requests to this store and its other regions wait too
    before_s: float = 0  # from then to the order
    release_s: float | None = None  # from the order to the release of ``caught``, unless PD reports the change sooner
    after_s: float = 0  # from the release until the fault may end


def _change(*, mostly: str) -> Parameter:
    return Parameter("change", choice(*CHANGES), default=CHANGES[0], drawn=(*[mostly] * 6, "split", "merge"))


class _Aimed(InstantFault):
    """The base of faults that delay links or hold requests (a ``Trap``) while they make a region change.

    Such a fault is verified if PD reports the change while the trap is in force.
    """

    wording = ("fault at a change of a region", "faults at changes of regions")
    needs = (AIM_AT_CHANGES, DISTURB_REQUESTS, QUEUED_DELAY)
    needs_roles = (TIKV,)
    in_all = False
    needs_calm = True
    real_ms = 4_000
    parameters = (_change(mostly="transfer"),)
    aims_at_key = True
    every_ns = 15 * SECOND  # for each kind
    limit_s = CHANGE_S  # generous, because PD may take long to give a change up

    def why_impossible(self, topology: Topology) -> str:
        """Return why the cluster cannot have the fault, such as a lack of a second store; empty if it can."""
        return super().why_impossible(topology) or ("it needs two stores" if len(topology.stores) < 2 else "")

    @abstractmethod
    def trap(self, place: Place, next_leader: str, topology: Topology) -> Trap:
        """Return a plan of which links to delay and which requests to hold while a region changes.

        ``place`` says where the region is now, and ``next_leader`` leads its keys after the change.
        """

    async def perform(self, plan: FaultParams, situation: Situation) -> tuple[list[str], Evidence]:
        """Move, split or merge the drawn key's region while links are delayed or requests held, as ``trap`` plans.

        Return the old and the next leader, and the evidence. Try other regions if no request comes to be held, or if PD
        changes the region first; raise NotApplicable if no region is left.
        """
        requests = situation.requests
        if requests is None:
            raise NotApplicable("the clients do not run in processes of their own")
        keys = situation.keys_from(plan["key"])
        aims = cast("Aims", situation.faults)
        wants_spare = plan["change"] == "snapshot" and situation.topology.has_spare_store
        async for key, place in _places(aims, keys[:: max(1, len(keys) // SAMPLED_KEYS)], wants_spare=wants_spare):
            change, next_leader = _choose_change(plan["change"], place, plan["id"])
            at = b"%s~%d" % (key, plan["id"]) if change == "split" else key  # where no split has been
            order = partial(_order_change, change, at, next_leader, situation.faults)
            trap = self.trap(place, next_leader, situation.topology)
            is_ready = partial(_is_still_at, aims, key, place)
            try:
                found = await _inject_during_change(trap, place, situation, requests, is_ready=is_ready, order=order)
            finally:
                await requests.hold(())
            if found is not None:
                targets = list(dict.fromkeys([place.leader, next_leader]))
                return targets, Evidence(found.verified, {"change": change, **found.measured})
        raise NotApplicable("no region had a leader, a follower and a request to hold")


async def _places(aims: Aims, keys: Sequence[bytes], *, wants_spare: bool) -> AsyncIterator[tuple[bytes, Place]]:
    """Yield the regions of these keys that have a leader and a follower, again and again for ``SEARCH_S``.

    Clients recover from a fault some seconds before the followers have caught up, and PD has heard of it. For the
    first ``SETTLE_S``, skip the regions that PD is changing, and with ``wants_spare`` those that no further store can
    take. PD gives no replica to a store that is busy, as after a restart.
    """
    clock = asyncio.get_running_loop()
    deadline = clock.time() + SEARCH_S
    settled_only_until = clock.time() + SETTLE_S
    while clock.time() < deadline:
        tried = set[int]()
        for key in keys:
            place = await aims.place_of(key)
            if place is None:
                continue
            is_second_choice = place.is_moving or (wants_spare and not place.spare)
            if is_second_choice and clock.time() < settled_only_until:
                continue
            if place.followers and place.region not in tried and clock.time() < deadline:
                tried.add(place.region)
                yield key, place
        await asyncio.sleep(AGAIN_S)


async def known_place(aims: Aims, key: bytes) -> Place | None:
    """Return where a key's region is; None if it has no leader, or if PD does not answer."""
    try:
        return await aims.place_of(key)
    except Exception:  # noqa: BLE001 (the search for a region reports that if it lasts)
        return None


async def _is_still_at(aims: Aims, key: bytes, place: Place) -> bool:
    """Return whether a key's region has kept the leader and followers of ``place``, and PD has not begun to move it."""
    now = await known_place(aims, key)
    if now is None or (now.is_moving and not place.is_moving):
        return False
    return now.region == place.region and now.leader == place.leader and set(now.followers) >= set(place.followers)


async def _inject_during_change(
    trap: Trap,
    place: Place,
    situation: Situation,
    requests: ClientRequests,
    *,
    is_ready: Callable[[], Awaitable[bool]],
    order: _Order,
) -> Evidence | None:
    """Delay the links and hold the requests that ``trap`` lists, change the region by ``order``, then release them.

    Return evidence that is verified if PD reported the change while they were delayed or held. Return None if no
    request came to be held, or if ``is_ready`` is false just before the order; then no change is ordered.
    """
    clock = asyncio.get_running_loop()
    caught = [f"{kind} in {place.region}" for kind in trap.caught]
    others = [kind for kind in REQUEST_KINDS if trap.shielded and kind not in trap.caught]
    led = [f"in {region}" for region in place.led.get(trap.shielded, ()) if region != place.region]
    shield = [f"{kind} {where}" for kind in others for where in (f"at {place.addresses[trap.shielded]}", *led)]
    async with asyncio.TaskGroup() as tasks, situation.under(trap.late) as late:
        began = clock.time()
        if caught and not await _catch(requests, caught):
            return None
        await asyncio.sleep(trap.gather_s)
        await requests.hold([*caught, *shield])
        await asyncio.sleep(trap.before_s)
        if not await is_ready():
            return None
        change = tasks.create_task(order(began))
        await asyncio.wait([change], timeout=trap.release_s or CHANGE_S)
        is_inside = change.done()
        held = await requests.hold(shield)
        await asyncio.sleep(trap.after_s)
        await requests.hold(())
        if trap.release_s:  # the delay stays until PD has heard of the change
            is_inside = bool((await asyncio.wait([change], timeout=CHANGE_S))[0])
        ended_ms = round(1000 * (clock.time() - began))
    evidence = change.result()
    measured = {**evidence.measured, **late.measured, "held_requests": held, "lasted_ms": ended_ms}
    return Evidence(evidence.verified and is_inside, measured)


def _choose_change(change: str, place: Place, number: int) -> tuple[str, str]:
    """Return how to change a region (split, merge, snapshot or transfer), and the store that then leads its keys.

    A change that the region cannot have now becomes a leader transfer. ``number`` picks among the possible stores.
    """
    if change == "split":
        return change, place.leader
    if change == "merge" and place.neighbour:
        return change, place.neighbour
    if change == "snapshot" and place.spare:
        return change, place.spare[number % len(place.spare)]
    return "transfer", place.followers[number % len(place.followers)]


async def _order_change(change: str, key: bytes, next_leader: str, faults: Faults, began: float) -> Evidence:
    """Split or merge the region of ``key``, or make ``next_leader`` its leader. An error gives unverified evidence.

    The evidence says how long after ``began``, a time on the event loop's clock, PD reported the change.
    """
    if change in ("split", "merge"):
        evidence = await attempt((faults.split_region if change == "split" else faults.merge_region)(key))
    else:
        evidence = await attempt(cast("Aims", faults).hand_over(key, next_leader))
    if "error" in evidence.measured:
        return evidence
    took_ms = round(1000 * (asyncio.get_running_loop().time() - began))
    return Evidence(evidence.verified, {**evidence.measured, "changed_at_ms": took_ms})


async def _catch(requests: ClientRequests, held: Sequence[str]) -> bool:
    """Hold the requests that ``held`` names; return whether a client sends one within ``CATCH_S``."""
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(CATCH_S):
            while not await requests.hold(held):  # noqa: ASYNC110
                await asyncio.sleep(POLL_S)
            return True
    return False


class DeafLeader(_Aimed):
    """The leader hears the other stores late, so it learns late that it leads no more. Clients reach it at once."""

    kind = "deaf-leader"
    first_ns = 3 * SECOND
    LATE_MS: ClassVar = 800  # well below the time until an election, also with the settings of --deep

    def trap(self, place: Place, next_leader: str, topology: Topology) -> Trap:  # noqa: ARG002
        """Return a plan to delay messages from the other stores to a region's leader while the region changes.

        The delay begins ``LATE_MS`` before the change is ordered, so that TCP adapts. Ignores ``next_leader``.
        """
        others = tuple(store for store in topology.stores if store != place.leader)
        late_s = self.LATE_MS / 1000
        return Trap([late_links(others, place.leader, self.LATE_MS)], before_s=late_s, after_s=late_s)


class LateHeir(_Aimed):
    """The next leader hears PD late, and the first requests that it gets are writes from before the change."""

    kind = "late-heir"
    first_ns = 1 * SECOND
    LATE_MS: ClassVar = 1_500

    def trap(self, place: Place, next_leader: str, topology: Topology) -> Trap:  # noqa: ARG002
        """Return a plan to delay PD's messages to ``next_leader``, and to hold the region's writes while it changes.

        The writes are released when PD reports the change. That report can be late too, so they wait for less than
        ``LATE_MS``. Several writes gather first, because soon after the shield all clients wait, and only few reads of
        their keys still reach the old leader. Ignores ``place``.
        """
        late = [late_links(topology.pds, next_leader, self.LATE_MS)]
        writes = ("prewrite", "write")
        return Trap(late, writes, gather_s=0.4, shielded=next_leader, before_s=0.3, release_s=1.1, after_s=0.4)


class OpenLocks(_Aimed):
    """The locks of a region stay open during the change, because all requests that would remove them wait."""

    kind = "open-locks"
    needs = (AIM_AT_CHANGES, DISTURB_REQUESTS)
    first_ns = 2 * SECOND
    parameters = (_change(mostly="snapshot"),)

    def trap(self, place: Place, next_leader: str, topology: Topology) -> Trap:  # noqa: ARG002
        """Return a plan to hold a region's commits, rollbacks and lock resolutions while it changes.

        It delays no link, and ignores all arguments.
        """
        return Trap(caught=("commit", "rollback", "resolution"))
