"""Tasks for real worker processes. Each of them imports this module, so it imports little."""

import os
import signal

from quorumquake.harness.system.slot import current_slot


def whereabouts():
    return current_slot(), os.sched_getaffinity(0), os.getpid()


def double(number):
    if number == 3:
        os.kill(os.getpid(), signal.SIGKILL)
    if number == 5:
        raise KeyError(number)
    return 2 * number
