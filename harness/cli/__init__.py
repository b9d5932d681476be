"""The entry point: runs a command line, and makes sure that the exit code means what it says.

Exit code 1 means that the tested system broke a promise. Python itself also ends with 1 after an exception that nothing
catches. So ``main`` catches everything, and only the standard library is imported before.
"""

import gc
import io
import os
import select
import signal
import sys
import traceback
from collections.abc import Callable
from typing import Any, Final, TextIO

from quorumquake.harness.core.errors import ExitCode, describe, without_commands, worst_code
from quorumquake.harness.system.signals import handle_signals
lazy from quorumquake.harness.system.version import own_version

_OUTPUT_TIMEOUT_S: Final = 5  # how long the output may take after SIGTERM
_GC_THRESHOLD: Final = 10_000  # new objects between two garbage collections; imports create many, but no garbage


def main() -> int:
    """Run the command line of this process; return the exit code."""
    code = ExitCode.INTERNAL
    try:
        streams = _replace_standard_streams()
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # like Ctrl-C
        gc.set_threshold(_GC_THRESHOLD)
        if sys.argv[1:2] == ["check"]:
            _prepare_check()
        code = guarded(_run)
        # After Ctrl-C in an `exec` of a library, Python would end by SIGINT, not with `code`. This prevents it.
        exec("")  # noqa: S102
        code = _flush(streams, code)
        handle_signals(signal.SIG_IGN)  # while the interpreter ends
        signal.alarm(0)
        gc.freeze()  # otherwise the interpreter searches all modules for garbage before it ends
    except KeyboardInterrupt:  # a second Ctrl-C, while the first was being reported
        code = ExitCode.INTERRUPTED
    except BaseException:  # noqa: BLE001, S110 (an error while another error was being reported)
        pass
    return int(code)


def _prepare_check() -> None:
    """Make ``check`` start faster: limit OpenBLAS to one thread, and collect garbage even less often.

    Other commands do not get this, because the user's programs that they start would inherit the variable.
    """
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")  # no checker uses BLAS, whose idle threads spin on each core
    gc.set_threshold(10 * _GC_THRESHOLD)


def _run() -> ExitCode:
    """Run the command in ``sys.argv``. Afterwards, ignore Ctrl-C and delay SIGTERM, so that the output is written."""
    try:
        return invoke(sys.argv[1:])
    finally:  # the verdict stands
        signal.signal(signal.SIGINT, lambda *_: None)  # SIG_IGN would print a traceback if a signal comes just before
        signal.signal(signal.SIGTERM, lambda *_: signal.alarm(_OUTPUT_TIMEOUT_S))  # its output may have no reader


def invoke(arguments: list[str]) -> ExitCode:
    """Run a command line in this process, and return its exit code. Exceptions propagate; ``guarded`` reports them."""
    if arguments == ["--version"]:  # for this alone, the parser would take longer than all the rest
        return show_version()
    from quorumquake.harness.cli import parser  # noqa: PLC0415 (it imports packages, which may be missing)

    return parser.invoke(arguments)


def show_version() -> ExitCode:
    """Print the version."""
    print(f"quorumquake, version {own_version()}")  # noqa: T201
    return ExitCode.VALID


def guarded(program: Callable[[], ExitCode]) -> ExitCode:
    """Run ``program``; return its exit code, or report its exception in one sentence and return the code for that."""
    try:
        return program()
    except BaseException as error:  # noqa: BLE001 (also SystemExit, which could carry any code)
        sentence, code = describe(error)
        _print_error(sentence, code)
        if code == ExitCode.INTERNAL:
            traceback.print_exc()
        return code


def _print_error(sentence: str, code: ExitCode) -> ExitCode:
    """Print ``sentence`` to standard error, and return ``code``."""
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
        os.set_inheritable(number, True)  # worker processes need it, too
    os.close(number)
    out = _OutputStream(1, "w", closefd=False)
    err = _OutputStream(2, "w", closefd=False)
    sys.stdout = _text_stream(out, sys.stdout)
    sys.stderr = _text_stream(err, sys.stderr)
    return out, err


def _text_stream(stream: _OutputStream, before: TextIO | None) -> io.TextIOWrapper:
    """Wrap ``stream`` in a text stream with the encoding of ``before``. It escapes characters that it cannot encode."""
    encoding = getattr(before, "encoding", "utf-8")
    at_once = stream.isatty() or stream.fileno() == 2
    return io.TextIOWrapper(io.BufferedWriter(stream), encoding, "backslashreplace", line_buffering=at_once)


def _flush(streams: tuple[_OutputStream, _OutputStream], code: ExitCode) -> ExitCode:
    """Flush the output, and return ``code``, or the worse of it and ENVIRONMENT if standard output failed.

    A pipe that its reader has closed does not count as a failure.
    """
    sys.stdout.flush()
    sys.stderr.flush()
    failure = streams[0].failure
    if failure is None or isinstance(failure, BrokenPipeError):
        return code
    return worst_code([code, _print_error(f"cannot write the result: {failure.strerror}", ExitCode.ENVIRONMENT)])
