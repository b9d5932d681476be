"""On an old TiKV, a run refuses only what its user named, and leaves the rest out by name."""

import asyncio
from types import SimpleNamespace

import pytest

from quorumquake.cluster.tikv.releases import FAILPOINTS_SINCE, is_older, require_modes
from quorumquake.harness.check.one_history import required_modes
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.features.store_limits import StoreLimits
from quorumquake.harness.run.plan import make_spec, set_modes
from quorumquake.harness.run.stored import features_of
from quorumquake.nemesis.failpoint_faults import FailpointDelay
from quorumquake.workloads.parts.registry import make_workload


def begin(version, replicas=3, facts=None, **options):
    """Do what a run does when its cluster has started; return its modes and its warnings."""
    spec = make_spec("bank", **{"cluster": "docker", "client": "client-go", "nemesis": "none"} | options)
    features, workload = features_of(spec), make_workload("bank", spec.workload_options, "run")
    set_modes(workload, spec)
    described = {"stores": {"kv1": "8.5.8", "kv2": version}, "max_replicas": replicas, **(facts or {})}
    require_modes(described, required_modes(features, workload))
    (feature,) = (each for each in features.each if isinstance(each, StoreLimits))
    warnings = []
    feature.run = SimpleNamespace(
        cluster=SimpleNamespace(describe=lambda: described), workload=workload, warn=warnings.append
    )

    async def main():
        async with feature.during_run():
            return workload.modes, warnings

    return asyncio.run(main())


@pytest.mark.parametrize(
    ("version", "older"),
    [("v7.1.6", True), ("7.5.0", False), ("7.5.0-alpha", False), ("10.0.0", False), ("nightly", False), ("", False)],
)
def test_only_a_known_version_is_older(version, older):
    assert is_older(version, (7, 5, 0)) == older


@pytest.mark.parametrize(
    ("version", "options"),
    [("7.5.1", {"commit": "pipelined"}), ("4.0.16", {"commit": "mixed"}), ("5.0.6", {"read_from": "stale"})],
)
def test_what_the_user_named_is_refused(version, options):
    with pytest.raises(EnvironmentFailure, match=f"the store kv2 has version {version}"):
        begin(version, **options)
    assert begin("v10.0.0-beta.1", **options)[1] == begin("", **options)[1] == []


def test_the_defaults_of_a_deep_run_are_left_out_by_name():
    modes, (warning,) = begin("4.0.16", deep=True)
    assert (modes.commit, modes.read_from) == (("two-phase",), ("leader", "follower"))
    assert all(each in warning for each in ("4.0.16", "TiKV 7.5", "async, one-phase and stale"))
    modes, (warning,) = begin("7.1.6", deep=True)
    assert (len(modes.commit), len(modes.read_from), "leaves out" in warning) == (3, 3, False)
    assert begin("7.5.0", deep=True)[1] == []


def test_the_failpoints_that_a_release_lacks_are_named():
    assert FAILPOINTS_SINCE.keys() <= set(FailpointDelay.allowed)
    (warning,) = begin("8.5.4", nemesis="failpoints")[1]
    assert [point in warning for point in FAILPOINTS_SINCE] == [False, True, True, True]
    assert "apply_snapshot_finished" not in begin("7.5.7", nemesis="failpoints")[1][0]


def test_the_settings_that_a_running_store_ignores_are_named():
    (warning,) = begin("8.1.2", nemesis="settings")[1]
    assert all(each in warning for each in ("in-memory-peer-size-limit", "memtables-threshold"))
    assert begin("8.5.4", nemesis="settings")[1] == begin("8.1.2", nemesis="kill")[1] == []


def test_the_result_has_the_warnings_of_the_setup():
    assert begin("8.1.2", facts={"release_warnings": ["no effect"]})[1] == ["no effect"]


@pytest.mark.parametrize(("nemesis", "warns"), [("kill", True), ("partition", True), ("clock,client-kill", False)])
def test_one_replica_gets_a_warning_under_faults_of_stores(nemesis, warns):
    assert any("max-replicas" in each for each in begin("8.5.4", replicas=1, nemesis=nemesis)[1]) == warns
