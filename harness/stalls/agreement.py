"""Says in which way the replicas of a region, PD's view of it, or the members of PD disagree."""

from collections.abc import Mapping

from quorumquake.cluster.api.replicas import catch_up
from quorumquake.cluster.api.stalls import Route
from quorumquake.harness.records.stalls.probes import ReplicaState


def leader_of(states: Mapping[str, ReplicaState]) -> str:
    """Return the member that says it leads in the newest term; empty if none does."""
    newest = max((state.term for state in states.values()), default=0)
    return next((node for node, state in states.items() if state.role == "leader" and state.term == newest), "")


def may_sleep(states: Mapping[str, ReplicaState], route: Route) -> bool:
    """Return whether hibernation may stop a region's messages. A leader that is awake wakes all its followers."""
    if leader := leader_of(states):
        return states[leader].hibernates
    return bool(why_outdated(route, states)) or any(state.hibernates for state in states.values())


def why_outdated(route: Route, states: Mapping[str, ReplicaState]) -> str:
    """Return why PD may not know the current members of a region; empty if the replicas confirm them."""
    for store, state in states.items():
        if sum(state.epoch) > sum(route.epoch):
            return f"PD has the epoch {route.epoch}, and {store} has {state.epoch}"
    absent = sorted(route.peers.keys() - states.keys())
    return f"no replica leads, and {absent[0]} has none" if absent and not leader_of(states) else ""


def why_member_differs(state: ReplicaState, leader: str, of_leader: ReplicaState, target: int) -> str:
    """Return why a member of a Raft group does not follow its leader up to index ``target``; empty if it does."""
    if (state.leader, state.term) != (leader, of_leader.term):
        return f"it follows {state.leader or 'no leader'} in term {state.term}, but {leader} leads in {of_leader.term}"
    return f"it has applied index {state.applied} of {target}" if state.applied < target else ""


def why_replica_differs(route: Route, states: Mapping[str, ReplicaState], store: str, target: int) -> str:
    """Return why a store's replica disagrees with PD, or with the leader that the region has; empty if it agrees."""
    state, leader = states.get(store), leader_of(states)
    if state is None:
        return "the store has no such replica"
    answer = catch_up(state, route.peers[store], target)
    other_epoch = f"it has the epoch {state.epoch} instead of {route.epoch}" if state.epoch != route.epoch else ""
    return answer.error or other_epoch or why_member_differs(state, leader, states[leader], target)
