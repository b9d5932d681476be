"""Our configuration files for TiKV have the effects that the manual promises."""

import tomllib

import pytest

from quorumquake.cluster.tikv.setup.layout import config_of
from quorumquake.harness.run.plan import make_spec
from quorumquake.nemesis.clock_faults import RATES_PPM

DEFAULT_LEASE = "9000ms"  # of TiKV


def settings_with(deep):
    spec = make_spec("bank", cluster="docker", client="client-go", nemesis="none", deep=deep)
    return tomllib.loads(config_of(spec.docker, "tikv").decode())


@pytest.mark.parametrize(("deep", "tick_ms"), [(False, 1000), (True, 200)])
def test_our_lease_ends_on_the_slowest_clock_before_an_election_on_the_fastest(deep, tick_ms):
    lease = settings_with(deep)["raftstore"].get("raft-store-max-leader-lease", DEFAULT_LEASE)
    lease_ms = int(lease.removesuffix("ms"))
    drift = max(RATES_PPM) / 1e6
    assert lease_ms / (1 - drift) < 9 * tick_ms / (1 + drift)  # the first of ten ticks may come at once
