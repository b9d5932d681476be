"""Changes the settings of running stores through their status ports, as TiDB's ``SET CONFIG`` does."""

from collections.abc import Mapping
from typing import Any, Final

import httpx

from quorumquake.cluster.api import Capability, Evidence
from quorumquake.cluster.api.inside_stores import CHANGE_SETTINGS, SettingValue
from quorumquake.cluster.hosts.servers import Servers
from quorumquake.cluster.tikv.access import PLAIN
from quorumquake.cluster.tikv.releases import LIVE_SETTINGS_SINCE, is_older, release_name
from quorumquake.cluster.tikv.settings.values import value_at
from quorumquake.cluster.tikv.setup.layout import KV_STATUS_PORT
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.text import printable

_ANSWER_S: Final = 10.0


def why_no_live_settings(version: str) -> str:
    """Return why the settings of a TiKV with this version or tag must not change; empty if they may."""
    if not is_older(version, LIVE_SETTINGS_SINCE):
        return ""
    return f"changes of settings need TiKV {release_name(LIVE_SETTINGS_SINCE)} or newer"


class StoreSettings:
    """Implements ``cluster.api.inside_stores.LiveSettings``. A store forgets the changes when it ends."""

    def __init__(self, servers: Servers, version: str = "") -> None:
        self._servers = servers
        self._version = version
        self._originals: dict[str, tuple[int, dict[str, Any]]] = {}  # by node: its process, and the values to restore

    def offered(self) -> dict[str, Capability]:
        """Return whether stores of this version can change their settings."""
        return {CHANGE_SETTINGS: Capability.unless(why_no_live_settings(self._version))}

    async def change_settings(self, node: str, settings: Mapping[str, SettingValue]) -> Evidence:
        """Restore earlier changes, and make these; verified by the store's report. Skip settings that it lacks.

        Raises:
            EnvironmentFailure: the store does not answer, or has taken none of the values.
        """
        state = await self._servers[node].state()
        pid, originals = self._originals.get(node, (0, {}))
        if pid != state.pid or state.status in ("dead", "gone"):  # a remote engine names no process
            originals = {}
        self._originals[node] = (state.pid, originals)
        if not settings and not originals:
            return Evidence(verified=True, measured={"restored": {}})
        if state.status != "running":
            raise EnvironmentFailure(f"{node} is {state.status}, so its settings cannot change")
        url = PLAIN.url(f"{self._servers[node].host.address}:{KV_STATUS_PORT}", "/config")
        try:
            async with PLAIN.http_client(_ANSWER_S) as client:
                return await _change(client, url, settings, originals)
        except (httpx.HTTPError, ValueError) as error:
            raise EnvironmentFailure(f"cannot reach the settings of {node}: {type(error).__name__}") from None


async def _change(
    client: httpx.AsyncClient, url: str, settings: Mapping[str, SettingValue], originals: dict[str, Any]
) -> Evidence:
    """Apply the change. ``originals`` gets each old value first, because an answer may be lost."""

    async def read() -> dict[str, Any]:
        table = (await client.get(url, params={"full": "true"})).raise_for_status().json()
        return {key: value_at(table, key) for key in (*originals, *settings)}

    before = await read()
    originals |= {key: value for key, value in before.items() if value is not None and key not in originals}
    wanted = {key: settings.get(key, value) for key, value in originals.items()}
    refused = {}
    for key in (key for key in wanted if wanted[key] != before[key]):  # one by one, or one refusal would hit all
        answer = await client.post(url, params={"persist": "false"}, json={key: wanted[key]})
        if not answer.is_success:
            refused[key] = printable(answer.text, 200)
    after = await read()
    changed = {key: value for key, value in after.items() if value != before[key]}
    if settings and not changed:
        raise EnvironmentFailure(f"no setting has changed: {'; '.join(refused.values()) or 'it lacks or has them'}")
    for key in [key for key, value in originals.items() if after[key] == value]:
        del originals[key]
    measured = {"changed" if settings else "restored": changed} | ({"refused": refused} if refused else {})
    return Evidence(originals.keys() <= settings.keys(), measured)
