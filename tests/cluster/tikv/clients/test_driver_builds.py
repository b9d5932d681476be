"""The driver of client-rust is built once, and both drivers follow the changes of a checkout."""

import json
import subprocess
import tomllib
from pathlib import Path

import pytest

from quorumquake.cluster.tikv.clients.checkout import GO_MODULE, read_checkout
from quorumquake.cluster.tikv.clients.client_go import build as go_build
from quorumquake.cluster.tikv.clients.client_rust import build
from quorumquake.harness.cli.doctor import clients
from quorumquake.harness.core.errors import EnvironmentFailure
from tests.support.beds import RUST
from tests.support.needs import need_go, need_rust

FAKE_CARGO = """#!/bin/sh
if [ "$1" = --version ]; then echo cargo {version}; exit; fi
echo "$@" >{binary}
echo '{event}'
"""


def write_files(folder: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


@pytest.fixture
def only_tools(tmp_path, monkeypatch):
    """Make these the only programs of the machine, with an empty cache."""

    def make(version: str, *names: str) -> None:
        binary = tmp_path / "binary"
        event = json.dumps({"reason": "compiler-artifact", "executable": str(binary)})
        for name in names:
            write_files(tmp_path, {name: FAKE_CARGO.format(version=version, binary=binary, event=event)})
            (tmp_path / name).chmod(0o755)
        for variable in ("PATH", "CARGO_HOME", "XDG_CACHE_HOME"):
            monkeypatch.setenv(variable, str(tmp_path))
        monkeypatch.delenv("CC", raising=False)

    return make


@pytest.mark.parametrize("cargo", ["cargo", "bin/cargo"], ids=["on the PATH", "rustup's"])
def test_the_pinned_driver_is_built_once_from_its_lock_file(only_tools, tmp_path, cargo):
    only_tools("1.100.0", cargo, "cc")
    said = []
    program = build.build_program(said.append)
    assert "--locked" in program.read_text().split()
    (tmp_path / cargo).unlink()
    assert (build.build_program(said.append), len(said)) == (program, 1)
    assert [diagnosis.state for diagnosis in clients._client_rust()] == ["ok"]


@pytest.mark.parametrize(
    ("version", "tools", "reason"),
    [
        ("", ["cc"], "or newer: install it with rustup"),
        ("1.93.0", ["cargo", "cc"], "cargo is 1.93.0"),
        ("1.100.0", ["cargo"], "needs a C compiler"),
    ],
)
def test_doctor_names_the_missing_tool(only_tools, version, tools, reason):
    only_tools(version, *tools)
    [diagnosis] = clients._client_rust()
    assert diagnosis.state == "missing"
    assert reason in diagnosis.text
    assert not build.is_available()


def test_the_lock_file_has_the_pinned_crate_and_names_only_crates_io():
    crates = tomllib.loads((build.SOURCES / "Cargo.lock").read_text())["package"]
    assert [crate["version"] for crate in crates if crate["name"] == "tikv-client"] == [build.client_version()]
    assert {crate.get("source") for crate in crates} == {None, "registry+https://github.com/rust-lang/crates.io-index"}


def tiny_rust(folder: Path, monkeypatch):
    """Replace the driver by one that prints a constant of a fork. Return the builder, the fork, and that file."""
    need_rust()
    manifest = '[package]\nname = "{}"\nversion = "0.5.0"\nedition = "2024"\nrust-version = "1.93"\n[workspace]\n'
    driver = {
        "Cargo.toml": manifest.format("driver") + '[dependencies]\ntikv-client = { version = "=0.4.0" }',
        "Cargo.lock": "version = 3",
        "src/main.rs": 'fn main() { eprint!("{}", tikv_client::ANSWER) }',
    }
    monkeypatch.setattr(build, "SOURCES", write_files(folder / "driver", driver))
    library = {"Cargo.toml": manifest.format("my-tikv-client"), "src/lib.rs": "pub const ANSWER: u8 = 41;"}
    fork = write_files(folder / "my fork", library)
    return build, fork, fork / "src/lib.rs"


def tiny_go(folder: Path, monkeypatch):
    """As ``tiny_rust``. The constant is in a module that the fork replaces."""
    need_go()
    monkeypatch.setenv("GOCACHE", subprocess.check_output([go_build.find_go(), "env", "GOCACHE"], text=True).strip())
    driver = {
        "go.mod": f"module driver\ngo 1.22\nrequire {GO_MODULE} v2.0.0\n",
        "access/access.go": "package access",
        "access/origin.go": f'package access\nimport kv "{GO_MODULE}"\nfunc init() {{ kv.SetDefaultRequestOrigin() }}',
        "main.go": f'package main\nimport (kv "{GO_MODULE}"; _ "driver/access")\nfunc main() {{ print(kv.ANSWER) }}',
    }
    monkeypatch.setattr(go_build, "GO_SOURCES", write_files(folder / "driver", driver))
    library = {
        "go.mod": f"module {GO_MODULE}\ngo 1.22\nrequire a.invalid/pb v1.0.0\nreplace a.invalid/pb => ./pb\n",
        "kv.go": 'package kv\nimport "a.invalid/pb"\nconst ANSWER = pb.ANSWER',
        "pb/go.mod": "module a.invalid/pb\n",
        "pb/pb.go": "package pb\nconst ANSWER = 41",
    }
    fork = write_files(folder / "my fork@2", library)
    return go_build, fork, fork / "pb/pb.go"


@pytest.mark.long
@pytest.mark.parametrize("tiny", [pytest.param(tiny_rust, marks=RUST), tiny_go])
def test_the_real_compiler_follows_a_checkout_and_writes_nothing_there(tmp_path, monkeypatch, tiny):
    builder, fork, source = tiny(tmp_path, monkeypatch)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    checkout, files = read_checkout(fork), set(fork.rglob("*"))
    first = builder.build_against(checkout)
    assert builder.build_against(checkout) == first

    source.write_text(source.read_text().replace("41", "42"))
    first.with_name("of-an-ended-run").touch()
    second = builder.build_against(checkout)
    assert set(first.parent.iterdir()) == {first, second}
    assert [subprocess.check_output([program], stderr=subprocess.STDOUT) for program in (first, second)] == [
        b"41",
        b"42",
    ]

    source.write_text(source.read_text().replace("ANSWER", "RENAMED"))
    with pytest.raises(EnvironmentFailure, match=r"(?s)cannot be built against .*my fork.*ANSWER"):
        builder.build_against(checkout)
    assert set(fork.rglob("*")) == files


@pytest.mark.parametrize(
    "lines",
    ['rust-version = "1.102.0"', 'rust-version.workspace = true\n[workspace.package]\nrust-version = "1.102.0"'],
    ids=["its own", "of its workspace"],
)
def test_a_checkout_that_needs_a_newer_rust_says_so_before_the_build(only_tools, tmp_path, lines):
    manifest = f'[package]\nname = "tikv-client"\nversion = "0.4.0"\n{lines}\n'
    checkout = read_checkout(write_files(tmp_path / "fork", {"Cargo.toml": manifest}))
    only_tools("1.101.0", "cargo", "cc")
    with pytest.raises(EnvironmentFailure, match=r"Rust 1\.102\.0 or newer .*cargo is 1\.101\.0"):
        build.build_against(checkout)
    only_tools("1.102.0", "bin/cargo")
    assert build.find_cargo(checkout) == str(tmp_path / "bin/cargo")
