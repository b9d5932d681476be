"""The limits on input. docs/verdicts.md#limits-on-input has the same table for users.

A reader checks a limit before it spends the time or the memory that the limit protects.
"""

import errno
import os
import re
import stat
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO, Final

from quorumquake.harness.core.errors import UsageError

MIB: Final = "MiB"
_BLOCK: Final = 1 << 20  # bytes


@dataclass
class InputLimit:
    """The most that a reader accepts of something.

    Attributes:
        default: the limit in ``unit``.
        unit: what is counted.
        variable: the environment variable that replaces ``default``; empty if the limit is fixed.
    """

    default: int
    unit: str
    variable: str = ""

    @property
    def most(self) -> int:
        """The limit in force; a size is in bytes.

        Raises:
            UsageError: the variable is not a positive integer.
        """
        return self._number() << 20 if self.unit == MIB else self._number()

    def __str__(self) -> str:
        """Return the end of a message: the limit, and how to raise it."""
        hint = f"; set {self.variable} to raise this limit" if self.variable else ""
        return f"{self._number():,} {self.unit}{hint}"

    def _number(self) -> int:
        text = os.environ.get(self.variable, "").strip() if self.variable else ""
        if not text:
            return self.default
        if not re.fullmatch(r"[1-9][0-9]{0,11}", text):
            raise UsageError(f"{self.variable} is {text!r:.40}, and must be a whole number such as {2 * self.default}")
        return int(text)


# Histories.
LINE: Final = InputLimit(16, MIB)
NESTING: Final = InputLimit(500, "levels")  # half of Python's recursion limit
DIGITS: Final = InputLimit(4_300, "digits")  # Python and msgspec convert no longer integers
KEY_NESTING: Final = InputLimit(4, "levels")  # each level doubles the backslashes in the text of an EDN key
NAME: Final = InputLimit(1_000, "characters")  # also in TOML
GZIP_RATIO: Final = InputLimit(250, "times", "QUORUMQUAKE_MAX_GZIP_RATIO")
GZIP_FLOOR: Final = InputLimit(128, MIB)

# Spreadsheets.
SHEET_LINES: Final = InputLimit(10_000_000, "lines", "QUORUMQUAKE_MAX_SHEET_LINES")
SHEET_COLUMNS: Final = InputLimit(2_000, "columns")
LITERAL: Final = InputLimit(
    500_000, "characters", "QUORUMQUAKE_MAX_LITERAL"
)  # Python's parser needs 500 bytes for each

# TOML.
TOML_SIZE: Final = InputLimit(16, MIB, "QUORUMQUAKE_MAX_TOML_MIB")
TOML_TABLES: Final = InputLimit(
    300_000, "tables and arrays", "QUORUMQUAKE_MAX_TOML_TABLES"
)  # tomllib needs 1 KB for each
TOML_KEY: Final = InputLimit(20, "parts")
TOML_NESTING: Final = InputLimit(
    20, "levels"
)  # each level may have a key of many parts, so the product is below NESTING

# YAML.
YAML_SIZE: Final = InputLimit(2, MIB)
YAML_VALUES: Final = InputLimit(200_000, "keys and values")  # an alias counts as all that it stands for
YAML_NESTING: Final = InputLimit(40, "levels")

# Diffs.
DIFF_SIZE: Final = InputLimit(16, MIB)  # a tally stores the diff

# The other files of a run folder, and tallies.
RECORD_SIZE: Final = InputLimit(256, MIB, "QUORUMQUAKE_MAX_RECORD_MIB")
RECORD_NESTING: Final = InputLimit(600, "levels")  # results quote the values of a history


def open_regular(path: Path) -> BinaryIO:
    """Open a file of a run folder to read it.

    Raises:
        OSError: it cannot be read, or is not a regular file: reading a pipe might never end.
    """
    fd = os.open(path, os.O_RDONLY | os.O_NONBLOCK)
    if not stat.S_ISREG(os.fstat(fd).st_mode):
        os.close(fd)
        raise OSError(errno.EINVAL, "not a regular file", str(path))
    return os.fdopen(fd, "rb")


def read_bytes(path: Path, limit: InputLimit, open_file: Callable[[Path], BinaryIO] | None = None) -> bytes:
    """Return the content of a user's file or pipe. Raise a UsageError if it cannot be read or is too large."""
    with UsageError.wrapping(OSError, f"cannot read {path}"), open_file(path) if open_file else path.open("rb") as file:
        return read_limited(file, path, limit)


def read_limited(file: BinaryIO, path: Path, limit: InputLimit) -> bytes:
    """Return the content of an open file or pipe.

    Raises:
        UsageError: it is larger than the limit.
        OSError: it cannot be read.
    """
    most = limit.most
    size = os.fstat(file.fileno()).st_size
    blocks = [file.read(size)] if 0 < size <= most else []
    while size <= most and (block := file.read(_BLOCK)):  # a pipe has no size
        blocks.append(block)
        size += len(block)
    if size > most:
        raise UsageError(f"{path} is larger than {limit}")
    return b"".join(blocks)
