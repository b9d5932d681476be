"""Reads ``usage.jsonl``: what the stores of a run used, and what they held at its end."""

from __future__ import annotations

from codecs import BOM_UTF8

import msgspec

from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.leaks import Entry
from quorumquake.harness.history.run_folder import USAGE, RunFolder, read_regular


def read_usage(folder: RunFolder) -> list[Entry]:
    """Return the entries, without a last line that a kill has cut short; none if the run has no such file.

    Raises:
        UsageError: the file is damaged. A lost reading of zero could look like a leak.
    """
    decoder = msgspec.json.Decoder(Entry)
    try:
        whole, _, last = read_regular(folder.usage).removeprefix(BOM_UTF8).rpartition(b"\n")
        entries = decoder.decode_lines(whole)
    except FileNotFoundError:
        return []
    except (OSError, msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise UsageError(f"{USAGE} is damaged: {error}") from None
    try:
        return [*entries, decoder.decode(last)]
    except (msgspec.MsgspecError, UnicodeDecodeError):
        return entries
