"""A run on TiKV needs no module of SQL databases, of HTTP services, or of the histories of other tools."""

import json
import os
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.harness.workers.test_worker_pool import run, script

pytestmark = pytest.mark.long

ROOT = Path(__file__).resolve().parents[2]
CONTRACTS = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["importlinter"]["contracts"]
MODULES = [name for each in CONTRACTS if each["name"].startswith("other systems") for name in each["protected_modules"]]
COMMAND_LINE = """
import json, pathlib, sys
from quorumquake.harness.cli import main
code = main()
pathlib.Path("modules.json").write_text(json.dumps([code, list(sys.modules)]))
"""


def of_other_systems(modules):
    return {name for name in MODULES if name in modules}  # Python imports a package before each of its modules


def modules_after(folder, *words, code=0, tree=ROOT):
    """Run a command line in a fresh process, and return the modules that the process has at its end."""
    environment = os.environ | {"PYTHONPATH": str(tree)}
    command = [sys.executable, "-c", COMMAND_LINE, *words]
    done = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True, check=True)
    ended_with, modules = json.loads((folder / "modules.json").read_text())
    assert ended_with == code, done.stdout + done.stderr
    return modules


@pytest.mark.parametrize(
    ("options", "code"),
    [
        ("--seed 7 --deep --change-feed --nemesis kill --time-limit 25", 0),
        ("--seed 1 --epoch-size 100 --nemesis none --bug skip-write-conflict --time-limit 4", 1),
    ],
)
def test_a_run_with_its_check_and_report_imports_no_other_system(tmp_path, options, code):
    modules = modules_after(tmp_path, "run", "bank", *options.split(), code=code)
    assert (tmp_path / "runs/latest/report.html").is_file()
    assert not of_other_systems(modules)


def test_a_client_process_imports_no_other_system(tmp_path):
    _, (_, done) = run(tmp_path, script(("modules", None)))
    assert "quorumquake.harness.workers.process" in done.value
    assert not of_other_systems(done.value)


def test_the_check_of_a_foreign_file_imports_only_its_own_system(tmp_path):
    modules = modules_after(tmp_path, "check", str(ROOT / "tests/corpus/formats/write-skew.edn"), code=1)
    found = of_other_systems(modules)
    assert "quorumquake.harness.history.importers" in found
    assert not found & {"quorumquake.cluster.sql", "quorumquake.cluster.http.service"}


@pytest.fixture
def tree_without_them(tmp_path):
    tree = tmp_path / "tree"
    shutil.copytree(ROOT / "quorumquake", tree / "quorumquake")  # it follows the links, as a wheel does
    for name in [*MODULES, "quorumquake.harness.other_systems"]:
        path = tree.joinpath(*name.split("."))
        if path.is_dir():
            shutil.rmtree(path)
        else:
            path.with_suffix(".py").unlink()
    return tree


@pytest.mark.figures
def test_the_bank_runs_in_a_tree_without_other_systems(tmp_path, tree_without_them):
    modules_after(tmp_path, "run", "bank", "--seed", "7", "--time-limit", "10", tree=tree_without_them)
    modules_after(tmp_path, "check", "runs/latest", tree=tree_without_them)
    # The copy was in use: it cannot convert the history.
    modules_after(tmp_path, "convert", "runs/latest", "a.edn", tree=tree_without_them, code=ExitCode.ENVIRONMENT)
