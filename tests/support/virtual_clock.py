"""The fixture ``virtual_clock`` replaces ``harness/system/machine_clock.py``, so that a test waits for nothing."""

import pytest

from quorumquake.harness.system import machine_clock


class VirtualClock:
    """Stands still until the code sleeps, or the test calls ``sleep``. Work takes no time, unless the test says so."""

    def __init__(self):
        self.now_s = 0.0
        self.worked_s = 0.0

    def monotonic(self):
        return self.now_s

    def thread_time(self):
        return self.worked_s

    def sleep(self, seconds):
        self.now_s += seconds

    def work(self, seconds):
        self.now_s += seconds
        self.worked_s += seconds


@pytest.fixture
def virtual_clock(monkeypatch):
    clock = VirtualClock()
    for name in machine_clock.__all__:
        monkeypatch.setattr(machine_clock, name, getattr(clock, name))
    return clock
