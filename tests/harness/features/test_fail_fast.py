"""A run that stops at the first violation, and says so."""

import json
from types import SimpleNamespace
from unittest import mock

import pytest

from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.generators import is_taken, repeat
from quorumquake.harness.core.interfaces import Context
from quorumquake.harness.core.op import INVOKE, OK, Op
from quorumquake.harness.core.rng import Streams
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.feature import StopMode
from quorumquake.harness.features import fail_fast
from quorumquake.harness.features.exits import ExitWatch
from quorumquake.harness.features.fail_fast import FailFast
from quorumquake.harness.history.columns import PlainEncoder
from quorumquake.harness.history.epoch_folder import EpochFolder
from quorumquake.harness.history.history import History
from quorumquake.harness.history.recorder import MemoryRecorder
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.workers.sequencer import Sequencer
from tests.harness.epochs.runs import Listener, Run
from tests.harness.features.alone import alone, unjoined
from tests.workloads.saboteurs import DropsWrites


def run(tmp_path, capsys, *options):
    arguments = ["run", "bank", *options, "--out", str(tmp_path), "--format", "json"]
    code = invoke(arguments)
    return code, json.loads(capsys.readouterr().out), History.load(tmp_path / "bank" / "latest")


@pytest.mark.long
def test_a_valid_run_continues_to_its_end(tmp_path, capsys):
    code, said, history = run(tmp_path, capsys, "--seed", "3", "--nemesis", "kill", "--time-limit", "12", "--fail-fast")
    assert (code, said["valid"]) == (ExitCode.VALID, True)
    assert history.time[-1] > 12e9
    results = json.loads((tmp_path / "bank" / "latest" / "results.json").read_text())
    assert results["warnings"] == []


class Broken:
    violation = None
    figures = {}  # noqa: RUF012

    def observe(self, op):
        raise KeyError(op.index)

    def finish(self):
        raise NotImplementedError


def following(checker, **state):
    workload = SimpleNamespace(streaming=checker)
    return alone(FailFast, make_spec("bank", fail_fast=True), workload=workload, beside=[ExitWatch], **state)


def test_a_crashing_checker_does_not_stop_the_run():
    warnings = []
    feature = following(Broken, warnings=warnings)
    observe = feature.epoch_observer(0)
    for index in range(2):
        observe(Op(index, 0, 0, "invoke", "read"))
    feature.close()
    assert not feature.run.is_stopping(StopMode.ENOUGH)
    assert ["KeyError: 0" in warning for warning in warnings] == [True]


def proved_at(history, workload):
    """Return the time of the first entry after which the streaming checker can see an anomaly."""
    checker = workload.streaming()
    for op in history.ops():
        checker.observe(op)
        if checker.finish().valid is False:
            return op.time
    raise AssertionError("the history has no anomaly")


class DropsWritesInEpochOne(Listener):
    async def commit(self, txn, keys):
        return await self.commit_without(txn, keys if self.epoch and self.strikes < 3 else [])


@pytest.mark.long
@pytest.mark.parametrize(
    ("workload", "rate", "epoch"),
    [("bank", 0.3, 0), ("register", 2, 0), ("bank", 5, 1)],
)
def test_a_slow_run_starts_nothing_five_seconds_after_the_proof(tmp_path, workload, rate, epoch):
    options = {"fail_fast": True, "time_limit": 100, "rate": rate, "epoch_size": 100 if epoch else None}
    slow = Run(tmp_path, workload, DropsWritesInEpochOne() if epoch else DropsWrites(), **options)
    assert slow.results.valid is False
    assert ("--fail-fast" in slow.recorded.warnings[0], "epoch 1" in slow.recorded.warnings[0]) == (True, bool(epoch))
    own = History.load(EpochFolder(slow.folder, epoch).path) if epoch else slow.history
    last = max(op.time for op in History.load(slow.folder.path).ops() if op.type == INVOKE)
    assert last <= proved_at(own, plan_run(make_spec(workload)).workload) + 5 * SECOND


class Blockwise(Broken):
    """Reports an anomaly, but only when it is asked to settle."""

    def observe(self, op):
        pass

    def settle(self):
        self.violation = Anomaly("wrong-total", [], "it is wrong")


def test_while_a_frozen_client_holds_the_history_back_no_operation_starts():
    follower, complete_until, started = following(Blockwise), 0, []
    recorder = MemoryRecorder(PlainEncoder(), follower.epoch_observer(0))
    recorded_until = [0]
    sequencer = Sequencer(recorder, lambda: complete_until, recorded_until.append)
    generator = follower.wrap_generator("main", repeat("read"))
    for op in (Op(0, 1, 0, INVOKE, "read"), Op(0, 2, 1, INVOKE, "read"), Op(0, 3, 1, OK, "read")):
        sequencer.record(op)
    for second in range(1, 30):
        context = Context(second * SECOND, (1,), {1: 1}, Streams(1))
        complete_until = context.time if second >= 22 else 0  # then the pool has killed the process
        sequencer.write()
        follower.tick(recorded_until[-1])
        assert follower.run.is_stopping(StopMode.ENOUGH) is (second >= 22)
        started += [second] * is_taken(generator.next(context), context)
    assert started == [1, 2, 3, 4]


@pytest.mark.parametrize(
    ("is_hopeless", "is_certain", "stops"), [(True, True, True), (True, False, False), (False, True, False)]
)
def test_a_store_that_cannot_start_stops_the_run_once_that_is_an_anomaly(monkeypatch, is_hopeless, is_certain, stops):
    monkeypatch.setattr(fail_fast, "Check", mock.Mock())
    monkeypatch.setattr(fail_fast, "has_certain_anomaly", lambda *_: is_certain)
    spec = make_spec("bank", fail_fast=True)
    monkeypatch.setattr(ExitWatch, "exits", [mock.Mock(is_hopeless=is_hopeless, node="kv1")])
    feature = unjoined(FailFast, spec, [ExitWatch])
    feature.run = mock.Mock(workload=plan_run(spec).workload)
    assert feature.join()
    feature.tick(fail_fast.CHECK_EVERY_NS)
    assert feature.run.stop.called == stops
