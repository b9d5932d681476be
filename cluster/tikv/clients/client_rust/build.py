"""Builds the driver of client-rust with cargo, against the pinned crate or a user's checkout.

Cargo works on a copy of the driver's source in the cache. All builds share one target folder, so that each dependency
is compiled only once.
"""

import hashlib
import json
import os
import platform
import re
import shutil
import subprocess
import sys
import tomllib
from pathlib import Path
from typing import Any, Final

from quorumquake.cluster.tikv.clients.build_cache import (
    Say,
    build_failure,
    build_lock,
    install_binary,
    keep_binary,
    workspace_of,
)
from quorumquake.cluster.tikv.clients.checkout import Checkout
from quorumquake.harness.core.errors import EnvironmentFailure
from quorumquake.harness.system.go_program import cache_folder
from quorumquake.harness.system.version_numbers import version_numbers

SOURCES: Final = Path(__file__).parent / "program"
_LIBRARY: Final = "client-rust"
# SurrealDB's fork leaves this choice to the application, and panics at its first TLS connection without one.
_CRYPTOGRAPHY: Final = """
[dependencies.rustls]
version = "0.23"
default-features = false
features = ["ring"]
"""


def build_program(say: Say = lambda _: None) -> Path:
    """Return the path of the driver with the pinned crate, after building it if necessary.

    Raises:
        EnvironmentFailure: a tool is missing, or the crates cannot be downloaded.
    """
    program = _pinned_program()
    if program.exists():
        return program
    cargo = find_cargo()
    with build_lock(program.parent / "lock", _LIBRARY, say):
        if not program.exists():
            say("building client-rust, which takes a few minutes the first time")
            workspace = program.parent / "pinned"
            _copy_sources(_read_sources(), workspace)
            install_binary(_compile(cargo, workspace, None), program)
    return program


def build_against(checkout: Checkout, say: Say = lambda _: None) -> Path:
    """Return the path of the driver with a checkout as it is now. Cargo compiles only what has changed.

    Raises:
        EnvironmentFailure: a tool is missing, or the compiler reports an error.
    """
    cargo = find_cargo(checkout)
    sources = _read_sources()
    sources["Cargo.toml"] = _depend_on(checkout, sources["Cargo.toml"])
    with build_lock(cache_folder(_LIBRARY) / "lock", _LIBRARY, say):
        say(f"building the driver against {checkout.name} at {checkout.revision}")
        workspace = workspace_of(checkout)
        _copy_sources(sources, workspace)
        return keep_binary(_compile(cargo, workspace, checkout), checkout)


def is_built() -> bool:
    """Whether the driver with the pinned crate is in the user's cache."""
    return _pinned_program().exists()


def is_available() -> bool:
    """Whether the driver is built already, or this machine has the tools to build it."""
    try:
        return is_built() or bool(find_cargo())
    except EnvironmentFailure:
        return False


def client_version() -> str:
    """The pinned version of the crate ``tikv-client``."""
    return _manifest()["dependencies"]["tikv-client"]["version"].removeprefix("=")


def find_cargo(checkout: Checkout | None = None) -> str:
    """Return the path of a cargo that can build the driver: the one on the PATH, or else rustup's.

    A ``checkout`` may need a newer Rust than the driver does.

    Raises:
        EnvironmentFailure: there is none, or there is no C compiler.
    """
    of_driver = _manifest()["package"]["rust-version"]
    needed = max(of_driver, checkout.rust_version if checkout else "", key=version_numbers)
    rustup = Path(os.environ.get("CARGO_HOME") or Path.home() / ".cargo") / "bin"
    found = []
    for cargo in dict.fromkeys(filter(None, [shutil.which("cargo"), shutil.which("cargo", path=rustup)])):
        version = _cargo_version(cargo)
        if version_numbers(version) < version_numbers(needed):
            found.append(f"{cargo} is {version or 'broken'}")
        elif os.environ.get("CC") or shutil.which("cc"):
            return cargo
        else:
            raise EnvironmentFailure("client-rust needs a C compiler: install cc (Debian: apt install build-essential)")
    reason = f" ({', '.join(found)})" if found else ""
    if checkout and needed != of_driver:
        raise EnvironmentFailure(
            f"{checkout.folder} needs cargo of Rust {needed} or newer{reason}: "
            f"run `rustup toolchain install {needed}`, and set RUSTUP_TOOLCHAIN={needed}"
        )
    raise EnvironmentFailure(f"client-rust needs cargo of Rust {needed} or newer{reason}: install it with rustup")


def _cargo_version(cargo: str) -> str:
    try:
        # Not in the current folder, where a rust-toolchain.toml may select another Rust than the build will have.
        match = re.match(r"cargo (\S+)", _run_cargo(cargo, ["--version"], Path("/")).stdout)
    except OSError:
        return ""
    return match[1] if match else ""


def _manifest() -> dict[str, Any]:
    return tomllib.loads((SOURCES / "Cargo.toml").read_text(encoding="utf-8"))


def _depend_on(checkout: Checkout, manifest: str) -> str:
    """Return the driver's manifest with the checkout in place of the pinned crate."""
    package, path = (json.dumps(text, ensure_ascii=False) for text in (checkout.package, str(checkout.folder)))
    manifest = manifest.replace(f'version = "={client_version()}"', f"package = {package}, path = {path}")
    return manifest + (_CRYPTOGRAPHY if checkout.package == "surrealdb-tikv-client" else "")


def _read_sources() -> dict[str, str]:
    files = [SOURCES / "Cargo.toml", SOURCES / "Cargo.lock", *sorted(SOURCES.glob("src/*.rs"))]
    return {file.relative_to(SOURCES).as_posix(): file.read_text(encoding="utf-8") for file in files}


def _fingerprint(sources: dict[str, str]) -> str:
    return hashlib.sha256(json.dumps([sys.platform, platform.machine(), sources]).encode()).hexdigest()[:16]


def _pinned_program() -> Path:
    return cache_folder(_LIBRARY) / _fingerprint(_read_sources())


def _copy_sources(sources: dict[str, str], workspace: Path) -> None:
    """Write the sources into a folder, unless it has them: cargo would compile newer files again."""
    stamp = workspace / _fingerprint(sources)
    if stamp.exists():
        return
    shutil.rmtree(workspace, ignore_errors=True)
    (workspace / "src").mkdir(parents=True)
    for name, text in sources.items():
        (workspace / name).write_text(text, encoding="utf-8")
    stamp.touch()


def _compile(cargo: str, workspace: Path, checkout: Checkout | None) -> Path:
    """Return the binary in the target folder, which the next build replaces."""
    target = cache_folder(_LIBRARY) / "target"
    arguments = ["build", "--release", "--quiet", "--color=never", "--message-format=json", f"--target-dir={target}"]
    if checkout is None:
        arguments.append("--locked")  # a checkout may need other dependencies
    version = checkout.version if checkout else client_version()
    done = _run_cargo(cargo, arguments, workspace, LIBRARY_VERSION=version or "unknown")
    events = [json.loads(line) for line in done.stdout.split("\n") if line.startswith('{"reason":')]
    binaries = [event["executable"] for event in events if event.get("executable")]
    if done.returncode or not binaries:
        messages = [event["message"] for event in events if event["reason"] == "compiler-message"]
        errors = "".join(message["rendered"] for message in messages if message["level"] == "error")
        raise build_failure(str(checkout.folder) if checkout else f"tikv-client {version}", errors + done.stderr)
    return Path(binaries[-1])


def _run_cargo(cargo: str, arguments: list[str], folder: Path, **variables: str) -> subprocess.CompletedProcess[str]:
    if rustc := shutil.which("rustc", path=Path(cargo).parent):  # the PATH may have an older one, or none
        variables["RUSTC"] = os.environ.get("RUSTC", rustc)
    return subprocess.run(  # noqa: S603
        [cargo, *arguments],
        cwd=folder,
        env=os.environ | variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        encoding="utf-8",
        errors="replace",
        check=False,
    )
