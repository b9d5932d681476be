"""Two computations at the same time."""

import os
import signal

import pytest

from quorumquake.harness.system.parallel import compute_both


def test_the_functions_overlap_and_a_large_result_arrives_whole():
    reader, writer = os.pipe()

    def second():
        os.write(writer, b"!")
        return bytes(3_000_000)

    assert compute_both(lambda: os.read(reader, 1), second, in_parallel=True) == (b"!", bytes(3_000_000))


def test_the_work_of_a_killed_child_is_repeated():
    parent = os.getpid()

    def second():
        if os.getpid() != parent:
            os.kill(os.getpid(), signal.SIGKILL)
        return 2

    assert compute_both(lambda: 1, second, in_parallel=True) == (1, 2)


@pytest.mark.parametrize(("first", "second"), [(lambda: 1 / 0, signal.pause), (lambda: 1, lambda: 1 / 0)])
def test_an_error_of_either_function_reaches_the_caller(first, second):
    with pytest.raises(ZeroDivisionError):
        compute_both(first, second, in_parallel=True)
