"""Runs Go's own checks on our Go program."""

import subprocess

import pytest

from quorumquake.cluster.tikv.clients.client_go import build
from tests.support.needs import GO_ENVIRONMENT, need_go, need_program

pytestmark = pytest.mark.long


def go(*words, **variables):
    done = subprocess.run(
        [need_go(), *words],
        cwd=build.GO_SOURCES,
        env=GO_ENVIRONMENT | variables,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def test_go_vet_has_no_complaint():
    assert go("vet", "./...") == ""


def test_the_tests_of_the_program_pass_without_a_data_race():
    need_program("cc", "build-essential")  # the race detector needs cgo
    assert "ok " in go("test", "-race", "-vet=off", "./...", CGO_ENABLED="1")


def test_the_program_needs_no_c_compiler_on_macos():
    """Otherwise no other machine could build the wheels for it."""
    template = "{{if and .CgoFiles (not .Standard)}}{{.ImportPath}}{{end}}"
    assert go("list", "-deps", "-f", template, ".", GOOS="darwin", CGO_ENABLED="1") == ""
