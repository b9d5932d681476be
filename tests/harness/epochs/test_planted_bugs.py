"""Bugs that only a chain of epochs could miss: one that strikes once and late, at a border, or at old data."""

import pytest

from quorumquake.cluster.api.errors import UnavailableBeforeCommit
from quorumquake.harness.check.known_file import general_text
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.run.stored import judge_run
from tests.harness.epochs.runs import Listener, Run

pytestmark = pytest.mark.long


class DropsOneCommitLate(Listener):
    async def commit(self, txn, keys):
        strikes = self.epoch == 4 and not self.turns
        self.turns += strikes
        try:
            return await self.commit_without(txn, keys if strikes else [])
        finally:
            self.turns = self.strikes if strikes else self.turns


class DropsTheLastCommitOfAnEpoch(Listener):
    """It hits a commit that is under way when the next epoch has begun. Only the closing read follows it."""

    def __init__(self):
        super().__init__()
        self._epoch_of = {}

    async def commit(self, txn, keys):
        epoch = min(self._epoch_of.setdefault(key, self.epoch) for key in keys)
        return await self.commit_without(txn, keys if epoch < self.epoch and not self.strikes else [])


class LosesTheFirstEpoch(Listener):
    """Long after the first epoch was closed and judged, one of its keys is gone."""

    async def prepare(self, store):
        if self.epoch == 4 and not self.turns:
            self.turns = 1
            txn = await store.begin("optimistic")
            for key in self.written:
                if await txn.get(key):
                    await txn.delete(key)
                    await txn.commit()
                    self.strikes += 1
                    return


class FailsAtTheFirstEpoch(Listener):
    """From the epoch ``since`` on, all reads of the first epoch fail."""

    def __init__(self, since):
        super().__init__()
        self._since, self._keys = since, set()

    async def read(self, read, source, store, ts):
        pairs = await read(source)
        self._keys |= pairs.keys() if not self._keys else set()
        if self.epoch >= self._since and self._keys & pairs.keys():
            raise UnavailableBeforeCommit
        return pairs


@pytest.mark.figures
def test_a_bug_that_strikes_once_and_late_is_found_and_announced(tmp_path):
    run = Run(tmp_path, "bank", DropsOneCommitLate())
    assert run.saboteur.strikes == 1
    assert run.results.valid is False
    assert run.results.details_of("epochs")["invalid"] == [4]
    assert {anomaly.epoch for anomaly in run.results.anomalies()} == {run.results.incidents[0].epoch} == {4}
    assert any(sentence.startswith("anomaly in epoch 4") for sentence in run.saboteur.said)
    assert (run.folder.epochs / "00004" / "report.html").exists()
    known = [
        KnownAnomaly(anomaly.name, general_text(anomaly), "a report", "2099-01-01")
        for anomaly in run.results.anomalies()
    ]
    accepted, _ = judge_run(run.folder, known=known)
    assert accepted.valid is not False
    assert {anomaly.epoch for anomaly in accepted.accepted()} == {4}


def test_a_bug_at_a_border_is_found(tmp_path):
    run = Run(tmp_path, "append", DropsTheLastCommitOfAnEpoch(), rate=300, time_limit=1)
    assert run.saboteur.strikes == 1
    assert run.results.valid is False
    [epoch] = run.results.details_of("epochs")["invalid"]
    assert epoch < run.saboteur.epoch


@pytest.mark.parametrize("workload", ["bank", "rw-register"])
def test_a_loss_in_the_first_epoch_is_found(workload, tmp_path):
    run = Run(tmp_path, workload, LosesTheFirstEpoch())
    assert run.saboteur.strikes == 1
    assert run.verdicts() == {"old-data": False}
    assert run.results.counts() == {"old-data-changed": 1}
    assert "after epoch 0 was closed" in run.results.anomalies()[0].explanation
    assert True not in run.results.models.values()
    assert any(sentence.startswith("anomaly in epoch 0") for sentence in run.saboteur.said)
    for state in run.folder.epochs.glob("*/state.json.gz"):  # a check needs the histories alone
        state.unlink()
    assert judge_run(run.folder)[0].anomalies() == run.results.anomalies()


def test_fail_fast_stops_at_a_loss_of_old_data(tmp_path):
    run = Run(tmp_path, "register", LosesTheFirstEpoch(), fail_fast=True, time_limit=60)
    assert run.results.valid is False
    assert run.saboteur.epoch <= 6
    assert run.recorded.warnings[0].startswith("--fail-fast stopped the run: old-data-changed")


def test_fail_fast_checks_later_epochs(tmp_path):
    run = Run(tmp_path, "bank", LateAndLasting(), fail_fast=True, time_limit=60, epoch_size=300)
    assert run.results.valid is False
    assert run.recorded.warnings[0].startswith("--fail-fast stopped the run in epoch 1")


class LateAndLasting(Listener):
    async def commit(self, txn, keys):
        return await self.commit_without(txn, keys if self.epoch and self.strikes < 3 else [])


@pytest.mark.parametrize(("since", "unknown"), [(3, {"old-data"}), (1, {"old-data", "epochs"})])
def test_a_failed_read_is_no_loss_and_no_proof(since, unknown, tmp_path):
    run = Run(tmp_path, "bank", FailsAtTheFirstEpoch(since))
    assert run.verdicts() == dict.fromkeys(unknown, "unknown")
    assert run.saboteur.epoch >= 4  # the load went on
