"""The table of releases knows all that the harness sets or draws, and new stores get only what their release has."""

import tomllib

import pytest

from quorumquake.cluster.tikv import releases
from quorumquake.cluster.tikv.settings.outages import STORE_DOWN_TIME
from quorumquake.cluster.tikv.settings.values import each_setting
from quorumquake.cluster.tikv.settings.varied import HANG_TIMEOUT, draw_settings
from quorumquake.cluster.tikv.setup.layout import layer_named
from quorumquake.cluster.tikv.setup.store import RunNeeds, StoreSetup
from quorumquake.harness.config.given_options import docker_options
from quorumquake.harness.config.small_limits import LIMIT_NAMES
from quorumquake.harness.records.fuzz.steps import KINDS
from quorumquake.harness.table.feature import engine_settings
from quorumquake.nemesis.failpoint_faults import FailpointDelay, FailpointPanic
from quorumquake.nemesis.setting_faults import VALUES
from tests.cluster.tikv import looked_up_names

UNPERSISTED = "raftstore.max-apply-unpersisted-log-limit"
ALL_LIMITS = ",".join(LIMIT_NAMES)
EVERY_NEED = RunNeeds(seed=1, churn=True, raft_faults=True, outages=True, lost_store=True)


def setup_of(version, needs=RunNeeds(), **options):  # noqa: B008
    """Return the setup for an image whose tag says nothing, and whose program reports this version."""
    given = {name.replace("_", "-"): value for name, value in options.items()}
    setup = StoreSetup(docker_options({"version": "mine", **given}), needs)
    setup.version = version
    return setup


def settings(setup, role="tikv"):
    return dict(each_setting(tomllib.loads(setup.config(role).decode())))


def test_the_table_has_exactly_the_settings_that_stores_can_get():
    used = {*VALUES, *draw_settings(1, {}, varies_log=True, has_outages=True)}
    used |= {key for name in ("deep", "restored", "api-v1", "api-v2") for key, _ in each_setting(layer_named(name))}
    used |= set(settings(setup_of("", EVERY_NEED, small_limits=ALL_LIMITS, tick_ms=400)))
    used |= set(engine_settings(4, {}))
    assert used == looked_up_names.SETTINGS


def test_the_table_has_the_settings_of_pd_and_each_failpoint_and_call():
    of_pd = settings(setup_of("", small_limits=ALL_LIMITS, api_version=2, keyspace="mine"), "pd")
    assert {*of_pd, f"schedule.{STORE_DOWN_TIME}"} <= looked_up_names.PD_SETTINGS
    assert {*FailpointDelay.allowed, *FailpointPanic.allowed} == looked_up_names.FAILPOINTS
    assert releases.CALLS_SINCE.keys() - KINDS == {"safe-ts"}


@pytest.mark.parametrize(
    ("name", "having", "lacking"),
    [
        ("server.snap-min-ingest-size", "7.5.7 v8.1.2 8.4.0 8.5.0 nightly", "7.1.6 7.5.6 8.0.0 8.1.1 8.3.0"),
        ("apply_snapshot_finished", "7.5.7 8.5.3 9.0.0-beta.1", "7.5.6 8.1.2 8.5.2"),
        (HANG_TIMEOUT, "8.5.7 8.5.8 9.0.0-beta.2 master", "8.5.6 v8.5.4-20260812-784eac0 v9.0.0-beta.1"),
        ("raftstore.cmd-batch", "7.5.0 9.0.0-beta.1", ""),
    ],
)
def test_each_line_of_releases_has_its_own_first_one(name, having, lacking):
    assert [each for each in f"{having} {lacking}".split() if releases.lacks(each, name)] == lacking.split()


def test_a_store_can_have_a_setting_and_take_no_new_value():
    key = "storage.flow-control.memtables-threshold"
    assert not releases.lacks("8.1.2", key)
    assert [releases.cannot_change(each, key) for each in ("7.5.6", "7.5.7", "8.1.2", "8.5.0")] == [1, 0, 1, 0]


@pytest.mark.parametrize(("version", "left_out"), [("8.5.7", []), ("8.5.4", [HANG_TIMEOUT])])
def test_a_release_gets_only_its_varied_settings_with_the_same_values(version, left_out):
    of_all = setup_of("", EVERY_NEED).varied()
    assert setup_of(version, EVERY_NEED).varied() == [line for line in of_all if line.split()[0] not in left_out]
    assert any(HANG_TIMEOUT in line for line in of_all)


def test_no_note_names_a_setting_that_the_release_lacks():
    assert "snap-min-ingest-size" in str(setup_of("7.5.7", RunNeeds(churn=True)).notes())
    assert setup_of("7.5.6", RunNeeds(churn=True)).notes() == []
    assert "snap-min-ingest-size" in str(setup_of("7.5.6", RunNeeds(churn=True, later_version="v8.5.4")).notes())


@pytest.mark.parametrize(("version", "is_ignored"), [("7.5.7", True), ("8.1.2", True), ("8.5.2", False), ("", False)])
def test_a_run_says_that_its_release_ignores_a_limit(version, is_ignored):
    setup = setup_of(version, small_limits="memory-locks,caches")
    for said in (setup.notes(), setup.describe().get("release_warnings", [])):
        assert ["memory-locks" in each and version in each for each in said] == [True] * is_ignored


@pytest.mark.parametrize("seed", [None, 1])
@pytest.mark.parametrize("version", ["8.2.0", "8.5.1"])
def test_our_settings_turn_off_a_default_with_a_known_panic(version, seed):
    setup = setup_of(version, RunNeeds(seed=seed))
    assert settings(setup)[UNPERSISTED] == 0
    (note,) = setup.notes()
    assert all(each in note for each in ("17868", "8.5.2", f"{UNPERSISTED} = 0"))


@pytest.mark.parametrize("version", ["7.5.7", "8.1.2", "8.5.2", "9.0.0-beta.2", "nightly"])
def test_other_releases_keep_their_default(version):
    setup = setup_of(version)
    assert (UNPERSISTED in settings(setup), setup.notes()) == (False, [])


def test_an_upgrade_to_a_release_with_that_default_turns_it_off():
    assert settings(setup_of("8.1.2", RunNeeds(later_version="v8.5.1")))[UNPERSISTED] == 0


@pytest.mark.parametrize(
    ("version", "value", "has_bug"),
    [
        ("8.5.1", None, True),
        ("8.5.1", 0, False),
        ("8.1.2", None, False),
        ("8.1.2", 64, True),
        ("7.5.7", 64, False),
        ("8.5.2", None, False),
    ],
)
def test_the_file_of_a_user_keeps_that_setting_and_gets_a_warning(tmp_path, version, value, has_bug):
    (file := tmp_path / "tikv.toml").write_text("" if value is None else f"{UNPERSISTED} = {value}\n")
    setup = setup_of(version, RunNeeds(seed=1) if has_bug else RunNeeds(), kv_config=str(file))
    assert settings(setup).get(UNPERSISTED) == value
    assert ["17868" in each for each in setup.notes()] == [True] * has_bug


@pytest.mark.parametrize(("value", "expected", "note"), [(None, 0, "added"), (64, 64, "warning")])
def test_only_new_turns_that_default_off_unless_the_user_has_chosen_a_value(tmp_path, value, expected, note):
    (file := tmp_path / "tikv.toml").write_text("" if value is None else f"{UNPERSISTED} = {value}\n")
    setup = setup_of("8.5.1", RunNeeds(only_new=True), kv_config=str(file))
    assert settings(setup)[UNPERSISTED] == expected
    assert [each.startswith(note) for each in setup.notes()] == [True]
