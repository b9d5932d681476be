"""How long a program and its workers wait for each other, in virtual time. test_processes.py has real processes."""

import math
import queue
import signal
import threading
from concurrent.futures import Future
from types import SimpleNamespace
from unittest import mock

import pytest

from quorumquake.harness.campaigns import processes, workers
from quorumquake.harness.core.errors import EnvironmentFailure


@pytest.mark.parametrize(
    ("patience_s", "answers_at_s", "answer", "waited_s"),
    [(7, 5, b"done", 5), (7, 16, b"done", 16), (7, 100, None, 17), (math.inf, 100, b"done", 100)],
)
def test_a_stopped_task_has_its_time_to_answer(virtual_clock, patience_s, answers_at_s, answer, waited_s):
    """The stop comes after ten seconds."""

    def receive(_timeout_s):
        virtual_clock.sleep(1)
        if virtual_clock.now_s == 10:
            stop.set()
        return [b"done"] * (virtual_clock.now_s == answers_at_s)

    stop, child = threading.Event(), SimpleNamespace(connection=mock.Mock(), receive=receive)
    with processes._ProcessExecutor(1, patience_s, stop) as executor:
        assert executor._ask(child, b"task") == answer
    assert (virtual_clock.now_s, child.connection.shutdown.call_count) == (waited_s, waited_s > 10)


@pytest.mark.parametrize(
    ("patience_s", "heeded", "signals_at_s"), [(7, 9, [0, 2, 4, 6]), (7, 2, [0, 2]), (math.inf, 5, [0, 2, 4, 6, 8])]
)
def test_a_worker_without_a_program_asks_its_task_to_stop_and_then_ends(
    virtual_clock, monkeypatch, patience_s, heeded, signals_at_s
):
    def kill(_pid, number):
        sent.append((virtual_clock.now_s, number))
        if len(sent) == heeded:
            working.clear()

    sent, working, system = [], threading.Event(), mock.Mock(kill=kill)
    working.set()
    monkeypatch.setattr(processes, "os", system)
    monkeypatch.setattr(processes, "_working", working)
    monkeypatch.setattr(processes, "_stopping", threading.Event())
    processes._listen(SimpleNamespace(recv=lambda _: b""), queue.SimpleQueue(), patience_s)
    assert sent == [(at_s, signal.SIGTERM) for at_s in signals_at_s]
    assert (processes.is_stopping(), system._exit.call_count) == (True, 1)


@pytest.fixture
def client():
    """A client of dask with the worker ``a``."""
    return mock.Mock(status="running", **{"nthreads.return_value": {"a": 1}})


@pytest.mark.parametrize(("answer", "lost"), [({}, "the worker a"), (OSError(), "the scheduler s")])
def test_the_loss_of_a_machine_shows_after_two_seconds(virtual_clock, client, answer, lost):
    machine, task = workers._DaskMachine(client, "s", "a"), Future()
    assert machine.poll(task) is None
    client.nthreads.side_effect = [answer]
    virtual_clock.sleep(1)
    assert machine.poll(task) is None
    virtual_clock.sleep(1)
    with pytest.raises(EnvironmentFailure, match=lost):
        machine.poll(task)


@pytest.mark.parametrize("is_stopping", [False, True])
def test_a_machine_gets_the_signal_and_its_task_is_awaited(monkeypatch, client, is_stopping):
    monkeypatch.setattr(workers, "is_stopping", lambda: is_stopping)
    assert workers._DaskMachine(client, "s", "a").poll(Future()) is None
    assert [call.kwargs for call in client.run.call_args_list] == [{"workers": ["a"]}] * is_stopping
