"""Errors and exit codes. This module imports only the standard library: it reports missing packages."""

import re
from collections.abc import Collection, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from enum import IntEnum
lazy import difflib

lazy from quorumquake.harness.system.install_hint import install_hint

CI_COMMAND = r"#(?=#(?:vso)?\[)"  # begins ``##[error]``: GitHub Actions and Azure Pipelines obey it anywhere in a line
_LINE_END = 1_000  # characters that stay at each end of a long line in a message


class ExitCode(IntEnum):
    """The exit codes of the command. CI gates depend on them."""

    VALID = 0
    ANOMALY = 1
    USAGE = 2
    UNKNOWN = 3
    ENVIRONMENT = 4
    INTERNAL = 5
    INTERRUPTED = 130


_WORST_FIRST = (
    ExitCode.ANOMALY,
    ExitCode.INTERNAL,
    ExitCode.ENVIRONMENT,
    ExitCode.USAGE,
    ExitCode.INTERRUPTED,
    ExitCode.UNKNOWN,
    ExitCode.VALID,
)


def worst_code(codes: Iterable[ExitCode]) -> ExitCode:
    """Return the most severe code; ``UNKNOWN`` if there is none."""
    seen = set(codes)
    return next((code for code in _WORST_FIRST if code in seen), ExitCode.UNKNOWN)


class QuorumquakeError(Exception):
    """An error that the user sees as one sentence, without a traceback. ``code`` is the exit code."""

    code = ExitCode.INTERNAL

    @classmethod
    @contextmanager
    def wrapping(cls, caught: type[Exception] | tuple[type[Exception], ...], problem: str) -> Iterator[None]:
        """Raise a ``caught`` error of the block as ``PROBLEM: REASON``. The reason of an OSError names no file."""
        try:
            yield
        except caught as error:
            raise cls(f"{problem}: {getattr(error, 'strerror', None) or error}") from None


class UsageError(QuorumquakeError):
    """The input is wrong: an unknown name, a bad value, a file that is not a history."""

    code = ExitCode.USAGE

    @staticmethod
    def at(place: object) -> AbstractContextManager[None]:
        """Begin the message of a UsageError in the block with its place, such as a file."""
        return UsageError.wrapping(UsageError, str(place))


class EnvironmentFailure(QuorumquakeError):
    """The environment is not suitable: no cluster, no Docker, no space on the disk."""

    code = ExitCode.ENVIRONMENT


class EarlyStop(EnvironmentFailure):
    """The harness chose to end a run before its plan did. Reports do not call that an error."""


class FaultsLeft(EnvironmentFailure):
    """A run could not undo some faults, on a cluster that it removes afterwards."""


class RegionsNotReady(EnvironmentFailure):
    """All servers of a starting cluster work, but some regions do not get ready. That can be a bug of TiKV."""


class InconsistentData(EnvironmentFailure):
    """TiDB has reported inconsistent data during the set-up. The run ends, and its history keeps that as an anomaly."""


def _without_passwords(text: str) -> str:
    """Hide the passwords of URLs. A message may quote one that was given in the wrong place."""
    text = re.sub(r"((?:pass(?:word|wd)?|pwd|secret|token)=)[^&\s]+", r"\1***", text, flags=re.IGNORECASE)
    text = re.sub(r"(https?://)[^\s:/@]+@", r"\1***@", text)  # a token in the place of the user
    return re.sub(r"(:/+[^\s:/@]*:)\S*@", r"\1***@", text)


def _shortened(line: str) -> str:
    """Leave out the middle of a line that quotes a huge value. Only whole words stay, so no part of a password does."""
    if len(line) <= 2 * _LINE_END:
        return line
    return f"{line[:_LINE_END].rpartition(' ')[0]} ... {line[-_LINE_END:].partition(' ')[2]}".strip()


def harmless(text: str) -> str:
    """Make a message safe to print: hide passwords, shorten huge lines, and escape control characters.

    All lines but the first are indented, so that none looks like a message of its own.
    """
    lines = (_without_passwords(_shortened(line)) for line in text.split("\n"))
    safe = ("".join(c if c.isprintable() else c.encode("unicode_escape").decode() for c in line) for line in lines)
    return "\n    ".join(safe)


def describe(error: BaseException) -> tuple[str, ExitCode]:
    """Return the sentence that the user sees for an exception, and its exit code."""
    if isinstance(error, QuorumquakeError):
        return harmless(str(error)), error.code
    if isinstance(error, KeyboardInterrupt):
        return "interrupted", ExitCode.INTERRUPTED
    if isinstance(error, MemoryError):
        return "out of memory", ExitCode.ENVIRONMENT
    if isinstance(error, ImportError):
        return f"cannot import a package: {error}; {install_hint()}", ExitCode.ENVIRONMENT
    if isinstance(error, OSError):
        name = f"{error.filename}: " if error.filename else ""
        return harmless(f"{name}{error.strerror or error}"), ExitCode.ENVIRONMENT
    return f"internal error: {type(error).__name__}: {error}; please report it with the traceback", ExitCode.INTERNAL


def unknown_name(what: str, name: str, known: Iterable[str], likeness: float = 0.5) -> UsageError:
    """Return the error for an unknown name, with the most similar known name."""
    names = sorted(known)
    near = similar_name(name, names, likeness)
    hint = f"did you mean {near!r}?" if near else f"known: {', '.join(names)}."
    return UsageError(f"unknown {what} {name!r}; {hint}")


def require_names(what: str, names: Iterable[str], known: Collection[str], where: str = "") -> None:
    """Raise the error of ``unknown_name`` for the first name that is not known; ``where`` precedes its message."""
    for name in names:
        if name not in known:
            raise UsageError(f"{where}{unknown_name(what, name, known)}")


def similar_name(name: str, known: Iterable[str], likeness: float = 0.5) -> str:
    """Return the most similar known name; empty if none is that much alike (from 0 to 1)."""
    return next(iter(difflib.get_close_matches(name, list(known), n=1, cutoff=likeness)), "")


def json_escape(match: re.Match[str]) -> str:
    """Return the JSON escape of the matched character: a backslash, ``u`` and four hexadecimal digits."""
    return f"\\u{ord(match[0]):04x}"


def without_commands(text: str) -> str:
    """Escape what a terminal or a CI system would obey: control characters, ``##[error]``, and ``::`` in front."""
    text = re.sub(rf"[\x00-\x08\x0b-\x1f\x7f-\x9f]|{CI_COMMAND}", json_escape, text)
    return re.sub(r"^([^\S\n]*+):(?=:)", r"\1\\u003a", text, flags=re.MULTILINE)
