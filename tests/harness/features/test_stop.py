"""Any feature can end a run by ``Run.stop``."""

import pytest

from quorumquake.harness.core.time import SECOND
from quorumquake.harness.feature import Feature, StopMode
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run import stored
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run


@pytest.mark.long
@pytest.mark.parametrize("how", StopMode)
def test_each_way_to_stop(how, tmp_path, monkeypatch):
    class Stops(Feature):
        def tick(self, recorded_until):
            if recorded_until > SECOND:
                self.run.stop(how, "first")
                self.run.stop(how, "second")

    monkeypatch.setattr(stored, "FEATURES", [*stored.FEATURES, Stops])
    folder = RunFolder.create(tmp_path, "bank", "seed1")
    live = record_run(plan_run(make_spec("bank", seed=1, nemesis="none", rate=10)), folder)
    ops = list(History.load(folder.path).ops())
    assert ops[-1].time < 30 * SECOND
    assert any(op.is_final for op in ops) == (how is StopMode.WIND_DOWN)
    assert not live.interrupted
    if how is StopMode.ENOUGH:
        assert (live.failure, live.warnings) == (None, ["first"])
    else:
        assert (str(live.failure), live.warnings) == ("first", [])
