"""The state of a replica as its own store reports it, on the page ``/region/ID`` of the status port.

PD is no substitute: it calls a replica pending only if the replica needs a snapshot, and it sees no prepared merge.
"""

from __future__ import annotations

from typing import NamedTuple

import httpx


class ReplicaStatus(NamedTuple):
    """One replica's view of its region.

    Attributes:
        peer: the id of the replica. A replica that leaves a store and returns has a new one.
        leads: whether it takes itself for the leader.
        term: its term in Raft.
        committed: the last index of the Raft log that it knows to be committed.
        applied: the last index that it has applied.
        version: grows with each split and merge of the region.
        members: the id of each replica of the region, including learners, by the id of its store.
        merges_into: the target of a merge that is prepared and has not ended; else 0.
    """

    peer: int
    leads: bool
    term: int
    committed: int
    applied: int
    version: int
    members: dict[int, int]
    merges_into: int


async def read_replica_status(client: httpx.AsyncClient, status_url: str, region: int) -> ReplicaStatus | str:
    """Return the state of a store's replica of a region, or else a few words on why there is none."""
    try:
        answer = await client.get(f"{status_url}/region/{region}")
        if answer.status_code == httpx.codes.NOT_FOUND:
            return "the store has no such replica"
        page = answer.raise_for_status().json()
        raft = page["raft_status"]
        state = page["region_state"]
        return ReplicaStatus(
            peer=raft["id"],
            leads=raft["soft_state"]["raft_state"] == "Leader",
            term=raft["hard_state"]["term"],
            committed=raft["hard_state"]["commit"],
            applied=min(raft["applied"], page["raft_apply"]["applied_index"]),
            version=state["epoch"]["version"],
            members={peer["store_id"]: peer["id"] for peer in state["peers"]},
            merges_into=state["merge_state"]["region_id"] if state["merge_state"] else 0,
        )
    except httpx.HTTPError:
        return "the store does not answer"
    except (ValueError, LookupError, TypeError):
        return "the store answers in an unknown format"
