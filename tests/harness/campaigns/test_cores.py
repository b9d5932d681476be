"""Every count of workers follows the cores that ``taskset`` leaves, and not those of the machine."""

import os

import pytest

from quorumquake.cluster.tikv.settings.machine_share import Machine
from quorumquake.harness.campaigns import processes
from quorumquake.harness.system.slot import Slot
from quorumquake.harness.workers import pool


@pytest.fixture(autouse=True)
def _one_worker(monkeypatch):
    """Replace the fixture of conftest.py by a machine with 64 cores, of which this process may use four."""
    monkeypatch.setattr(os, "cpu_count", lambda: 64)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {0, 1, 2, 3})


def test_simulated_runs_get_a_worker_for_each_usable_core():
    with processes.processes(simulated=True) as executor:
        assert executor._max_workers == 4


@pytest.mark.parametrize(
    ("slot", "expected"), [(Slot(), 2), (Slot(jobs=16, cores=(0, 1, 2, 3)), 2), (Slot(jobs=2, is_local=False), 1)]
)
def test_clients_get_a_process_for_two_cores_of_their_job(monkeypatch, slot, expected):
    monkeypatch.setattr(pool, "current_slot", lambda: slot)
    assert pool.client_processes("client-go", 1000) == expected


def test_stores_are_sized_for_the_usable_cores():
    assert Machine.this().cores == 4
