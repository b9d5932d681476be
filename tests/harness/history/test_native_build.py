"""The reader is built alone at first need; whatever goes wrong, Python reads the history."""

from __future__ import annotations

import fcntl
import os
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from quorumquake.harness.history import native_build
from quorumquake.harness.history.native_build import reader_program
from quorumquake.harness.system import go_program
from quorumquake.harness.system.subprocess_limits import Limits, run_limited

FAKE_GO = """#!/bin/sh
if [ "$1" = env ]; then echo go{version}; exit; fi
echo "${{PWD##*/}} $GOTOOLCHAIN $GOPROXY" >>{log}
while [ "$1" != -o ]; do shift; done
{build}
"""
BUILD = "go_reader local off\n"


@pytest.fixture(autouse=True)
def empty_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "missing" / "cache"))
    go_program.built_program.cache_clear()
    yield
    go_program.built_program.cache_clear()


@pytest.fixture
def only_go(tmp_path, monkeypatch):
    """Make this Go the only one; return the log of its builds."""

    def make(version: str = "1.22.0", build: str = 'echo "#!/bin/sh" >"$2"') -> Path:
        go, log = tmp_path / "go", tmp_path / "builds"
        go.write_text(FAKE_GO.format(version=version, log=log, build=build))
        go.chmod(0o755)
        log.touch()
        monkeypatch.setattr(go_program, "_go_commands", lambda: [str(go)])
        return log

    return make


def test_it_is_built_once_with_one_line_and_no_download(only_go, capsys):
    log = only_go()
    assert reader_program() == reader_program() == go_program.built_program(go_program.READER)
    assert log.read_text() == BUILD
    said = capsys.readouterr()
    assert (said.out, said.err.count("\n")) == ("", 1)


def test_several_checks_at_once_build_it_once(only_go):
    log = only_go(build='sleep 0.2; echo "#!/bin/sh" >"$2"')
    with ThreadPoolExecutor(3) as pool:
        assert all(pool.map(lambda _: reader_program(), range(3)))
    assert log.read_text() == BUILD


@pytest.mark.parametrize("problem", ["no Go", "old Go", "no program", "no folder", "no home"])
def test_nothing_is_said_if_it_cannot_be_built(problem, only_go, tmp_path, monkeypatch, capsys):
    log = only_go("1.21.9" if problem == "old Go" else "1.22.0")
    if problem == "no Go":
        monkeypatch.setattr(go_program, "_go_commands", list)
    elif problem == "no program":
        (tmp_path / "go").write_text("not a program")
    elif problem == "no folder":
        (tmp_path / "missing").touch()  # this stops root, too
    elif problem == "no home":
        monkeypatch.delenv("XDG_CACHE_HOME")
        monkeypatch.setattr(os.path, "expanduser", lambda path: path)
    assert reader_program() is None
    assert (log.read_text(), capsys.readouterr().err) == ("", "")


@pytest.mark.parametrize("build", ['echo half >"$2"; echo no space >&2; exit 1', "exec sleep 60"])
def test_a_failed_build_is_repeated_only_after_a_day_or_with_another_go(build, only_go, monkeypatch, capsys):
    monkeypatch.setattr(native_build, "_PATIENCE_S", 0.5 if "sleep" in build else 60)
    log = only_go(build=build)
    assert reader_program() is None
    failure = Path(capsys.readouterr().err.split()[-1])
    assert ("timed out" if "sleep" in build else "no space") in failure.read_text()
    log.write_text("")
    monkeypatch.setattr(native_build, "_PATIENCE_S", 60)
    only_go(build="exit 1")
    assert (reader_program(), log.read_text(), capsys.readouterr().err) == (None, "", "")
    os.utime(failure, (0, 0))
    assert (reader_program(), reader_program(), log.read_text()) == (None, None, BUILD)
    only_go("1.23.0")
    assert reader_program()


def test_the_wait_for_another_build_ends(only_go, monkeypatch):
    monkeypatch.setattr(native_build, "_PATIENCE_S", 0.1)
    log, path = only_go(), go_program.built_program(go_program.READER)
    path.parent.mkdir(parents=True)
    with path.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert (reader_program(), log.read_text()) == (None, "")


@pytest.mark.parametrize(("timeout_s", "builds"), [(30, ""), (600, BUILD)])
def test_a_check_with_little_time_does_not_build(timeout_s, builds, only_go):
    log = only_go()
    assert run_limited(Limits(timeout_s), lambda _: reader_program()).ended == "done"
    assert log.read_text() == builds
