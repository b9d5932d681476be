"""The output of a process hangs, and loses nothing."""

import select
import socket
import subprocess
import sys

import pytest

from quorumquake.cluster.linux.held_output import HeldOutput

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it needs Linux")


@pytest.mark.parametrize(("number", "stderr"), [(1, subprocess.PIPE), (2, subprocess.PIPE), (2, subprocess.STDOUT)])
def test_a_write_waits_until_the_release(number, stderr):
    ours, its = socket.socketpair()
    command = ["sh", "-c", f"read line; echo $line >&{number}; echo written >&0"]
    with ours, its, subprocess.Popen(command, stdin=its, stdout=subprocess.PIPE, stderr=stderr) as server:
        held = HeldOutput(server.pid)
        try:
            holds = held.holds()
            ours.sendall(b"a line\n")
            has_written = bool(select.select([ours], [], [], 0.2)[0])
        finally:
            held.release()
        assert (holds, has_written) == (True, False)
        assert b"".join(filter(None, server.communicate())) == b"a line\n"


def test_output_that_is_no_pipe_is_not_held():
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.STDOUT) as cat:
        held = HeldOutput(cat.pid)
        assert not held.holds()
        held.release()
