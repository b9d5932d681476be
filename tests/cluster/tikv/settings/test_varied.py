"""``--vary-settings``: what a seed draws, and how that reaches the stores."""

import dataclasses
import functools
import hashlib
import tomllib

import msgspec
import pytest

from quorumquake.cluster.tikv.settings.varied import CHOICES, draw_settings
from quorumquake.cluster.tikv.setup.layout import config_of
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.run.clusters import settings_of
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.scenario import read_scenario, scenario_of, write_scenario
from quorumquake.nemesis.schedule import Schedule


def spec_with(**options):
    usual = {"cluster": "docker", "client": "client-go", "nemesis": "none", "seed": 1, "vary_settings": True}
    return make_spec("bank", **usual | options)


def config(spec, role="tikv"):
    return tomllib.loads(config_of(spec.docker, role, settings_of(spec)).decode())


def test_each_seed_draws_other_settings_and_all_values_occur():
    spec = spec_with()
    assert len({tuple(settings_of(dataclasses.replace(spec, seed=seed))) for seed in range(1, 21)}) == 20
    drawn = {setting for seed in range(1, 101) for setting in draw_settings(seed, {}).items()}
    assert drawn == {(key, value) for key, values in CHOICES.items() for value in values}


def test_a_seed_keeps_its_settings():
    drawn = msgspec.json.encode([draw_settings(seed, {}) for seed in range(20)])
    assert hashlib.sha256(drawn).hexdigest()[:16] == "8c33690ae177711b"


@pytest.mark.parametrize("deep", [False, True])
def test_the_stores_get_them_on_top_of_their_other_settings(deep):
    varied, plain = spec_with(deep=deep), spec_with(deep=deep, vary_settings=False)
    found = config(varied)
    assert {key: functools.reduce(dict.get, key.split("."), found) for key in CHOICES} == draw_settings(1, {})
    assert found["rocksdb"]["writecf"] == config(plain)["rocksdb"]["writecf"]
    assert (config(varied, "pd"), settings_of(plain)) == (config(plain, "pd"), [])


def test_a_key_of_the_user_is_not_drawn(tmp_path):
    (file := tmp_path / "tikv.toml").write_text("[rocksdb.titan]\nenabled = false\n")
    spec = spec_with(kv_config=file)
    assert config(spec)["rocksdb"]["titan"] == {"enabled": False}
    assert ["rocksdb.titan.enabled = true", *settings_of(spec)] == settings_of(spec_with())


def test_a_stored_run_and_a_scenario_repeat_them(tmp_path):
    spec = spec_with(seed=7)
    write_scenario(tmp_path / "run.toml", scenario_of(spec, Schedule(())))
    stored, scenario = RunSpec.of(msgspec.to_builtins(spec)), read_scenario(tmp_path / "run.toml", {}).spec
    assert settings_of(stored) == settings_of(scenario) == settings_of(spec) != []


@pytest.mark.parametrize("cluster", ["sim", "docker:mine", "pd://127.0.0.1:1"])
def test_it_needs_new_servers(cluster):
    with pytest.raises(UsageError, match="--vary-settings needs --cluster docker"):
        make_spec("bank", cluster=cluster, vary_settings=True)


@pytest.mark.parametrize(
    ("text", "api_version"),
    [("", 2), ("api-version = 2", None), ("enable-ttl = true", None), ('engine = "partitioned-raft-kv"', None)],
)
def test_titan_is_not_drawn_where_tikv_refuses_it(tmp_path, text, api_version):
    (file := tmp_path / "tikv.toml").write_text(f"[storage]\n{text}\n")
    for seed in range(1, 9):
        drawn = settings_of(spec_with(seed=seed, kv_config=file if text else None, api_version=api_version))
        assert drawn == [line for line in settings_of(spec_with(seed=seed)) if "titan" not in line]


@pytest.mark.parametrize(("version", "is_drawn"), [("v8.1.2", False), ("v8.5.1", False), ("v8.5.2", True)])
def test_a_setting_with_a_known_panic_is_drawn_only_for_releases_with_the_fix(version, is_drawn):
    assert any("max-apply-unpersisted" in line for line in settings_of(spec_with(version=version))) == is_drawn
