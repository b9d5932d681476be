"""``quorumquake keys``: lists the keys that runs have left on a user's cluster, and deletes them on request."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any, Final

import msgspec

from quorumquake.cluster.api.errors import StoreError
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.access_check import check_access, probe
from quorumquake.cluster.tikv.clients.library import CLIENT_GO, prepare_library
from quorumquake.cluster.tikv.left_keys import State, delete_left_keys, find_left_keys
from quorumquake.cluster.tikv.pd.url import parse_pd_url
from quorumquake.cluster.tikv.plain_keys import plain_keys
from quorumquake.harness.config.options import ACCESS
from quorumquake.harness.core.errors import EnvironmentFailure, ExitCode, UsageError
from quorumquake.harness.core.text import count
from quorumquake.harness.system.aio import run_in_real_time
from quorumquake.reports.terminal.console import as_json, say, show

_ADVICE: Final[Mapping[State, str]] = frozendict({
    "ended": "add --delete to delete them",
    "abandoned": "make sure that no killed run and no run of 0.7.0 or older is going, and add --delete --abandoned",
    "going": "a killed run counts as abandoned after an hour",
})


class RunKeys(msgspec.Struct):
    """The keys of one run, as the command prints them. ``keys`` is their number; None if the run is going."""

    prefix: str
    state: State
    keys: int | None
    raw: bool
    deleted: bool = False


def keys(typed: Mapping[str, Any], *, delete: bool, abandoned: bool) -> ExitCode:
    """List the keys of runs. With ``delete``, delete those of ended runs, and with ``abandoned`` also of such runs.

    Raises:
        UsageError: there is no cluster at pd://.
        EnvironmentFailure: the cluster does not answer.
    """
    if not typed.get("cluster", "").startswith("pd://"):
        raise UsageError("name your cluster: give --cluster pd://HOST:PORT")
    if abandoned and not delete:
        raise UsageError("--abandoned needs --delete")
    addresses = parse_pd_url(typed["cluster"])
    access = Access(*(typed.get(name, "") for name in ACCESS))
    # Only in a keyspace may raw keys and transactions share a cluster.
    are_raw = ([False, True] if access.keyspace else [True]) if typed.get("raw-cluster") else [False]
    states = ["ended", *(["abandoned"] if abandoned else [])] if delete else []
    prepare_library(CLIENT_GO, say)
    found: list[RunKeys] = []
    is_text = typed.get("format") != "json"
    for raw in are_raw:
        found += run_in_real_time(_list_and_delete(addresses, replace(access, raw=raw), states, is_text=is_text))
    show(_summary(found) if is_text else as_json(found))
    return ExitCode.VALID


async def _list_and_delete(
    addresses: Sequence[str], access: Access, states: Sequence[str], *, is_text: bool
) -> list[RunKeys]:
    await check_access(addresses, access)
    async with plain_keys(CLIENT_GO, addresses, access) as client:
        await probe(client.store, addresses)
        try:
            left = await find_left_keys(client)
            rows = [RunKeys(ascii(each.prefix)[2:-1], each.state, each.count, access.raw) for each in left]
            for row in rows if is_text else ():
                number = "" if row.keys is None else count(row.keys, "raw key" if row.raw else "key")
                show(f"{row.state:<10} {row.prefix:<36} {number}".rstrip())
            for each, row in zip(left, rows, strict=True):
                row.deleted = each.state in states and await delete_left_keys(client, each)
                row.state = "going" if each.state in states and not row.deleted else each.state
        except StoreError as error:
            raise EnvironmentFailure(f"the cluster has failed ({error}): repeat the command for the rest") from None
    return rows


def _summary(found: Sequence[RunKeys]) -> str:
    def words(rows: Sequence[RunKeys]) -> str:
        return f"{count(sum(row.keys or 0 for row in rows), 'key')} of {count(len(rows), 'run')}"

    lines = [f"Deleted {words(deleted)}."] if (deleted := [row for row in found if row.deleted]) else []
    for state, advice in _ADVICE.items():
        if kept := [row for row in found if row.state == state and not row.deleted]:
            what = f"the keys of {count(len(kept), 'run')}" if state == "going" else words(kept)
            lines.append(f"Kept {what} ({state}): {advice}.")
    return "\n".join(lines) or "No run has left keys here."
