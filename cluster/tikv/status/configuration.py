"""Reads the settings that are in force on a store or a TiDB."""

import contextlib
import ssl

import httpx

from quorumquake.cluster.tikv.settings.values import Table


async def read_configuration(http: httpx.AsyncClient, status_url: str) -> Table:
    """Return all settings of a server, with its defaults; none if it does not answer."""
    with contextlib.suppress(httpx.HTTPError, httpx.InvalidURL, ssl.SSLError, TypeError, ValueError):
        answer = await http.get(f"{status_url}/config?full=true", timeout=3.0)
        return dict(answer.raise_for_status().json())
    return {}
