"""A checkout of a client library is identified, with its commit, and left as it is."""

import os
import subprocess

import pytest

from quorumquake.cluster.tikv.clients.checkout import read_checkout
from quorumquake.harness.core.errors import UsageError

CRATE = '[package]\nname = "tikv-client"\nversion = "0.4.0"\n'


def commit_all(folder) -> str:
    git = ["git", "-c", "user.name=a", "-c", "user.email=a@example.com", "-c", "commit.gpgsign=false"]
    for arguments in ("init", "add .", "commit --allow-empty --no-verify -m first"):
        subprocess.run([*git, *arguments.split()], cwd=folder, check=True, capture_output=True)
    return subprocess.check_output([*git, "rev-parse", "HEAD"], cwd=folder, text=True).strip()


@pytest.fixture(autouse=True)
def outside_of_any_hook(monkeypatch):
    for name in [name for name in os.environ if name.startswith("GIT_")]:
        monkeypatch.delenv(name)


@pytest.mark.parametrize(
    ("name", "text", "library", "title"),
    [
        ("Cargo.toml", CRATE, "client-rust", "client-rust 0.4.0"),
        ("Cargo.toml", CRATE.replace("tikv", "surrealdb-tikv"), "client-rust", "surrealdb-tikv-client 0.4.0"),
        ("Cargo.toml", '[package]\nname="kv"\nversion.workspace=true\n[lib]\nname="tikv_client"', "client-rust", "kv"),
        ("go.mod", "// ours\nmodule github.com/tikv/client-go/v2\n", "client-go", "client-go"),
    ],
)
def test_the_manifest_names_the_library(tmp_path, name, text, library, title):
    (tmp_path / name).write_text(text)
    checkout = read_checkout(tmp_path)
    assert (checkout.library, f"{checkout.name} {checkout.version}".strip()) == (library, title)
    assert checkout.revision == "an unknown commit"


@pytest.mark.parametrize(
    ("name", "content", "reason"),
    [
        ("README.md", b"", "neither Cargo.toml nor go.mod"),
        ("Cargo.toml", b'[package]\nname = "tikv"', "describes the crate tikv;"),
        ("Cargo.toml", b"package = 1", "describes no crate"),
        ("Cargo.toml", b"[", "cannot be read"),
        ("go.mod", b"\xff", "cannot be read"),
        ("go.mod", b"module github.com/tikv/pd", "describes the module github.com/tikv/pd;"),
    ],
)
def test_anything_else_is_refused(tmp_path, name, content, reason):
    (tmp_path / name).write_bytes(content)
    with pytest.raises(UsageError, match=reason):
        read_checkout(tmp_path)
    with pytest.raises(UsageError, match="is not a folder"):
        read_checkout(tmp_path / name)


def test_the_commit_and_changes_are_recorded_without_a_write(tmp_path):
    (tmp_path / "Cargo.toml").write_text(CRATE)
    commit = commit_all(tmp_path)
    index = (tmp_path / ".git" / "index").read_bytes()
    os.utime(tmp_path / "Cargo.toml", (1, 1))  # a plain `git status` would now write the index
    assert read_checkout(tmp_path).revision == commit
    (tmp_path / "new.rs").touch()
    assert read_checkout(tmp_path).revision == f"{commit}-dirty"
    assert (tmp_path / ".git" / "index").read_bytes() == index


def test_an_archive_does_not_get_the_commit_of_the_repository_around_it(tmp_path):
    commit_all(tmp_path)
    (tmp_path / "crate").mkdir()
    (tmp_path / "crate" / "Cargo.toml").write_text(CRATE)
    assert read_checkout(tmp_path / "crate").commit == ""
