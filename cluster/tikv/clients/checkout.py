"""Identifies a user's checkout of a client library (``--client-source``), without writing into it."""

import os
import re
import subprocess
import tomllib
from pathlib import Path
from typing import Final, Literal, NamedTuple

from quorumquake.harness.core.errors import UsageError

GO_MODULE: Final = "github.com/tikv/client-go/v2"
_RUST_CRATE: Final = "tikv-client"
_RUST_LIBRARY: Final = "tikv_client"  # forks rename the crate, but keep the name that applications import


class Checkout(NamedTuple):
    """A folder with the source of a client library.

    Attributes:
        folder: its absolute path.
        library: the library that it is, or is a fork of.
        package: the name of the crate or the Go module.
        version: the crate's version; a Go module states none.
        commit: empty if git does not know the folder.
        dirty: whether files differ from that commit.
        rust_version: the oldest Rust that the crate accepts; empty if it names none.
    """

    folder: Path
    library: Literal["client-go", "client-rust"]
    package: str
    version: str
    commit: str
    dirty: bool
    rust_version: str = ""

    @property
    def name(self) -> str:
        """The name of the library, or of its crate if a fork has renamed that."""
        return self.library if self.package in (GO_MODULE, _RUST_CRATE) else self.package

    @property
    def revision(self) -> str:
        """The commit as a run records it: with ``-dirty`` if files differ from it."""
        return (self.commit or "an unknown commit") + ("-dirty" if self.dirty else "")


def read_checkout(folder: Path) -> Checkout:
    """Identify the library in a folder.

    Raises:
        UsageError: the folder holds neither client-rust nor client-go.
    """
    folder = Path(os.path.realpath(folder))
    if not folder.is_dir():
        raise UsageError(f"--client-source: {folder} is not a folder")
    try:
        if (manifest := folder / "Cargo.toml").is_file():
            name, version, rust_version = _read_crate(manifest)
            return Checkout(folder, "client-rust", name, version, *_git_state(manifest), rust_version)
        if (manifest := folder / "go.mod").is_file():
            return Checkout(folder, "client-go", _read_module(manifest), "", *_git_state(manifest))
    except (OSError, ValueError) as error:
        raise UsageError(f"--client-source: the manifest in {folder} cannot be read: {error}") from None
    raise UsageError(
        f"--client-source: {folder} has neither Cargo.toml nor go.mod; name the top folder of client-rust or client-go"
    )


def _read_crate(manifest: Path) -> tuple[str, str, str]:
    """Return the crate's name, version and oldest Rust. A version that it inherits from a workspace is empty."""
    tables = tomllib.loads(manifest.read_text(encoding="utf-8"))

    def field(table: str, key: str) -> str:
        value = tables[table].get(key) if isinstance(tables.get(table), dict) else None
        return value if isinstance(value, str) else ""

    name = field("package", "name")
    if not name or not (name.endswith(_RUST_CRATE) or field("lib", "name") == _RUST_LIBRARY):
        found = f"the crate {name}" if name else "no crate"
        raise UsageError(f"--client-source: {manifest} describes {found}; it must be tikv-client or a fork of it")
    match tables:
        case {"package": {"rust-version": {"workspace": True}}, "workspace": {"package": {"rust-version": str(rust)}}}:
            return name, field("package", "version"), rust
    return name, field("package", "version"), field("package", "rust-version")


def _read_module(manifest: Path) -> str:
    match = re.search(r'^module\s+"?([^\s"]+)', manifest.read_text(encoding="utf-8"), re.MULTILINE)
    if not match or match[1] != GO_MODULE:
        found = f"the module {match[1]}" if match else "no module"
        raise UsageError(f"--client-source: {manifest} describes {found}; it must be {GO_MODULE}")
    return GO_MODULE


def _git_state(manifest: Path) -> tuple[str, bool]:
    """Return the commit of the manifest's folder, and whether that folder has changes."""
    # In a git hook, these variables point to another repository.
    variables = {k: v for k, v in os.environ.items() if k not in ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE")}

    def git(*arguments: str) -> bytes:
        command = ["git", "--no-optional-locks", *arguments]  # or `status` would write the index
        return subprocess.run(command, cwd=manifest.parent, env=variables, capture_output=True, check=True).stdout  # noqa: S603

    try:
        git("ls-files", "--error-unmatch", manifest.name)  # an unpacked archive may lie in an unrelated repository
        changes = git("status", "--porcelain", "--untracked-files=normal", ".")
        return git("rev-parse", "HEAD").decode().strip(), bool(changes)
    except OSError, subprocess.CalledProcessError:
        return "", False
