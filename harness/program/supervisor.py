"""The process that leads the process group of a user's command, and stores the command's output.

It is a process of its own, so it also ends the group of a killed harness, and a flood of output takes no time from the
run's event loop. It sends an empty line when the command has started, and then a line with its status.
"""

import contextlib
import os
import pwd
import re
import select
import shlex
import signal
import socket
import subprocess
import threading
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from pathlib import Path
from typing import IO, Any, Final

from quorumquake.harness.config.database_url import read_option_file
from quorumquake.harness.core.credentials import is_secret_name, lines_without_secrets, public_command, without_values
from quorumquake.harness.core.errors import UsageError

HEAD_BYTES: Final = 1 << 20  # of a step's output; after them, only its last lines stay
TAIL_LINES: Final = 500
_LINE: Final = 1000  # characters that stay of a line
_READ: Final = 1 << 14  # bytes of a line that are searched for credentials, so that the cut splits none
_SHORTEST_SECRET: Final = 4  # a shorter value would match everywhere
TICK_S: Final = 0.05


def calling_user() -> tuple[int, int] | None:
    """Return the user and the group that have called ``sudo``; None without it."""
    user, group = (os.environ.get(name, "") for name in ("SUDO_UID", "SUDO_GID"))
    return (int(user), int(group)) if os.geteuid() == 0 and user.isdecimal() and group.isdecimal() else None


def supervise(connection: socket.socket, command: str, path: str, grace_s: float) -> None:
    """Run the command until it ends or the connection closes. Then send its status, and kill this process group."""
    try:
        for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):  # unlike SIG_IGN, no child inherits a handler
            signal.signal(number, lambda *_: None)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)  # if it stayed ignored, each command would seem to exit with 0
        streams: dict[str, Any] = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        identity = _identity()
        process = subprocess.Popen(["/bin/sh", "-c", command], **streams, **identity)  # noqa: S603 (the user's)
        output = _Output(Path(path), command, {Path.home(), Path(identity.get("env", {}).get("HOME") or Path.home())})
        reader = threading.Thread(target=output.follow, args=(process.stdout,), daemon=True)
        reader.start()
        with contextlib.suppress(OSError):  # the harness may be gone
            connection.send(b"\n")
        while process.poll() is None and not select.select([connection], [], [], TICK_S)[0]:
            pass
        status = process.poll()
        os.killpg(0, signal.SIGTERM)
        reader.join(grace_s)  # the output ends when the last process of the command does
        output.finish()
        if status is not None:
            connection.send(b"%d\n" % status)
    except OSError:  # the shell cannot start; if the harness is gone, this fails too
        connection.send(b"\n126\n")
    finally:
        os.killpg(0, signal.SIGKILL)


def _identity() -> dict[str, Any]:
    """Return the arguments of ``Popen`` that undo ``sudo``."""
    if (caller := calling_user()) is None:
        return {}
    user, group = caller
    variables = {name: value for name, value in os.environ.items() if not name.startswith("SUDO_")}
    groups = [group]
    with contextlib.suppress(KeyError):  # the user may have no entry
        entry = pwd.getpwuid(user)
        variables |= {"HOME": entry.pw_dir, "USER": entry.pw_name, "LOGNAME": entry.pw_name}
        groups = os.getgrouplist(entry.pw_name, group)
    return {"user": user, "group": group, "extra_groups": groups, "env": variables}


def known_secrets(command: str, variables: Mapping[str, str], homes: Iterable[Path]) -> set[str]:
    """Return the credentials that a command, its environment or a ``.my.cnf`` marks by a name, a URL or ``-p``."""
    words = shlex.split(command)
    named = [(name, value) for name, value in variables.items() if name not in ("PWD", "OLDPWD")]
    named += [(name, value) for name, _, value in (word.partition("=") for word in words)]
    named += [(before, word) for before, word in pairwise(words) if before.startswith("-")]
    for home in homes:
        with contextlib.suppress(UsageError):  # our client does not use such a file either
            named += read_option_file(home).items()
    found = {value for name, value in named if is_secret_name(name) or name == "-p" or "PASSWORD" in name}
    found |= {word[2:] for word in words if word.startswith("-p")}
    for text in (*words, *variables.values()):
        found.update(re.findall(r"[\w.-]:([^\s:/@]+)@", text))  # USER:PASSWORD@, in a URL or a DSN
    return {line for value in found - {"true", "false"} for line in value.splitlines() if len(line) >= _SHORTEST_SECRET}


class _Output:
    """Adds a command's lines to the file of its step, without credentials. A full disk does not block the command."""

    def __init__(self, path: Path, command: str, homes: Iterable[Path]) -> None:
        self._secrets = known_secrets(command, os.environ, homes)
        self._tail: deque[bytes] = deque(maxlen=TAIL_LINES)
        self._late = 0  # lines after the head
        self._file = path.open("ab", buffering=0)
        self._size = self._file.tell()
        if self._size > HEAD_BYTES:  # the last lines of this attempt replace those of the one before
            self._file.truncate(HEAD_BYTES)
            self._tail.append(b"[earlier attempts are cut here]\n")
        self._add(f"$ {public_command(command)}")

    def follow(self, pipe: IO[bytes]) -> None:
        for line in lines_without_secrets(without_values(line, self._secrets) for line in _lines(pipe)):
            self._add(line)

    def _add(self, line: str) -> None:
        data = f"{line[:_LINE]}\n".encode()
        self._size += len(data)
        if self._size > HEAD_BYTES:
            self._late += 1
            self._tail.append(data)
        else:
            with contextlib.suppress(OSError):
                self._file.write(data)

    def finish(self) -> None:
        gap = f"[{self._late - TAIL_LINES:,} lines are left out]\n" if self._late > TAIL_LINES else ""
        with contextlib.suppress(OSError):
            self._file.write(b"".join([gap.encode(), *self._tail.copy()]))


def _lines(pipe: IO[bytes]) -> Iterator[str]:
    """Yield the beginning of each line."""
    is_new = True
    while part := pipe.readline(_READ):
        if is_new:
            yield part.decode(errors="replace").rstrip("\r\n")
        is_new = part.endswith(b"\n")
