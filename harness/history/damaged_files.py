"""What a history records of damaged files, and which lines of a store's log name that damage."""

import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

FILES: Final = "damaged_files"  # the measurement at the injection
NOTICED: Final = "noticed"  # that at the removal: the first line of the log that names the damage, or false

# The errors of RocksDB and of Raft Engine, and the mark that TiKV leaves after one. The word "corruption" alone is not
# enough: "meta corruption detected" is a bug in raftstore.
_ERRORS: Final = (r"Corruption[:(]", "panic_mark_file")
MAY_NAME_DAMAGE: Final = re.compile("|".join([*_ERRORS, r"\b\d+\.(?:sst|blob)\b"]))
# After any kill, Raft Engine calls the unused end of its file a corruption.
_ROUTINE: Final = re.compile(r'^.{0,100}(?:\[|"level":")(?:DEBUG|INFO)|Truncating log file due to broken batch')


def line_on_damage(lines: Iterable[str], measured: Mapping[str, Any]) -> str:
    """Return the first warning or error that names damage, or a file in this measurement; empty if there is none."""
    names = [str(each.get("path")).rpartition("/")[2] for each in measured.get(FILES, ())]
    pattern = re.compile("|".join([*_ERRORS, *(rf"\b{re.escape(name)}\b" for name in names)]))
    return next((line for line in lines if pattern.search(line) and not _ROUTINE.search(line)), "")
