"""The entry point: runs a command line, and makes sure that the exit code means what it says.

Exit code 1 means that the tested system broke a promise. Python itself also ends with 1 after an exception that nothing
catches. So ``main`` catches everything, and only the standard library is imported before.
"""

from __future__ import annotations

import functools
import gc
import io
import os
import select
import signal
import sys
import traceback
import warnings
from collections.abc import Callable
from typing import Any, Final, TextIO

from quorumquake.harness.core.errors import ExitCode, describe, without_commands, worst_code
from quorumquake.harness.system.signals import handle_signals

_OUTPUT_S: Final = 5  # for the output after SIGTERM
_NEW_OBJECTS: Final = 100_000  # between two searches for garbage in a check; imports make many, and no garbage


def main() -> int:
    """Run the command line of this process; return the exit code."""
    code = ExitCode.INTERNAL
    try:
        streams = _replace_standard_streams()
        warnings.showwarning = functools.partial(_show_warning, warnings.showwarning)
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # like Ctrl-C
        if sys.argv[1:2] == ["check"]:
            _prepare_check()
        code = guarded(_run)
        # After Ctrl-C in an `exec` of a library, Python would end by SIGINT, not with `code`. This prevents it.
        exec("")  # noqa: S102
        code = _flush(streams, code)
        handle_signals(signal.SIG_IGN)  # while the interpreter ends
        signal.alarm(0)
        gc.freeze()  # otherwise the interpreter searches all modules for garbage before it ends
    except KeyboardInterrupt:  # a second one, while the first one was reported
        code = ExitCode.INTERRUPTED
    except BaseException:  # noqa: BLE001, S110 (one that is raised while another one is reported)
        pass
    return int(code)


def _prepare_check() -> None:
    """Save CPU time at the start. Other commands start programs of the user, which would inherit the variable."""
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # no checker uses BLAS, whose idle threads spin on each core
    gc.set_threshold(_NEW_OBJECTS)


def _run() -> ExitCode:
    try:
        return invoke(sys.argv[1:])
    finally:  # the verdict stands
        signal.signal(signal.SIGINT, lambda *_: None)  # SIG_IGN would print a traceback if a signal comes just before
        signal.signal(signal.SIGTERM, lambda *_: signal.alarm(_OUTPUT_S))  # its output may have no reader


def invoke(arguments: list[str]) -> ExitCode:
    """Run a command line in this process. Raises what goes wrong: see ``guarded``."""
    if arguments == ["--version"]:  # for this alone, the parser would take longer than all the rest
        return show_version()
    from quorumquake.harness.cli import parser  # noqa: PLC0415 (it imports packages, which may be missing)

    return parser.invoke(arguments)


def show_version() -> ExitCode:
    """Print the version."""
    from quorumquake.harness.system.version import own_version  # noqa: PLC0415 (only needed here)

    print(f"quorumquake, version {own_version()}")  # noqa: T201
    return ExitCode.VALID


def guarded(program: Callable[[], ExitCode]) -> ExitCode:
    """Run ``program``; return its exit code, or report its exception in one sentence and return the code for that."""
    try:
        return program()
    except BaseException as error:  # noqa: BLE001 (also SystemExit, which could carry any code)
        sentence, code = describe(error)
        _report(sentence, code)
        if code == ExitCode.INTERNAL:
            traceback.print_exc()
        return code


def _show_warning(usual: Callable[..., None], message: Warning | str, category: type[Warning], *where: Any) -> None:
    """Print a warning about a name that was replaced as a sentence, and all others as usual."""
    if category is FutureWarning:
        _report(str(message), ExitCode.VALID)
    else:
        usual(message, category, *where)


def _report(sentence: str, code: ExitCode) -> ExitCode:
    print(f"quorumquake: {without_commands(sentence)}", file=sys.stderr)  # noqa: T201
    return code


class _OutputStream(io.FileIO):
    """Standard output or standard error. If it cannot be written, the output is discarded and the program goes on."""

    failure: OSError | None = None

    def write(self, data: Any, /) -> int:
        """Write at least a part of ``data``; return how many bytes."""
        try:
            while (written := super().write(data)) is None:  # the descriptor is non-blocking, and its reader slow
                select.select([], [self], [])
        except OSError as error:
            self.failure = error
            with open(os.devnull, "wb") as null:  # noqa: PTH123
                os.dup2(null.fileno(), self.fileno())
            return super().write(data)
        return written


def _replace_standard_streams() -> tuple[_OutputStream, _OutputStream]:
    # If a standard descriptor is closed, the next file that is opened gets its number, and output ends up in there.
    while (number := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(number)
    out, err = _OutputStream(1, "w", closefd=False), _OutputStream(2, "w", closefd=False)
    sys.stdout, sys.stderr = _text(out, sys.stdout), _text(err, sys.stderr)
    return out, err


def _text(stream: _OutputStream, before: TextIO | None) -> io.TextIOWrapper:
    """A text stream like the one before, but without characters that cannot be printed: they are escaped."""
    encoding = getattr(before, "encoding", "utf-8")
    at_once = stream.isatty() or stream.fileno() == 2
    return io.TextIOWrapper(io.BufferedWriter(stream), encoding, "backslashreplace", line_buffering=at_once)


def _flush(streams: tuple[_OutputStream, _OutputStream], code: ExitCode) -> ExitCode:
    """Flush the output; return the exit code. A reader that closed the pipe does not change it, a full disk may."""
    sys.stdout.flush()
    sys.stderr.flush()
    failure = streams[0].failure
    if failure is None or isinstance(failure, BrokenPipeError):
        return code
    return worst_code([code, _report(f"cannot write the result: {failure.strerror}", ExitCode.ENVIRONMENT)])
