"""A run with the change feed names the known panics of its release."""

import pytest

from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.harness.feed.feature import FeedWatch
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import features_of


@pytest.mark.parametrize(
    ("version", "issue"),
    [("v7.5.4", ""), ("v7.5.5", "18142"), ("v7.5.6", ""), ("v8.5.0", "18498"), ("v8.5.3", "19083"), ("v8.5.4", ""),
     ("nightly", "")],
)  # fmt: skip
def test_the_tag_of_the_images_gets_a_note(version, issue):
    spec = make_spec("bank", cluster="docker", nemesis="none", client="client-go", version=version, change_feed=True)
    (feed,) = (feature for feature in features_of(spec).each if isinstance(feature, FeedWatch))
    assert [issue in note for note in feed.notes()] == ([True] if issue else [])


def test_the_version_of_a_running_store_gets_a_warning(monkeypatch):
    plan = plan_run(make_spec("bank", nemesis="none", time_limit=1, rate=5, seed=0, change_feed=True))
    monkeypatch.setattr(SimCluster, "describe", lambda _: {"stores": {"kv1": "8.5.4", "kv2": "8.5.2"}})
    assert sum("8.5.2" in warning and "18498" in warning for warning in record_run(plan, None).warnings) == 1
