"""``--small-limits``: how its settings reach the stores, and stay with a run."""

import tomllib

import msgspec
import pytest

from quorumquake.cluster.tikv.settings.values import each_setting
from quorumquake.cluster.tikv.setup.layout import layer_named
from quorumquake.cluster.tikv.setup.store import StoreSetup
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.explore.rounds.deep_run import round_spec
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.tally import Recipe
from quorumquake.harness.run.clusters import needs_of, without_engine
from quorumquake.harness.run.plan import make_spec, spec_of
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario
from quorumquake.harness.shrink.real.variants import options_in_docker, simpler_values
from quorumquake.nemesis.schedule import Schedule


def spec_with(limits, **options):
    usual = {"cluster": "docker", "client": "client-go", "nemesis": "none", "seed": 1}
    return make_spec("bank", small_limits=limits, **usual | options)


def settings(spec):
    return set(each_setting(tomllib.loads(StoreSetup(spec.docker, needs_of(spec)).config("tikv").decode())))


def test_two_limits_in_one_table_change_only_their_keys():
    changed = settings(spec_with("lock-waits,memory-locks")) ^ settings(spec_with("none"))
    assert dict(changed) == {
        "pessimistic-txn.in-memory-peer-size-limit": "300B",
        "pessimistic-txn.wait-for-lock-timeout": "20ms",
    }


def test_all_limits_hold_in_a_round_of_a_search():
    with without_engine(print):
        spec = round_spec(RoundOrder(1, Recipe("bank", 1, ("raft", "churn"), {}), 90, {"small-limits": "all"}))
    assert {setting for table in layer_named("small-limits").values() for setting in each_setting(table)} < settings(
        spec
    )


def test_the_run_says_which_key_of_the_user_it_changes(tmp_path):
    (file := tmp_path / "tikv.toml").write_text('[pessimistic-txn]\nwait-for-lock-timeout = "3s"\n')
    spec = spec_with("lock-waits", kv_config=file)
    notes = " ".join(StoreSetup(spec.docker, needs_of(spec)).notes())
    assert all(part in notes for part in ("--small-limits", str(file), "wait-for-lock-timeout", '"20ms"', '"3s"'))


def test_a_stored_run_and_a_scenario_name_each_limit(tmp_path):
    spec = spec_with("all")
    write_scenario(tmp_path / "run.toml", scenario_of(spec, Schedule(())))
    assert read_scenario(tmp_path / "run.toml", {}).spec.docker == spec.docker
    assert RunSpec.of(msgspec.to_builtins(spec)).docker == spec.docker
    assert "--small-limits memory-locks,lock-waits," in spec.command_line()


def test_shrink_repeats_the_limits_and_tries_without_them():
    options = options_in_docker(spec_with(["caches"]), None, {}) | {"nemesis": ()}
    del options["lease-step"]
    assert settings(spec_of("bank", options, {})) == settings(spec_with("caches"))
    assert settings(spec_of("bank", options | dict(simpler_values(options)), {})) == settings(spec_with("none"))


@pytest.mark.parametrize("wrong", ["cache", "caches,", "none,caches", 3, True])
def test_a_wrong_name_is_refused(wrong):
    with pytest.raises(UsageError, match="memory-locks"):
        spec_with(wrong)


@pytest.mark.parametrize("cluster", ["sim", "docker:mine", "pd://127.0.0.1:1"])
def test_it_needs_new_servers(cluster):
    with pytest.raises(UsageError, match="--small-limits needs --cluster docker"):
        spec_with("all", cluster=cluster, client=None)
