"""The public names: all there, and cheap to import."""

import inspect
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

import quorumquake

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ("harness", "cluster", "checkers", "nemesis", "reports", "workloads")


@pytest.mark.parametrize(
    "name", [name for name in quorumquake.__all__ if inspect.isfunction(getattr(quorumquake, name))]
)
def test_a_program_can_read_the_signature_of_each_function(name):
    """``inspect`` evaluates the annotations, so their names must exist at run time."""
    assert inspect.signature(getattr(quorumquake, name)).return_annotation is not inspect.Signature.empty


def test_the_table_from_which_the_reference_is_built_has_each_name_once():
    section = (ROOT / "docs/python.md").read_text().partition("## All names")[2]
    rows = [line for line in section.splitlines() if line.startswith("|")]
    assert sorted(re.findall(r"`(\w+)`", "".join(rows))) == quorumquake.__all__


def test_the_package_only_exports_names():
    for name in quorumquake.__all__:
        value = getattr(quorumquake, name)
        assert getattr(value, "__module__", "") != "quorumquake", name


def test_importing_the_package_loads_no_heavy_library():
    heavy = ["docker", "matplotlib", "networkx", "pandas"]
    code = f"import sys, quorumquake; print([name for name in {heavy} if name in sys.modules])"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, cwd=ROOT)
    assert done.stdout.strip() == "[]"


@pytest.mark.parametrize("package", PACKAGES)
def test_every_package_is_typed(package):
    assert (ROOT / package / "py.typed").is_file()


def test_make_spec_agrees_with_the_command_line():
    from click.testing import CliRunner

    from quorumquake.harness.cli.parser import cli

    command = ["run", "bank", "--seed", "7", "--bug", "unsynced-log", "--nemesis", "kill,partition", "--dry-run"]
    printed = CliRunner().invoke(cli, command, standalone_mode=False).output
    spec = quorumquake.make_spec("bank", seed=7, bug="unsynced-log", nemesis=["partition", "kill"])
    assert spec.command_line() in printed


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"sed": 7}, "seed"),
        ({"format": "json"}, "option"),
        ({"bug": "unsynced"}, "unsynced-log"),
        ({"nemesis": "partitions"}, "partition"),
        ({"time_limit": "soon"}, "time-limit"),
        ({"workload_options": {"acounts": 3}}, "accounts"),
        ({"cluster": "k8s"}, "sim"),
    ],
)
def test_wrong_options_are_errors(options, said):
    with pytest.raises(quorumquake.UsageError, match=said):
        quorumquake.make_spec("bank", **options)


def test_each_module_of_harness_has_its_place_among_the_imports():
    config = tomllib.loads((ROOT / "pyproject.toml").read_text())
    places = re.findall(r"[\w.]+", " ".join(config["tool"]["importlinter"]["contracts"][0]["layers"]))
    modules = {
        f"harness.{path.stem}"
        for path in (ROOT / "harness").iterdir()
        if path.stem not in {"__init__", "__pycache__", "py"}
    }
    assert modules <= set(places)
