"""A parent gets all messages of its child, and notices its end."""

import os
import signal

import pytest

from quorumquake.harness.system.children import Child, frame


def all_messages(child):
    messages = []
    try:
        while True:
            messages += child.receive(0.01)
    except EOFError:
        return messages


def test_messages_arrive_after_the_end_of_the_child():
    child = Child.fork(lambda connection: connection.sendall(frame(b"one") + frame(b"two") + frame(b"cut")[:-1]))
    assert child.wait() == 0
    assert all_messages(child) == [b"one", b"two"]
    child.kill()


@pytest.mark.parametrize(
    ("main", "code"), [(lambda _: 1 / 0, 1), (lambda _: os.kill(os.getpid(), signal.SIGTERM), -signal.SIGTERM)]
)
def test_the_exit_code_says_how_the_child_ended(main, code):
    child = Child.fork(main)
    assert (all_messages(child), child.wait()) == ([], code)
    child.kill()


def test_the_end_is_noticed_although_a_grandchild_keeps_the_socket_open():
    child = Child.fork(lambda connection: os.fork() or connection.recv(1))
    assert all_messages(child) == []
    child.kill()  # closes the socket, which ends the grandchild


def test_a_killed_child_is_reaped():
    child = Child.fork(lambda _: signal.pause())
    child.kill()
    assert child.wait() == -signal.SIGKILL
    with pytest.raises(ChildProcessError):
        os.waitpid(child.pid, os.WNOHANG)
