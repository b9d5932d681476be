"""``quorumquake --version`` names the commit of a checkout, and the one that pip installed."""

import importlib.metadata
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from quorumquake.harness.system import version
from tests.support.needs import need_program

ROOT = Path(__file__).resolve().parents[3]
COMMIT = "1f0c5ae2b7d94c0e8a6f3b5d7c9e1a2b4c6d8e0f"


@pytest.fixture
def git(tmp_path):
    need_program("git")

    def run(*arguments, folder=tmp_path / "repository"):
        folder.mkdir(exist_ok=True)
        identity = ["-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "init.defaultBranch=main"]
        command = ["git", *identity, "-C", folder, *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()

    run("init")
    run("commit", "--allow-empty", "-m", "first")
    return run


@pytest.mark.parametrize("state", ["branch", "packed", "detached"])
def test_the_commit_of_a_checkout(git, tmp_path, state):
    commands = {"branch": ["branch", "other"], "packed": ["pack-refs", "--all"], "detached": ["checkout", "--detach"]}
    git(*commands[state])
    assert version._checked_out_commit(tmp_path / "repository") == git("rev-parse", "HEAD")


def test_the_commit_of_a_worktree(git, tmp_path):
    git("worktree", "add", str(tmp_path / "tree"))
    git("commit", "--allow-empty", "-m", "second", folder=tmp_path / "tree")
    found = version._checked_out_commit(tmp_path / "tree")
    assert found == git("rev-parse", "HEAD", folder=tmp_path / "tree")
    assert found != git("rev-parse", "HEAD")


def test_other_folders_have_no_commit(git, tmp_path):
    git("checkout", "--orphan", "empty")
    assert version._checked_out_commit(tmp_path / "repository") == ""
    assert version._checked_out_commit(tmp_path) == ""


class Installed(importlib.metadata.Distribution):
    """An installed package with this ``direct_url.json``."""

    def __init__(self, content):
        self.content = content

    def read_text(self, filename):
        return {"METADATA": "Name: quorumquake\nVersion: 7.8.9\n", "direct_url.json": self.content}.get(filename)

    def locate_file(self, path):
        raise NotImplementedError


@pytest.mark.parametrize(
    ("direct_url", "expected"),
    [
        (json.dumps({"url": "https://x", "vcs_info": {"vcs": "git", "commit_id": COMMIT}}), "7.8.9+g1f0c5ae2b7d9"),
        (json.dumps({"url": "file:///quorumquake-7.8.9.whl", "archive_info": {}}), "7.8.9"),
        (json.dumps({"url": "https://x", "vcs_info": {"vcs": "svn", "commit_id": "17"}}), "7.8.9"),
        ("[]", "7.8.9"),
        ("{", "7.8.9"),
        (None, "7.8.9"),
    ],
)
def test_the_version_of_an_installed_package(monkeypatch, direct_url, expected):
    monkeypatch.setattr(importlib.metadata, "distribution", lambda _: Installed(direct_url))
    monkeypatch.setattr(version, "_checked_out_commit", lambda _: "")
    assert version.own_version.__wrapped__() == expected


def test_the_command_shows_the_version():
    program = Path(sys.executable).with_name("quorumquake")
    done = subprocess.run([program, "--version"], capture_output=True, text=True, check=True)
    number = re.search(r'^version = "(.+)"$', (ROOT / "pyproject.toml").read_text(), re.MULTILINE)[1]
    assert re.fullmatch(rf"quorumquake, version {re.escape(number)}(\+g[0-9a-f]{{12}})?\n", done.stdout)
