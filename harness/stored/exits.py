"""Reads the ``exits.json`` of a run."""

from pathlib import Path

from quorumquake.harness.history.run_folder import read_json
from quorumquake.harness.history.server_exits import ServerExit
from quorumquake.harness.stored.sentences import says_machine_is_full


def read_exits(path: Path) -> list[ServerExit] | None:
    """Read the list of server processes that ended by themselves; None without the file, if none were watched.

    Raises:
        UsageError: the file is damaged. Ignoring it could hide a crash.
    """
    exits = read_json(path, list[ServerExit], "a list of server exits")
    for entry in exits or ():
        entry.machine_is_full |= entry.cause == "full" and says_machine_is_full(entry.reason)
    return exits
