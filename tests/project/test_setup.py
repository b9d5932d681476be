"""What `make` installs, and what it and the tests say on a machine that lacks something."""

import os
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from tests.support.needs import SKIP_NOTHING, need_program

ROOT = Path(__file__).parents[2]
CONFIG = tomllib.loads((ROOT / "pyproject.toml").read_text())
PROJECT = CONFIG["project"]
FOR_SITE = [Requirement(line) for line in CONFIG["dependency-groups"]["site"]]
INSTALLED = [
    PROJECT["dependencies"],
    *(each for name, each in PROJECT["optional-dependencies"].items() if name != "go"),
]
REQUIRED = [Requirement(line) for lines in INSTALLED for line in lines if not line.startswith(PROJECT["name"])]


def versions(lock):
    """Each line is a comment or a version: none has the address of a registry."""
    lines = [line for line in (ROOT / "requirements" / lock).read_text().splitlines() if not line.startswith("#")]
    found = [re.fullmatch(r"([a-z0-9-]+)==([\w.]+)( ; .*)?", line) for line in lines]
    return {each[1]: Version(each[2]) for each in found}


@pytest.mark.parametrize(("lock", "required"), [("pinned.txt", REQUIRED), ("site.txt", FOR_SITE)])
def test_a_lock_file_satisfies_the_project(lock, required):
    assert "://" not in (ROOT / "requirements" / lock).read_text()
    pinned = versions(lock)
    for each in required:
        assert pinned.get(canonicalize_name(each.name), "0") in each.specifier, f"{each}: run `make lock`"


def test_without_venv_one_sentence_says_what_to_install(tmp_path):
    (tmp_path / "ensurepip.py").write_text("raise ImportError")  # Debian has it in a package of its own
    words = [need_program("make"), "demo", f"PYTHON={sys.executable}", f"VENV={tmp_path / 'venv'}"]
    environment = {"PATH": os.environ["PATH"], "PYTHONPATH": str(tmp_path)}
    done = subprocess.run(words, cwd=ROOT, env=environment, capture_output=True, text=True, check=False)
    sentence, _of_make = done.stderr.splitlines()
    assert f"apt install python3.{sys.version_info.minor}-venv" in sentence
    assert (done.returncode, done.stdout, (tmp_path / "venv").exists()) == (2, "", False)


@pytest.mark.long
@pytest.mark.parametrize(
    ("variable", "code", "line"),
    [("CI", 0, "   1 no-such-program: install it (Debian: apt install it)"), (SKIP_NOTHING, 1, "FAILED test_it.py")],
)
def test_only_our_own_variable_turns_a_skip_into_a_failure(tmp_path, variable, code, line):
    test = "from tests.support.needs import need_program\ndef test_it(): need_program('no-such-program', 'it')"
    (tmp_path / "test_it.py").write_text(test)
    environment = {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", variable: "true"}
    command = [sys.executable, "-m", "pytest", "--quiet", "-p", "tests.support.needs"]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert done.returncode == code, done.stdout + done.stderr
    assert done.stdout.splitlines()[-2].startswith(line)
