"""Who stops a process to change its clocks: this process, or a helper that runs this module as its program.

The helper gets the number of the process as its argument. It answers one line of JSON for each line of its input, and
ends with that input. So it completes a change even if the harness is killed meanwhile. Each server that restarts needs
a new helper, so this module imports little.
"""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from typing import Final

import msgspec

from quorumquake.cluster.linux.clock.change import ClockChange, Update, change_clocks, has_true_clocks
from quorumquake.cluster.linux.process import ProcessEnded
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.core.time import SECOND

_SLEEP: Final = (sys.executable, "-I", "-S", "-c", "import time; time.sleep(30)")


class Tracer:
    """Traces processes from this one, which needs CAP_SYS_PTRACE for those of other users.

    All methods block. They raise EnvironmentFailure, and ProcessEnded if the process has ended.
    """

    def try_out(self) -> None:
        """Change the clocks of an idle process, and undo that."""
        with subprocess.Popen(_SLEEP, stdin=subprocess.DEVNULL) as child:  # noqa: S603 (our own interpreter)
            try:
                self.try_on(child.pid)
            finally:
                child.kill()

    def try_on(self, pid: int) -> None:
        """Change the clocks of this process, and undo that."""
        steps = (Update("wall", 3600 * SECOND), Update("step", SECOND), Update("step", -SECOND), Update("wall"))
        if not all(self.change(pid, update).after.consistent for update in steps):
            raise EnvironmentFailure("an idle process does not show the time that it should")

    def reach(self, node: str, pid: int) -> bool:
        """Get ready for the server of a node, even while it is frozen; return whether that took a while.

        Call this before the next two methods.
        """
        del node, pid
        return False

    def has_true_clocks(self, pid: int) -> bool:
        """Return whether no clock of a process is changed, without stopping it."""
        return has_true_clocks(pid)

    def change(self, pid: int, update: Update) -> ClockChange:
        """Change the clocks of a process, in a thread that ends afterwards; return them before and after."""
        with ThreadPoolExecutor(1) as thread:
            return thread.submit(change_clocks, pid, update).result()

    def close(self) -> None:
        """Release what ``reach`` has made. The clocks stay as they are."""


class Reply(msgspec.Struct, frozen=True):
    """A helper's answer to an ``Update``, or to ``null``, which asks whether the clocks are true."""

    change: ClockChange | None = None
    is_true: bool = False
    has_ended: bool = False
    failure: str = ""


def _answer(pid: int, update: Update | None) -> Reply:
    try:
        return Reply(Tracer().change(pid, update)) if update else Reply(is_true=has_true_clocks(pid))
    except ProcessEnded:
        return Reply(has_ended=True)
    except (EnvironmentFailure, OSError) as error:
        return Reply(failure=str(error))


if __name__ == "__main__":
    for line in sys.stdin.buffer:
        reply = _answer(int(sys.argv[1]), msgspec.json.decode(line, type=Update | None))
        sys.stdout.buffer.write(msgspec.json.encode(reply) + b"\n")
        sys.stdout.buffer.flush()
