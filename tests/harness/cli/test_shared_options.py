"""Every command takes its cluster from quorumquake.toml, but no length, load or faults."""

import json
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorumquake.harness.cli import click_options, drill_parser, invoke, parser, setup_parser
from quorumquake.harness.core.errors import ExitCode, UsageError

DOCKER = 'cluster = "docker"\nversion = "v8.5.7"\n'
OF_A_RUN = 'time-limit = "9m"\nrate = 5\nnemesis = "kill"\nseed = 3\ndeep = true\n'
PD = "pd://127.0.0.1:1"  # a command that could connect gets the address of ``closed_pd`` instead
OWN = f'cluster = "{PD}"\n'


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "no-cluster"))


@pytest.fixture
def options_of(monkeypatch):
    """Return the options that a command would get, given the text of the file."""
    got = []

    class Commands:
        def __getattr__(self, name):
            def command(*arguments, **named):
                got.append(next(each for each in (*arguments, *named.values()) if isinstance(each, dict)))
                return ExitCode.VALID

            return command

    for module in (parser, drill_parser, setup_parser):
        for name in [name for name in vars(module) if name.endswith(("_command", "commands"))]:
            monkeypatch.setitem(vars(module), name, Commands())  # `setattr` would carry out the lazy import

    def call(text, words):
        Path("quorumquake.toml").write_text(text)
        invoke(words.split())
        return got.pop()

    return call


@pytest.mark.parametrize("command", ["drill", "guarantees", "explore", "fuzz", "test-driver", "past-bugs", "doctor"])
def test_each_command_takes_the_release_but_not_the_load(options_of, command):
    options = options_of(DOCKER + OF_A_RUN, command)
    assert options.pop("cluster", "docker") == "docker"
    assert options == {"version": "v8.5.7"}
    assert options_of(DOCKER, f"{command} --version v8.1.2")["version"] == "v8.1.2"


def test_another_cluster_gets_nothing_that_does_not_suit_it(options_of):
    assert options_of(DOCKER + "only-new = true", "drill --cluster sim") == {"cluster": "sim", "only-new": True}
    assert options_of(OWN + 'raw-cluster = true\nkeyspace = "a"', "drill --cluster docker") == {"cluster": "docker"}
    assert options_of('cluster = "sim"\nversion = "v8.5.7"', "fuzz") == {"version": "v8.5.7"}
    assert options_of('version = "v8.5.7"', "drill") == {}


def test_a_typed_topology_brings_its_own_version(options_of):
    Path("a.yaml").write_text("kind: TidbCluster\nspec: {version: v8.1.2, pd: {replicas: 3}, tikv: {replicas: 3}}")
    assert "version" not in options_of(DOCKER, "drill --topology a.yaml")


def test_a_continued_search_keeps_its_options(options_of):
    assert options_of(DOCKER, "fuzz --resume old") == {"resume": "old"}


def test_a_binary_gets_the_pd_of_the_file(options_of, monkeypatch):
    monkeypatch.setattr(click_options, "binaries", SimpleNamespace(with_images=lambda typed, **_: typed))
    Path("tikv-server").touch()
    for command in ("run bank", "drill"):
        options = options_of('cluster = "sim"\nversion = "v8.5.7"', f"{command} --kv-binary tikv-server")
        assert (options["cluster"], options["version"]) == ("docker", "v8.5.7")


@pytest.mark.parametrize(
    ("text", "words", "named"),
    [
        (OWN, "explore bank", "explore cannot search pd://"),
        ('cluster = "k8s://shop/basic"', "guarantees", "--image"),
        (OWN + "raw-cluster = true", "guarantees", "raw keys and transactions"),
        ('cluster = "docker"\nraw-cluster = true', "drill --dry-run", "raw keys and transactions"),
        (OWN + "raw-cluster = true", "fuzz", "raw keys and transactions"),
        (OWN + "raw-cluster = true", "test-driver --client client-go", "raw keys and transactions"),
        (OWN + "raw-cluster = true", "gate gate.toml", "raw keys and transactions"),
        ("raw-cluster = true", f"doctor --cluster {PD}", "raw-cluster"),
        ("raw-cluster = true", "run --scenario own.toml --dry-run", "raw keys and transactions"),
        ("", "gate gate.toml", r'add cluster = "docker" below the line \[options\]'),
    ],
)
def test_the_guards_of_the_file_stop_each_command(closed_pd, text, words, named):
    Path("quorumquake.toml").write_text(text.replace(PD, closed_pd))
    Path("gate.toml").write_text('workloads = ["bank"]\nnemesis = ["none"]')
    Path("own.toml").write_text(f'scenario = 1\nworkload = "bank"\n{OWN}faults = []'.replace(PD, closed_pd))
    with pytest.raises(UsageError, match=named):
        invoke(words.replace(PD, closed_pd).split())
    assert not Path("runs").exists()


@pytest.mark.usefixtures("assumed_engine")
def test_a_gate_file_wins_over_the_file(capsys):
    Path("quorumquake.toml").write_text(DOCKER + OF_A_RUN)
    for lines, tested in (
        ("", "at v8.5.7"),
        ('versions = ["v8.1.2"]', "at v8.1.2"),
        ('options = {cluster = "sim"}', "on a simulated cluster"),
    ):
        Path("gate.toml").write_text(f'workloads = ["bank"]\nnemesis = ["none"]\nseeds = "1-2"\n{lines}')
        assert invoke(["gate", "gate.toml", "--dry-run", "--format", "json"]) == ExitCode.VALID
        out, err = capsys.readouterr()
        assert (tested in err, "9 min" in err, len(json.loads(out))) == (True, False, 2)
    assert not Path("runs").exists()
