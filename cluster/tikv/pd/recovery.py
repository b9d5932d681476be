"""The calls of PD with which an operator watches DR Auto-Sync and evictions, and recovers a cluster by force."""

import base64
import json
import re
from collections.abc import Sequence
from typing import Any, Final, NamedTuple

import httpx

from quorumquake.cluster.tikv.pd.api import PdApi, PdError

_ID_MARGIN: Final = 100_000_000  # what pd-recover adds to the highest id, because the lost members had given out more
RECOVERY_TIMEOUT_S: Final = 600  # PD's default, which pd-ctl leaves in force
_UNSAFE: Final = "/admin/unsafe/remove-failed-stores"
_CREATED: Final = re.compile(r"create region \d+: (.*)")
_BORDER: Final = re.compile(r'(start|end)_key:"((?:[0-9A-Fa-f]{2})*)"')


class UnsafeRecovery(NamedTuple):
    """How far PD's online unsafe recovery has come.

    Attributes:
        stage: PD's description of the last stage.
        emptied: the encoded start and end of each region that PD has created without data. An empty end has no limit.
    """

    stage: str
    emptied: list[tuple[bytes, bytes]]

    @property
    def is_finished(self) -> bool:
        """Whether it has ended with success."""
        return self.stage.lower() == "unsafe recovery finished"

    @property
    def has_failed(self) -> bool:
        """Whether PD has given it up."""
        return self.stage.lower().startswith("unsafe recovery failed")


class RecoveryApi(PdApi):
    """A client of PD for disasters. All methods raise ``PdError``."""

    async def end_auto_sync(self) -> None:
        """Let a majority of the voters commit, wherever they are."""
        await self.ask("POST", "/config/replication-mode", {"replication-mode": "majority"})

    async def min_resolved_ts(self) -> int:
        """Return what PD takes for the lowest resolved timestamp. It ignores the stores that lead no region."""
        return int((await self.ask("GET", "/min-resolved-ts")).get("min_resolved_ts", 0))

    async def raise_timestamps(self, ts: int) -> None:
        """Make PD's timestamps exceed ``ts``, as BR does before a restore."""
        try:
            await self.ask("POST", "/admin/reset-ts", {"tso": str(ts)})
        except PdError as error:
            if httpx.codes.FORBIDDEN not in error.statuses:  # it means that the timestamps are higher already
                raise

    async def remove_failed_stores(self, ids: Sequence[int]) -> None:
        """Begin an unsafe recovery. Without ``ids``, each store that PD does not know counts as failed."""
        which = {"stores": list(ids)} if ids else {"auto-detect": True}
        await self.ask("POST", _UNSAFE, {**which, "timeout": RECOVERY_TIMEOUT_S})

    async def unsafe_recovery(self) -> UnsafeRecovery:
        """Return the progress of the unsafe recovery."""
        return read_stages(await self.ask("GET", f"{_UNSAFE}/show") or [{}])

    async def repair_old_member(self) -> None:
        """Do what ``pd-recover --from-old-member`` does: skip many ids, and forget all stores."""
        root = b"/pd/%d/" % await self.cluster_id()
        stored = (await self._etcd("range", {"key": _text(root + b"alloc_id")})).get("kvs") or [{}]
        last_id = int.from_bytes(base64.b64decode(stored[0].get("value", "")))
        put = {"key": _text(root + b"alloc_id"), "value": _text((last_id + _ID_MARGIN).to_bytes(8))}
        stores = {"key": _text(root + b"raft/s"), "range_end": _text(root + b"raft/t")}
        await self._etcd("txn", {"success": [{"request_put": put}, {"request_delete_range": stores}]})

    async def saved_scheduler(self, name: str) -> dict[str, Any]:
        """Return the state that a scheduler has saved in PD's etcd; empty if there is none."""
        key = b"/pd/%d/scheduler_config/%b" % (await self.cluster_id(), name.encode())
        stored = (await self._etcd("range", {"key": _text(key)})).get("kvs")
        return json.loads(base64.b64decode(stored[0]["value"])) if stored else {}


def read_stages(stages: Sequence[dict[str, Any]]) -> UnsafeRecovery:
    """Read the output of ``unsafe remove-failed-stores show``. A border that PD hides or omits has no limit."""
    actions = [text for stage in stages for texts in (stage.get("actions") or {}).values() for text in texts]
    created = [dict(_BORDER.findall(found[1])) for text in actions if (found := _CREATED.match(text))]
    emptied = [(bytes.fromhex(region.get("start", "")), bytes.fromhex(region.get("end", ""))) for region in created]
    return UnsafeRecovery(str(stages[-1].get("info", "")), emptied)


def _text(data: bytes) -> str:
    return base64.b64encode(data).decode()
