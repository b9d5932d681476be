"""A dry run starts, pulls and leaves nothing. The engine here answers questions, and refuses all else."""

import os
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import pytest

from quorumquake.cluster.hosts.docker import engine, local_images, locality, trials
from quorumquake.cluster.linux.clock.clocks import why_no_clocks
from quorumquake.cluster.tikv.clients.client_rust import build as rust_build
from quorumquake.harness.campaigns.workers import Worker
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.explore.rounds import command as rounds

DIFF = """\
--- a/src/storage/txn/commands/prewrite.rs
+++ b/src/storage/txn/commands/prewrite.rs
@@ -1 +1 @@
-let a = 1;
+let a = 2;
"""


class Api:
    kernel = os.uname().release

    def version(self):
        return {"KernelVersion": self.kernel}

    def info(self):
        return {"ID": "one", "NCPU": 8, "MemTotal": 64 << 30}

    def networks(self):
        return []

    def close(self):
        pass

    def __getattr__(self, name):
        return lambda *_, **__: pytest.fail(f"a dry run has called {name}")


@pytest.fixture(autouse=True)
def _with_strict_engine(tmp_path, monkeypatch):
    @contextmanager
    def workers(*_, **__):
        with ThreadPoolExecutor(1) as executor:
            yield [Worker(executor)]

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(engine, "_connect", Api)
    monkeypatch.setattr(locality, "_listens_here", lambda _: False)
    monkeypatch.setattr(rounds, "workers", workers)


@pytest.mark.parametrize(
    ("command", "kernel"),
    [
        ("run bank --cluster docker", Api.kernel),
        ("run bank --cluster docker", "remote"),
        (f"run bank --kv-binary {sys.executable}", Api.kernel),
        ("drill --cluster docker", Api.kernel),
        ("gate gate.toml --jobs 2", Api.kernel),
        ("explore --cluster docker --diff a.diff --corpus corpus", "remote"),
    ],
)
def test_a_dry_run_changes_nothing(monkeypatch, command, kernel):
    monkeypatch.setattr(Api, "kernel", kernel)
    Path("gate.toml").write_text('workloads = ["bank"]\nseeds = "1"\noptions = {cluster = "docker"}')
    Path("a.diff").write_text(DIFF)
    assert invoke([*command.split(), "--client", "client-go", "--dry-run"]) == ExitCode.VALID
    assert sorted(map(str, Path().iterdir())) == ["a.diff", "gate.toml"]


@pytest.mark.skipif(bool(why_no_clocks()), reason=why_no_clocks())
def test_a_dry_run_without_root_plans_clock_faults_and_starts_no_helper(monkeypatch, capsys):
    monkeypatch.setattr(trials, "has_capabilities", lambda *_: False)
    assert invoke(["run", "bank", "--cluster", "docker", "--seed", "1", "--dry-run"]) == ExitCode.VALID
    plan, said = capsys.readouterr()
    assert ("clock-skew" in plan, "helper containers" in " ".join(said.split())) == (True, True)


def test_the_aim_of_a_diff_needs_no_engine(monkeypatch, capsys):
    def refuse():
        raise OSError

    monkeypatch.setattr(engine, "_connect", refuse)
    Path("a.diff").write_text(DIFF)
    assert invoke(["explore", "--cluster", "docker", "--diff", "a.diff", "--dry-run"]) == ExitCode.VALID
    assert "aiming at transactions" in capsys.readouterr().err


def test_a_refused_output_makes_no_folder():
    with pytest.raises(UsageError, match="--dry-run"):
        invoke(["drill", "--junit", "new/junit.xml", "--dry-run"])
    assert not Path("new").exists()


def test_only_unused_images_of_binaries_are_removed(tmp_path, monkeypatch):
    unused, running, held = (f"local-{digit * 12}" for digit in "123")
    tags = [f"pd:{unused}", "pd:v8.5.8", f"pd:{running}", f"tikv:{running}", f"pd:{held}", "pd:local-mine"]
    monkeypatch.setattr(Api, "containers", lambda *_, **__: [{"Image": f"pd:{running}"}], raising=False)
    monkeypatch.setattr(Api, "remove_image", lambda _, name: tags.remove(name), raising=False)
    monkeypatch.setattr(Api, "images", lambda _: [{"RepoTags": list(tags)}, {"RepoTags": None}], raising=False)
    monkeypatch.setattr(local_images, "cache_folder", lambda name: tmp_path / name)
    local_images.hold_tag(held)
    assert local_images.remove_local_images(engine.Engine()) == [f"pd:{unused}"]
    assert f"pd:{unused}" not in tags


@pytest.mark.parametrize("client", [("--driver", "touch started"), ("--client", "client-rust")])
def test_a_dry_run_neither_builds_nor_starts_a_driver(monkeypatch, capsys, client):
    monkeypatch.setattr(rust_build, "build_program", lambda _: pytest.fail("a dry run has built the driver"))
    assert invoke(["run", "bank", "--cluster", "docker", "--dry-run", *client]) == ExitCode.VALID
    assert "assumes that it lacks no ability" in capsys.readouterr().err
    assert not Path("started").exists()
