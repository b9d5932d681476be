"""What ``fuzz`` asks its servers before the first program, and what it removes from them after the last one."""

from typing import Final

from quorumquake.cluster.api import Cluster
from quorumquake.cluster.tikv.access import Access
from quorumquake.cluster.tikv.clients.client_go.build import client_version
from quorumquake.cluster.tikv.clients.client_go.store import GoStores
from quorumquake.cluster.tikv.pd.api import PdApi, PdError
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.reports.fuzz.result import FuzzResult

_FOR_BUG_REPORTS: Final = ("git_hashes", "machine", "settings")  # of the description of a cluster


def record_settings(cluster: Cluster, result: FuzzResult) -> None:
    """Add the client's version, and the settings and warnings of a started cluster, to a result."""
    described = cluster.describe()
    result.client = client_version()
    result.warnings = list(dict.fromkeys([*result.warnings, *described.get("release_warnings", ())]))
    result.servers = {name: described[name] for name in _FOR_BUG_REPORTS if name in described}
    result.added_settings = described.get("added_settings", [])
    result.overridden_settings = described.get("overridden_settings", [])
    result.overridden_pd_settings = described.get("overridden_pd_settings", [])


async def versions_of(cluster: Cluster, access: Access) -> list[str]:
    """Return the versions of the stores. Raises EnvironmentFailure."""
    with EnvironmentFailure.wrapping(PdError, "cannot ask PD for the versions of the stores"):
        async with PdApi(cluster.pd_addresses, access=access) as api:
            return sorted({store.version for store in await api.stores() if store.state != "Tombstone"})


async def resolve_left_locks(cluster: Cluster, access: Access, prefix: str) -> list[str]:
    """Resolve the locks of abandoned transactions on a cluster that stays. Return a warning if that fails."""
    stores = GoStores(cluster.pd_addresses, access=access)
    try:
        warning = await stores.open().resolve_left_locks(prefix)
        return [warning] if warning else []
    finally:
        await stores.close()
