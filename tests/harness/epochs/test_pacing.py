"""When a run checks its first epoch, and how it waits for checks that are behind. All of it in virtual time."""

import dataclasses
import math
from collections import Counter

import pytest

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.epochs.feature import Epochs
from tests.harness.epochs.runs import Listener, Run

ONE_EPOCH = {"time_limit": 4, "rate": 10, "epoch_size": 1000}


class Ticking(Listener):
    """Lets the machine's clock run ``speed`` times as fast as that of the simulation."""

    def __init__(self, clock, speed=1):
        super().__init__()
        self._clock, self._speed = clock, speed

    def tick(self):
        self._clock.sleep(self._speed / 10)


class DropsCommits(Ticking):
    async def commit(self, txn, keys):
        return await self.commit_without(txn, keys if self.is_active and self.strikes < 3 else [])


@pytest.mark.parametrize(("check_s", "begun_at_s"), [(10, [120, 250, 380]), (50, [120, 370])])
def test_the_first_epoch_is_checked_every_two_minutes_unless_that_takes_long(
    tmp_path, virtual_clock, check_s, begun_at_s
):
    run = Run(tmp_path, "register", Ticking(virtual_clock, 100), lambda begun_s: begun_s + check_s, **ONE_EPOCH)
    assert run.checks.begun_at_s == begun_at_s


def test_a_short_run_has_no_early_check(tmp_path, virtual_clock):
    run = Run(tmp_path, "register", Ticking(virtual_clock, 1000), time_limit=1, rate=10, epoch_size=None)
    assert run.checks.begun_at_s == []


def test_an_early_check_announces_an_anomaly_and_is_the_last(tmp_path, virtual_clock):
    run = Run(tmp_path, "bank", DropsCommits(virtual_clock, 100), **ONE_EPOCH)
    assert [line.startswith("anomaly") for line in run.saboteur.said] == [True]
    assert (run.checks.begun_at_s, run.results.valid, run.folder.is_long) == ([120], False, False)


@pytest.mark.long
def test_the_load_on_a_real_cluster_slows_down_while_the_checks_are_behind(tmp_path, virtual_clock, monkeypatch):
    def join_as_real(feature):
        feature.spec = dataclasses.replace(feature.spec, cluster="docker")
        return join(feature)

    join = Epochs.join
    monkeypatch.setattr(Epochs, "join", join_as_real)
    run = Run(tmp_path, "register", Ticking(virtual_clock), lambda _: 3, time_limit=5, rate=80, epoch_size=20)
    load = (op for op in run.entries() if op.type == "invoke" and not op.is_final and not op.is_between_epochs)
    in_second = Counter(op.time // SECOND for op in load)
    assert 15 <= in_second[2] <= 20
    assert min(in_second[0], in_second[4]) >= 60
    assert sum("slows down" in line for line in run.saboteur.said) == 1
    assert any("slowed down for 2" in warning for warning in run.results.warnings)
    assert run.verdicts() == {}


@pytest.mark.long
def test_a_simulation_waits_for_its_checks_and_keeps_its_history(tmp_path):
    options = {"time_limit": 2, "rate": 80, "epoch_size": 20}
    prompt, late = Run(tmp_path, "register", **options), Run(tmp_path, "register", None, lambda _: math.inf, **options)
    assert (late.checks.backlogs[:6], late.saboteur.said) == ([1, 2, 3, 4, 4, 4], [])
    assert late.results.history_sha256 == prompt.results.history_sha256
