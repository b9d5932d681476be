"""The starts and exits of servers, as the Docker engine reports them."""

from functools import partial
from typing import Any, Final

import docker.errors

from quorumquake.cluster.hosts.docker.engine import CLUSTER, NODE, PART, SERVER_PART, Engine
from quorumquake.cluster.hosts.exits import ServerEvent
from quorumquake.harness.core.time import SECOND

_OOM_BEFORE_NS: Final = 10 * SECOND  # a large process needs time to end
_OOM_AFTER_NS: Final = SECOND // 2  # the engine may learn of the exit first


def find_events(engine: Engine, cluster: str, since: int, until: int) -> list[ServerEvent]:
    """Return the starts and exits of a cluster's servers between two times, from the events of the engine.

    The engine keeps its last 256 events. Asking once a second therefore misses nothing, not even a server that was
    started again at once.
    """
    filters = {
        "type": "container",
        "event": ["die", "start"],
        "label": [f"{CLUSTER}={cluster}", f"{PART}={SERVER_PART}"],
    }
    found = []
    for event in _read_events(engine, since, until, filters):
        # Read only ``Actor``: since Docker Engine 29, events have no ``id``, ``status`` and ``from`` beside it.
        container = event["Actor"]["ID"]
        attributes = event["Actor"]["Attributes"]
        code = None if event["Action"] == "start" else int(attributes["exitCode"])
        at = event["timeNano"]
        is_oom = partial(_was_killed_for_memory, engine, container, at)
        found.append(ServerEvent(at, attributes[NODE], code, partial(_read_log, engine, container), is_oom))
    return found


def _was_killed_for_memory(engine: Engine, container: str, died: int) -> bool:
    """Return whether the engine reports a lack of memory around a container's exit, and no order to kill it.

    ``State.OOMKilled`` would not do: a restart clears it, and it does not say when memory was short.
    """
    filters = {"type": "container", "container": container, "event": ["oom", "kill", "start"]}
    is_oom = False
    for event in _read_events(engine, max(died - _OOM_BEFORE_NS, 0), died + _OOM_AFTER_NS, filters):
        if event["Action"] == "start" and event["timeNano"] > died:
            break
        is_oom = event["Action"] == "oom"
    return is_oom


def _read_log(engine: Engine, container: str, since: int, until: int, lines: int) -> bytes:
    try:
        return engine.call_blocking(engine.api.logs, container, since=since / SECOND, until=until / SECOND, tail=lines)
    except docker.errors.NotFound:  # the node has left the cluster
        return b""


def _read_events(engine: Engine, since: int, until: int, filters: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the engine's events between two times in ns. Blocks, and raises like ``call_blocking``."""
    api: Any = engine.api  # its types allow only whole seconds, but the engine accepts fractions
    period = [f"{time_ns // SECOND}.{time_ns % SECOND:09d}" for time_ns in (since, until)]
    return engine.call_blocking(lambda: list(api.events(*period, filters, decode=True)))
