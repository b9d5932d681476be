"""Hints to install a package work when pasted, and never send the user to PyPI for quorumquake."""

import importlib.metadata
import importlib.util
import re
import shlex
import shutil
import sys
import tomllib
from pathlib import Path

import pytest

from quorumquake.harness.system import install_hint as hints
from quorumquake.harness.system.install_hint import install_hint

ROOT = Path(__file__).resolve().parents[3]
PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
EXTRAS = {name: listed for name, listed in PROJECT["optional-dependencies"].items() if name != "dev"}
INSTALL = re.compile(r"\b(?:pip[3x]?|uv tool)\s+(?:--?\S+\s+)*(?:install|inject)\b|\buvx?\s+add\b")


def command_of(hint):
    return re.fullmatch(r"run `(.+)`", hint)[1]


@pytest.fixture
def environment(monkeypatch):
    """Pretend that this Python has only these modules, and the PATH only these programs."""

    def pretend(modules=("pip",), programs=()):
        monkeypatch.setattr(sys, "executable", "/my env/bin/python")
        monkeypatch.setattr(importlib.util, "find_spec", lambda name: name in modules or None)
        monkeypatch.setattr(shutil, "which", lambda name: name if name in programs else None)

    pretend()
    return pretend


@pytest.fixture
def installed(environment, tmp_path, monkeypatch):
    """An installation from a git URL with a password. Of its dependencies, only `present` is there."""
    requires = [
        "present>=1",
        "absent[fast]>=2",
        "elsewhere==3; python_version == '2.7'",
        "driver>=4; extra == 'sql'",
        'other-driver>=5 ; extra == "sql"',
        "tool; extra == 'sql-tools'",
    ]
    for name, lines in {"quorumquake": requires, "present": []}.items():
        folder = tmp_path / f"{name}-1.dist-info"
        folder.mkdir()
        (folder / "METADATA").write_text(f"Name: {name}\n" + "".join(f"Requires-Dist: {line}\n" for line in lines))
        (folder / "direct_url.json").write_text('{"url": "https://me:secret@git.example.com/quorumquake.git"}')
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(hints, "_PYPROJECT", tmp_path / "pyproject.toml")
    return tmp_path


@pytest.mark.parametrize("extra", EXTRAS)
def test_a_checkout_names_the_packages_of_an_extra(extra, environment):
    words = shlex.split(command_of(install_hint(extra=extra)))
    assert words == ["/my env/bin/python", "-m", "pip", "install", *EXTRAS[extra]]


def test_an_installation_names_the_packages_in_its_metadata_and_not_its_origin(installed):
    assert install_hint(extra="sql") == "run `'/my env/bin/python' -m pip install 'driver>=4' 'other-driver>=5'`"


def test_of_the_dependencies_only_the_absent_ones_are_named_or_else_all(installed):
    assert install_hint().endswith(" install 'absent[fast]>=2'`")
    shutil.copytree(installed / "present-1.dist-info", installed / "absent-1.dist-info")
    importlib.metadata.MetadataPathFinder().invalidate_caches()
    assert install_hint().endswith(" install 'present>=1' 'absent[fast]>=2'`")


@pytest.mark.parametrize(
    ("content", "named"),
    [
        ('project = {name = "quorumquake", optional-dependencies.sql = ["newer"]}', "newer"),
        ('project = {name = "theirs", optional-dependencies.sql = ["newer"]}', "other-driver>=5"),
        ("not TOML", "other-driver>=5"),
    ],
)
def test_only_our_own_checkout_outranks_the_metadata(content, named, installed):
    (installed / "pyproject.toml").write_text(content)
    assert shlex.split(command_of(install_hint(extra="sql")))[-1] == named


def test_without_metadata_the_hint_names_the_extra(installed, monkeypatch):
    monkeypatch.setattr(hints, "_PROJECT", "not-installed")
    assert {"pyproject.toml", "sql"} <= set(install_hint(extra="sql").split())


@pytest.mark.parametrize(
    ("modules", "programs", "command"),
    [
        (("pip", "ensurepip"), ("uv",), "PYTHON -m pip install pytest"),
        (("ensurepip",), ("uv",), "uv pip install --python PYTHON pytest"),
        (("ensurepip",), (), "PYTHON -m ensurepip && PYTHON -m pip install pytest"),
        ((), (), "pip --python PYTHON install pytest"),
    ],
)
def test_the_hint_uses_an_installer_that_is_there(modules, programs, command, environment):
    environment(modules, programs)
    assert command_of(install_hint("pytest")) == command.replace("PYTHON", "'/my env/bin/python'")


def from_an_index(text):
    """The packages that the commands in a text get from an index, not from a file, a URL or a variable."""
    for match in INSTALL.finditer(text):
        for word in shlex.split(re.split(r"[`\n#]", text[match.end() :])[0]):
            if not re.match(r"[-.$]", word) and "/" not in word:
                yield re.split(r"[^\w.-]", word)[0].lower()


def test_a_page_that_sends_the_user_to_an_index_is_detected():
    page = """`pip install 'quorumquake[go]'`, `pipx install -q quorumquake`
        pip install '.[sql]' dist/quorumquake-*.whl git+https://git.example.com/quorumquake.git # no comment"""
    assert list(from_an_index(page)) == ["quorumquake", "quorumquake"]


OF_EXAMPLE_DRIVER = {"msgspec", "tikv-client"}


def test_pages_install_from_an_index_only_what_an_extra_lists():
    known = {re.split(r"[^\w.-]", each)[0] for listed in PROJECT["optional-dependencies"].values() for each in listed}
    for page in (*ROOT.glob("*.md"), *ROOT.glob("docs/**/*.md")):
        assert set(from_an_index(page.read_text())) <= (known | OF_EXAMPLE_DRIVER) - {"quorumquake"}, page.name
