"""The files of users of older versions, in a folder where the commands may write."""

import contextlib
import gzip
import io
import json
import os
import shutil
from pathlib import Path

import pytest

from quorumquake.harness.cli import guarded, invoke
from tests.support.check_here import check_here  # noqa: F401 (it applies to all tests of this folder)

HERE = Path(__file__).resolve().parent


class Called:
    """What a command printed, and its exit code."""

    def __init__(self, words):
        out, err = io.StringIO(), io.StringIO()
        with contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
            self.code = int(guarded(lambda: invoke([str(word) for word in words])))
        self.out, self.err = out.getvalue(), err.getvalue()

    def __repr__(self):
        return f"exit code {self.code}\n{self.out}{self.err}"

    @property
    def json(self):
        return json.loads(self.out)


def call(*words):
    """Run a command line in this process, which saves the start of an interpreter."""
    return Called(words)


@pytest.fixture(scope="session")
def files(tmp_path_factory):
    """A copy of the files, with the histories unpacked."""
    folder = tmp_path_factory.mktemp("compat")
    for name in ("files", "runs"):
        shutil.copytree(HERE / name, folder / name, ignore=shutil.ignore_patterns("__pycache__"))
    for packed in [
        *folder.glob("runs/*/*/*/*.gz"),
        *folder.glob("files/61a251f0/**/*.gz"),
        *folder.glob("files/9445bb34/**/*.gz"),
    ]:
        packed.with_suffix("").write_bytes(gzip.decompress(packed.read_bytes()))
        packed.unlink()
    return folder


@pytest.fixture
def at_home(files, monkeypatch):
    """Work in the folder of the user's files, from which workloads and services are imported."""
    monkeypatch.chdir(files / "files")
    monkeypatch.setenv("PYTHONPATH", os.pathsep.join([str(files / "files"), str(HERE.parents[1])]))
    return files / "files"
