"""Paths, addresses and logs in a user's files either work in Docker, or the harness changes them and says so."""

import re
import tomllib
from pathlib import Path, PurePosixPath

import pytest

from quorumquake.cluster.tikv.settings.values import each_setting
from quorumquake.cluster.tikv.setup.layout import DATA, FOLDER
from quorumquake.cluster.tikv.setup.store import RunNeeds, StoreSetup
from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.config.given_options import docker_options

CASES = Path(__file__).parent / "users_settings"
OPTION = {"tikv": "kv-config", "pd": "pd-config"}
FIELD = {"tikv": "overridden_settings", "pd": "overridden_pd_settings"}
ALL_PATHS = {"tikv": CASES / "all-paths-kv.toml", "pd": CASES / "all-paths-pd.toml"}
FOLDERS = (
    "raft-engine.dir",
    "raft-engine.spill-dir",
    "raftstore.raftdb-path",
    "raftdb.wal-dir",
    "raftdb.titan.dirname",
    "rocksdb.wal-dir",
    "rocksdb.titan.dirname",
)
KEPT = {
    "tikv": {
        "slow-log-file",
        "storage.reserve-space",
        "storage.block-cache.capacity",
        "rocksdb.info-log-dir",
        "raftdb.info-log-dir",
        "security.redact-info-log",
        "coprocessor-v2.coprocessor-plugin-directory",
        "log-backup.temp-path",
        "backup.hadoop.home",
    },
    "pd": {
        "schedule.low-space-ratio",
        "dashboard.public-path-prefix",
        "dashboard.temp-dir",
    },
}


def flat(text):
    return dict(each_setting(tomllib.loads(text)))


@pytest.fixture
def set_up(tmp_path):
    """Return a function that takes a user's file, and returns the setup and the settings that the server gets."""

    def make(role, text, **options):
        (file := tmp_path / "mine.toml").write_text(text)
        setup = StoreSetup(docker_options({OPTION[role]: str(file), **options}), RunNeeds())
        return setup, flat(setup.config(role).decode())

    return make


def require_told(setup, role, key):
    assert key in " ".join(setup.notes())
    assert any(line.startswith(f"{key} ") for line in setup.describe()[FIELD[role]])


@pytest.mark.parametrize(("options", "file"), [({}, None), ({"deep": True}, "/dev/stderr")])
def test_a_log_for_a_file_goes_to_the_output_of_the_container(set_up, options, file):
    setup, settings = set_up("tikv", (CASES / "log-goes-to-a-file.toml").read_text(), **options)
    assert settings.get("log.file.filename") == file
    require_told(setup, "tikv", "log.file.filename")


def test_a_deep_store_never_rotates_its_output_away(set_up):
    _, settings = set_up("tikv", "log-rotation-size = '1MB'\n[log.file]\nmax-size = 1\n", deep=True)
    assert settings["log.file.max-size"] == 0


def test_a_raft_log_on_another_disk_moves_to_the_disk_of_the_node(set_up):
    setup, settings = set_up("tikv", (CASES / "raft-log-on-another-disk.toml").read_text())
    assert PurePosixPath(settings["raft-engine.dir"]).parent == PurePosixPath(DATA)
    require_told(setup, "tikv", "raft-engine.dir")
    assert '"/raft-disk/engine"' in setup.notes()[0]


@pytest.mark.parametrize("role", ["tikv", "pd"])
def test_each_key_stays_or_is_reported(set_up, role):
    given = flat(text := ALL_PATHS[role].read_text())
    setup, settings = set_up(role, text)
    outside_encryption = {key for key in settings if not key.startswith("security.encryption.")}
    assert outside_encryption == KEPT[role] | set(FOLDERS if role == "tikv" else ())
    assert all(settings[key] == given[key] for key in KEPT[role])
    for key in (key for key, value in given.items() if settings.get(key) != value):
        require_told(setup, role, re.sub(r"(master-key|sampling)\..*", r"\1", key))
    assert FIELD["pd" if role == "tikv" else "tikv"] not in setup.describe()


@pytest.mark.parametrize("role", ["tikv", "pd"])
def test_fitted_settings_need_no_second_change(set_up, role):
    first, _ = set_up(role, ALL_PATHS[role].read_text())
    assert first.notes()
    assert set_up(role, first.config(role).decode())[0].notes() == []


@pytest.mark.parametrize(
    "path", ["/raft", "raft", "./data/raft", f"{FOLDER}/raft", f"{DATA}2/raft", f"{DATA}/../raft", "quorumquake/data/x"]
)
def test_folders_that_move_do_not_collide(set_up, path):
    _, settings = set_up("tikv", "\n".join(f'{key} = "{path}"' for key in FOLDERS))
    folders = {PurePosixPath(settings[key]) for key in FOLDERS}
    assert len(folders) == len(FOLDERS)
    assert {folder.parent for folder in folders} == {PurePosixPath(DATA)}
    assert not {folder.name for folder in folders} & {"db", "raft", "raft-engine", "snap", "import", "tablets"}


def test_a_folder_does_not_move_to_one_that_another_key_names(set_up):
    taken = set_up("tikv", 'raft-engine.dir = "/raft"')[1]["raft-engine.dir"]
    _, settings = set_up("tikv", f'raft-engine.dir = "/raft"\nrocksdb.wal-dir = "{taken}/"')
    assert settings["rocksdb.wal-dir"] == f"{taken}/"
    assert settings["raft-engine.dir"] != taken


@pytest.mark.parametrize(
    ("role", "text"),
    [
        ("tikv", f'raft-engine.dir = "{DATA}/mine"\nrocksdb.wal-dir = ""\nstorage.data-dir = "{DATA}"'),
        ("tikv", '[log]\nlevel = "debug"\nformat = "text"\nenable-timestamp = true\nfile.filename = ""'),
        ("tikv", 'server.addr = "0.0.0.0:20160"\nsecurity.ca-path = ""\nsecurity.cert-allowed-cn = []'),
        ("tikv", 'security.encryption.master-key.type = "plaintext"'),
        ("tikv", "log = 5\nraft-engine.dir = nan\nsecurity.encryption.master-key = 1"),  # TiKV refuses these
        ("pd", 'initial-cluster-state = "new"\npd-server.dashboard-address = "none"\nlog.disable-caller = false'),
    ],
)
def test_harmless_values_reach_the_server_as_they_are(set_up, role, text):
    setup, _ = set_up(role, text := f"\n\n{text}\n")
    assert (setup.config(role).decode(), setup.notes(), setup.describe()) == (text, [], {})


def test_pd_ignores_the_case_of_keys_and_levels(set_up):
    _, settings = set_up("pd", '[Log]\nLevel = "ERROR"\n[Log.File]\nFileName = "pd.log"\n', replicas=3)
    assert settings == {"replication.max-replicas": 3}


@pytest.mark.parametrize("role", ["tikv", "pd"])
@pytest.mark.parametrize("key", ['type = "file", path = "/secret"', 'type = "kms", key-id = "secret"'])
def test_encryption_stays_on_with_a_test_key_and_no_secret_is_printed(set_up, role, key):
    setup, settings = set_up(
        role, f'[security.encryption]\ndata-encryption-method = "aes128-ctr"\nmaster-key = {{{key}}}'
    )
    path = settings.pop("security.encryption.master-key.path")
    assert list(settings.values()) == ["aes128-ctr", "file"]
    assert PurePosixPath(path).parent == PurePosixPath(FOLDER)  # so that the kept data has it
    assert re.fullmatch(rb"[0-9a-f]{64}\n", setup.files(role)[path])
    assert setup.files("pd" if role == "tikv" else "tikv") == {}
    assert "secret" not in f"{setup.notes()} {setup.describe()} {setup.public_settings(role)}"


@pytest.mark.parametrize(
    ("role", "text"),
    [
        ("pd", "[metering]\ntype = 's3'\nbucket = 'production'\n[metering.aws]\nsecret-access-key = 'production'"),
        ("pd", "[keyspace.meta-service-groups]\none = 'production'"),
        ("pd", "[Later]\nURL = 'https://user:production@example.com/x'"),
        ("tikv", "[later]\nendpoints = ['production.example.com:2379', '[::1]:80']"),
        ("tikv", "[later]\nendpoints = 'production:1, production:2'"),
        ("tikv", "metric.address = 'production'"),
        ("tikv", "resource-metering.receiver-address = 'production:1'"),
        ("tikv", "pd-server.metric-storage = 'http://production'"),  # a key of the other role
        ("pd", "pd.endpoints = ['production:2379']"),
        ("pd", "metric.address = 'production:9091'"),
        ("tikv", "[Server]\nAddr = 'production:1'"),
        ("tikv", "'later.address' = 'production:1'"),
        ("tikv", "[[later]]\nsinks = [{ to = [['production:1']] }]"),
        ("tikv", "later = 'user:word@production:1/path'"),
        ("tikv", "security.encryption.master-key = { type = 'plaintext', endpoint = 'https://production' }"),
    ],
)
def test_a_key_that_names_an_outside_service_is_unset_and_not_quoted(tmp_path, role, text):
    (file := tmp_path / "settings.toml").write_text(f"kept = ['03:00']\n{text}")
    setup = StoreSetup(docker_options({"pd-config" if role == "pd" else "kv-config": str(file)}), RunNeeds())
    assert "production" not in f"{setup.config(role)} {setup.notes()} {setup.describe()}"
    assert b"kept" in setup.config(role)
    assert "outside service" in " ".join(setup.notes())


def test_a_dry_run_prints_the_changes(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    files = ("--kv-config", str(CASES / "raft-log-on-another-disk.toml"), "--pd-config", str(ALL_PATHS["pd"]))
    words = ("run", "bank", "--cluster", "docker", "--client", "client-go", "--nemesis", "kill", "--dry-run", *files)
    assert invoke(list(words)) == 0
    said = capsys.readouterr().err
    assert "raft-engine.dir" in said
    assert "log.file.filename" in said
