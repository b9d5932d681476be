"""Removes from the files of a run what a user's cluster reveals of itself."""

import re
from typing import Any, Final

from quorumquake.checkers.run.server_exits import CRASH, UNREADABLE
from quorumquake.harness.core.credentials import REMOVED

HIDDEN_CRASH: Final = "A server ended by itself. Its message is left out."

_BOUNDS: Final = re.compile(r"(?:start|end)[ _-]?key.*|(?<=not in region).+", re.IGNORECASE | re.DOTALL)
_ERROR_WORD: Final = re.compile(r"[a-z-]{1,40}")
# The fields in the files of a run that quote a cluster: its logs, its errors, its commands, the bounds of its regions.
_QUOTING: Final = frozenset(("lines", "start_key", "end_key", "client_said", "warnings", "failure", "note", "details"))
_PUBLIC_MEASUREMENTS: Final = ("counts", "afterwards", "region")  # of a fault: our own requests, and an id


def without_cluster_details(value: Any) -> Any:
    """Return a copy of a JSON value of a run folder without the servers' messages and the bounds of regions."""
    if isinstance(value, str):
        return _BOUNDS.sub(f" {REMOVED}", value)
    if isinstance(value, list):
        return [without_cluster_details(element) for element in value]
    if not isinstance(value, dict):
        return value
    kept = {name: without_cluster_details(content) for name, content in value.items() if name not in _QUOTING}
    if error := kept.get("error"):
        word = str(error[0] if isinstance(error, list) else error)
        kept["error"] = word if _ERROR_WORD.fullmatch(word) else REMOVED
    if isinstance(measured := kept.get("measured"), dict):
        kept["measured"] = {name: measured[name] for name in _PUBLIC_MEASUREMENTS if name in measured}
    if _is_about_crash(kept):
        kept.pop("facts", None)
        kept |= {name: HIDDEN_CRASH for name in ("explanation", "sentence", "text") if name in kept}
    return kept


def _is_about_crash(table: dict[str, Any]) -> bool:
    """Return whether an anomaly, an incident or an entry of ``--known`` may quote the last message of a server."""
    names = table.get("anomalies")
    names = [table.get("name"), table.get("anomaly"), *(names if isinstance(names, list) else ())]
    return CRASH in names or UNREADABLE in names
