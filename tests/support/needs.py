"""What tests need beyond Python. A test that lacks it is skipped, and the last lines say what would enable it."""

import os
import shutil
from collections import Counter
from pathlib import Path
from typing import NoReturn

import pytest

from quorumquake.cluster.linux.loop_disk import why_no_disks
from quorumquake.cluster.linux.netns import is_privileged
from quorumquake.cluster.tikv.clients.client_go import build
from quorumquake.cluster.tikv.clients.client_py import install
from quorumquake.cluster.tikv.clients.client_rust.build import find_cargo
from quorumquake.harness.core.errors import EnvironmentFailure
from tests.support.beds import require_bed

SKIP_NOTHING = "QUORUMQUAKE_SKIP_NOTHING"  # .ci/run sets it, after it has installed everything
# As client-go and the stand-in are built, so that Go compiles each package once.
GO_ENVIRONMENT = {**os.environ, "CGO_ENABLED": "0", "GOFLAGS": "-mod=readonly -trimpath -buildvcs=false"}


def missing(what: str) -> NoReturn:
    """Skip the test. ``what`` names the thing that is missing and, after a colon, how to get it."""
    if os.environ.get(SKIP_NOTHING):
        pytest.fail(f"this test needs {what}")
    pytest.skip(what)


def need_program(name: str, package: str = "", path: str | None = None) -> str:
    """Return the path of a program; ``package`` is Debian's, if it has another name."""
    return shutil.which(name, path=path) or missing(f"{name}: install it (Debian: apt install {package or name})")


def need_root() -> None:
    if not is_privileged():
        missing("faults of networks and clocks: run the tests as root on Linux")


def in_time_namespace(*offsets: str) -> list[str]:
    """Return the words that start a command in a new time namespace. The command ends with their process."""
    need_root()
    if not Path("/proc/self/ns/time").exists():
        missing("time namespaces: use Linux 5.6 or newer")
    return [need_program("unshare", "util-linux"), "--time", *offsets, "--kill-child"]


def need_disks() -> None:
    if reason := why_no_disks():
        missing(reason)


def need_go() -> str:
    """Return the path of a Go that is new enough."""
    try:
        return build.find_go()
    except EnvironmentFailure:
        missing(f"Go {build.needed_go()} or newer: put it on the PATH")


def need_rust() -> str:
    """Return the path of a cargo that can build the driver of client-rust."""
    require_bed("rust")
    try:
        return find_cargo()
    except EnvironmentFailure as failure:
        missing(str(failure).removeprefix("client-rust needs "))


def need_tikv_client() -> None:
    if not install.is_available():
        missing("tikv-client: put a python3.11 for x86-64 on the PATH")


def pytest_runtest_setup(item):
    if item.get_closest_marker("tikv_client"):
        need_tikv_client()


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_terminal_summary(terminalreporter):
    """End with one line for each reason to skip."""
    yield
    reasons = Counter(
        report.longrepr[2].removeprefix("Skipped: ") for report in terminalreporter.stats.get("skipped", ())
    )
    if reasons:
        terminalreporter.section("skipped, and what would enable it")
    for reason, count in reasons.most_common():
        terminalreporter.line(f"{count:4} {reason}")
