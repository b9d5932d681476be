"""The state of a replica as its own store reports it, on the page ``/region/ID`` of the status port.

PD is no substitute: it calls a replica pending only if the replica needs a snapshot, and it sees no prepared merge.
"""

import ssl
from collections.abc import Callable
from typing import Any

import httpx

from quorumquake.cluster.api.stalls import Answer
from quorumquake.harness.core.text import printable
from quorumquake.harness.records.stalls.probes import ReplicaState


async def read_replica_state(
    client: httpx.AsyncClient, status_url: str, region: int, name_of: Callable[[int], str]
) -> ReplicaState | Answer:
    """Return the state of a store's replica, or why there is none. ``name_of`` names a store by its id."""
    try:
        answer = await client.get(f"{status_url}/region/{region}")
    except httpx.ReadTimeout:
        return Answer("timeout", "the status port gave no answer in time")
    except (httpx.HTTPError, httpx.InvalidURL, ssl.SSLError) as error:
        return Answer("unreachable", printable(f"the status port cannot be reached: {error!r}", 200))
    if answer.status_code == httpx.codes.NOT_FOUND and f"region({region})" in answer.text:  # else it lacks the page
        return Answer("not-leader", "the store has no such replica")
    if not answer.is_success:
        text = printable(f"the status port answers {answer.status_code} {answer.text}", 200)
        return Answer("refused" if answer.is_server_error else "unsupported", text)
    try:
        return _state_of(answer.json(), name_of)
    except ValueError, LookupError, TypeError, AttributeError:
        return Answer("unsupported", "the status port answers in an unknown format")


def _state_of(page: Any, name_of: Callable[[int], str]) -> ReplicaState:
    raft, region = page["raft_status"], page["region_state"]
    stores = {0: ""} | {peer["id"]: name_of(peer["store_id"]) for peer in region["peers"]}
    leader, committed = raft["soft_state"]["leader_id"], raft["hard_state"]["commit"]
    return ReplicaState(
        role=raft["soft_state"]["raft_state"].lower(),
        term=raft["hard_state"]["term"],
        leader=stores.get(leader, f"replica {leader}"),  # a replica that waits for its snapshot knows no members
        last=raft.get("last_index", committed),  # older releases do not say
        committed=committed,
        applied=min(raft["applied"], page["raft_apply"]["applied_index"]),
        epoch=(region["epoch"]["version"], region["epoch"]["conf_ver"]),
        peer=raft["id"],
        merges_into=region["merge_state"]["region_id"] if region["merge_state"] else 0,
        hibernates=page.get("group_state") == "Idle",
    )
