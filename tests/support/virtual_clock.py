"""The fixture ``virtual_clock`` replaces ``harness/system/machine_clock.py``, so that a test waits for nothing."""

import contextlib

import pytest

from quorumquake.harness.system import machine_clock

START = 1_800_000_000.0  # the date, in seconds since 1970


class VirtualClock:
    """Stands still until the code sleeps, or the test calls ``sleep``. Work takes no time, unless the test says so."""

    def __init__(self):
        self.now_s = 0.0
        self.worked_s = 0.0

    def monotonic(self):
        return self.now_s

    def thread_time(self):
        return self.worked_s

    process_time = thread_time

    def time(self):
        return START + self.now_s

    def sleep(self, seconds):
        self.now_s += seconds

    def work(self, seconds):
        self.now_s += seconds
        self.worked_s += seconds


@contextlib.contextmanager
def in_force(clock):
    """Replace the machine's clock during a block, where the fixture does not reach."""
    with pytest.MonkeyPatch.context() as patch:
        for name in machine_clock.__all__:
            patch.setattr(machine_clock, name, getattr(clock, name))
        yield clock


@pytest.fixture
def virtual_clock():
    with in_force(VirtualClock()) as clock:
        yield clock
