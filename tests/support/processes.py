"""Whether processes have ended, stand still or handle a signal. A zombie has ended, too."""

import time
from pathlib import Path


def _state(folder: Path) -> str:
    """The state of a process or a thread, as proc(5) abbreviates it; Z if it is gone."""
    try:
        return (folder / "stat").read_text().rpartition(")")[2].split()[0]
    except OSError:
        return "Z"


def has_ended(pid: int) -> bool:
    return _state(Path(f"/proc/{pid}")) == "Z"


def stands_still(pid: int) -> bool:
    """Whether SIGSTOP has reached every thread that is left."""
    return all(_state(thread) in "TZ" for thread in Path(f"/proc/{pid}/task").glob("*"))


def handles(pid: int, number: int) -> bool:
    """Whether a process has installed a handler for this signal."""
    mask = Path(f"/proc/{pid}/status").read_text().partition("SigCgt:")[2].split()[0]
    return bool(int(mask, 16) >> (number - 1) & 1)


def ends_within(seconds: float, pid: int) -> bool:
    """Wait for the end of a process; return whether it came in time."""
    deadline = time.monotonic() + seconds
    while not has_ended(pid):
        if time.monotonic() > deadline:
            return False
        time.sleep(0.01)
    return True


def session(leader: int) -> dict[int, str]:
    """The command lines of the processes in the session of a process that was started with one of its own."""
    found = {}
    for folder in Path("/proc").glob("[0-9]*"):
        try:
            state, _, _, number, *_ = (folder / "stat").read_text().rpartition(")")[2].split()
            if int(number) == leader and state != "Z":
                found[int(folder.name)] = (folder / "cmdline").read_text().replace("\0", " ")
        except OSError:  # it has ended
            continue
    return found


def is_empty_within(seconds: float, leader: int) -> bool:
    """Wait for the end of all processes of a session; return whether it came in time."""
    deadline = time.monotonic() + seconds
    while session(leader):
        if time.monotonic() > deadline:
            return False
        time.sleep(0.05)
    return True
