"""Builds the Go reader at its first use. Nothing here fails, because Python can read histories too."""

from __future__ import annotations

import contextlib
import fcntl
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import IO, Final

from quorumquake.harness.system.go_program import READER, Go, built_program, installed_gos, run_build

_PATIENCE_S: Final = 120  # by the wall clock, for this build or that of another process
# A check with this much CPU time may take 300 s by the wall clock (``subprocess_limits``), so it can afford to wait.
_LEAST_CPU_S: Final = 59
_RETRY_S: Final = 24 * 3600  # after a failure, whose cause may pass: a full disk
_TICK_S: Final = 0.05
_VARIABLES: Final = {"GOPROXY": "off", "GOOS": "", "GOARCH": ""}  # no download, and for this machine


def reader_program() -> Path | None:
    """Return the path of the Go reader, after building it if necessary; None if that is not possible now."""
    try:
        path = built_program(READER)
        if not path.exists() and _has_time():
            _provide(path)
        return path if path.exists() else None
    except (OSError, RuntimeError):  # the cache folder is read-only, or the user has no home
        return None


def _has_time() -> bool:
    """Whether this process's CPU time limit, if it has one, leaves enough time to build the Go reader."""
    left_s = signal.getitimer(signal.ITIMER_PROF)[0]
    return left_s == 0 or left_s >= _LEAST_CPU_S


def _provide(path: Path) -> None:
    """Build the Go reader of histories at ``path``, unless another process does it or a build has recently failed."""
    go = next((go for go in installed_gos() if go.can_build(READER)), None)
    if go is None or _has_failed(go, path):
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    deadline = time.monotonic() + _PATIENCE_S
    with path.with_suffix(".lock").open("w") as lock:
        _say("building the fast reader of histories, once; this can take half a minute")
        if not _acquire(lock, deadline) or path.exists() or _has_failed(go, path):
            return
        if (errors := _build(go, path, lock, deadline)) is not None:
            failure = path.with_suffix(".failed")
            failure.write_text(f"{_title(go)}{errors}\n")
            _say(f"the build failed, so Python reads histories, which is slower; see {failure}")


def _acquire(lock: IO[str], deadline: float) -> bool:
    while time.monotonic() < deadline:
        with contextlib.suppress(BlockingIOError):
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            return True
        time.sleep(_TICK_S)
    return False


def _build(go: Go, path: Path, lock: IO[str], deadline: float) -> str | None:
    """Build the Go reader of histories at ``path``; return the error text, or None on success.

    The compiler inherits ``lock``, so it stays held if this process is killed.
    """
    target = path.with_suffix(".part")
    try:
        target.unlink(missing_ok=True)
        left_s = deadline - time.monotonic()
        done = run_build(go.command, READER, target, _VARIABLES, timeout=left_s, pass_fds=[lock.fileno()])
        if done.returncode:
            return done.stderr
        target.replace(path)
    except (OSError, subprocess.TimeoutExpired) as error:
        return str(error)
    return None


def _has_failed(go: Go, path: Path) -> bool:
    """Whether this Go has recently failed to build the program."""
    failure = path.with_suffix(".failed")
    try:
        return time.time() - failure.stat().st_mtime < _RETRY_S and failure.read_text().startswith(_title(go))
    except (FileNotFoundError, UnicodeError):
        return False


def _title(go: Go) -> str:
    return f"Go {go.version} cannot build the reader:\n"


def _say(text: str) -> None:
    print(f"quorumquake: {text}", file=sys.stderr, flush=True)  # noqa: T201
