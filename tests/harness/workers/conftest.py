"""Time limits that a slow machine cannot exceed."""

import pytest

from quorumquake.harness.workers import connection, pool


@pytest.fixture
def patient(monkeypatch):
    """Let the watchdog see only processes with an operation that hangs, and wait long for all reports."""
    tick = connection.WorkerConnection.tick

    def tick_if_hanging(self):
        names = {client.running.op.f for client in self.clients.values() if client.running}
        return tick(self) if self.pid and names & {"block", "freeze", "log_and_block"} else 0

    monkeypatch.setattr(connection.WorkerConnection, "tick", tick_if_hanging)
    monkeypatch.setattr(connection, "CANCEL_S", 60)
    monkeypatch.setattr(pool, "SLOW_S", 60)
    monkeypatch.setattr(pool, "MARGIN_S", 0.4)
