"""``--corpus``: a folder that carries the recipes and states of rounds from one search to the next.

Each search writes only its own file, so searches can share the folder without a lock.
"""

import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final, Literal

import msgspec

from quorumquake.harness.core.errors import EnvironmentFailure, UsageError
from quorumquake.harness.explore.rounds.guide import starvation_of
from quorumquake.harness.explore.rounds.tally import Round
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.stored.tallies import CORPUS_FILE
from quorumquake.reports.terminal.console import say

_SUFFIX: Final = ".states.json"
_SEARCHES: Final = 20  # only the newest searches count, so that the states of an old release fade


class _File(msgspec.Struct):
    rounds: list[Round]
    schema_version: Literal[3] = 3


class Corpus:
    """Opens or creates a corpus. It only guides the search, so a file that fails causes only a message.

    Args:
        path: its folder.
        continued: the folder of the search, if the search is resumed. Its rounds must not count twice.

    Attributes:
        rounds: the rounds of the other searches.

    Raises:
        UsageError: the folder cannot be written.
    """

    def __init__(self, path: Path, continued: Path | None = None) -> None:
        self._path = path
        with UsageError.wrapping(OSError, f"--corpus needs a writable folder, which {path} is not"):
            path.mkdir(parents=True, exist_ok=True)
            tempfile.TemporaryFile(dir=path).close()
        own = self._file_of(continued) if continued else None
        files = sorted(file for file in path.glob(f"*{_SUFFIX}") if file != own)  # their names begin with a time
        self.rounds = [round_ for file in files[-_SEARCHES:] for round_ in _read(file)]

    def save(self, search: Path, rounds: Sequence[Round]) -> None:
        """Save the rounds of the search in the folder ``search``, without the data that a guide does not need."""
        if not rounds:
            return
        kept = [
            msgspec.structs.replace(round_, findings=starvation_of(round_), known=[], settings=[], folder="")
            for round_ in rounds
        ]
        try:
            RunFolder.write_json(self._file_of(search), _File(kept))
        except EnvironmentFailure as error:
            say(f"the corpus lacks the latest rounds: {error}")

    def _file_of(self, search: Path) -> Path:
        return self._path / (search.resolve().name + _SUFFIX)


def _read(file: Path) -> list[Round]:
    try:
        content = CORPUS_FILE.read(file, _File)
    except UsageError as error:
        say(f"going on without it: {error}")
        return []
    return content.rounds if content else []
