"""When a run with a certain anomaly gives up the phases after its main phase."""

from unittest import mock

import pytest

from quorumquake.harness.core.op import INFO, NEMESIS, SETTLE, Op
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.features import give_up
from quorumquake.harness.run.plan import make_spec


@pytest.mark.parametrize(
    ("nemesis", "under_way", "gives_up"),
    [("outage", SETTLE, False), ("outage", "heal-all", True), ("kill", SETTLE, True)],
)
def test_a_search_for_stalls_is_not_cut_short_by_its_first_anomaly(monkeypatch, nemesis, under_way, gives_up):
    monkeypatch.setattr(give_up, "Check", mock.Mock())
    monkeypatch.setattr(give_up, "has_certain_anomaly", lambda *_: True)
    feature = give_up.GiveUp(make_spec("bank", deep=True, nemesis=nemesis), None)
    feature.run = mock.Mock(is_stopping=lambda _: False)
    feature.join()
    long_after = mock.Mock(time=feature.spec.time_limit_ns + 60 * SECOND)
    feature.wrap_generator("main", mock.Mock(next=lambda _: None)).next(long_after)
    feature.observe(Op(1, 0, NEMESIS, INFO, under_way, {}))
    feature.tick(0)
    assert feature.run.stop.called == gives_up
