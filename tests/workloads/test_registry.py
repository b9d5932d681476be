"""Workloads by name: ours, those of installed packages, and classes of modules."""

import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from quorumquake.harness.core.errors import UsageError
from quorumquake.workloads.parts.registry import WORKLOADS, workload_class
from tests.support import forked

TICKETS = Path(__file__).parents[2] / "examples" / "tickets.py"


def test_workloads_are_named_after_their_modules():
    assert {"bank", "set", "rw-register"} <= WORKLOADS.keys()
    for name, workload in WORKLOADS.items():
        assert workload_class(name) is workload
        assert workload.name == name


@pytest.mark.long
def test_starting_a_run_imports_one_workload():
    lookup = "from quorumquake.workloads.parts.registry import workload_class; workload_class('set')"
    code = f"{lookup}; import sys; print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert "quorumquake.workloads.set" in done.stdout.split()
    assert "quorumquake.workloads.bank" not in done.stdout.split()


@pytest.fixture
def project(tmp_path):
    """A folder with a package of the user."""
    (tmp_path / "shop").mkdir()
    shutil.copy(TICKETS, tmp_path / "shop" / "tickets.py")
    return tmp_path


def quorumquake(*words, cwd, path=""):
    return forked.quorumquake(*words, cwd=cwd, PYTHONPATH=path)


RUN = ("--seed", "1", "--time-limit", "5", "--nemesis", "none", "--format", "json")


@pytest.mark.long
def test_a_users_workload_is_found_from_its_run_folder(project, tmp_path_factory):
    (project / "docker.py").write_text("raise RuntimeError('hides a library')")
    ran = quorumquake("run", "shop.tickets:Tickets", *RUN, cwd=project)
    assert ran.returncode == 0, ran.stderr
    folder = project / "runs" / "tickets" / "latest"
    elsewhere = tmp_path_factory.mktemp("elsewhere")
    for words in (["check", folder], ["report", folder], ["replay", folder, "--out", elsewhere]):
        done = quorumquake(*words, cwd=elsewhere)
        assert done.returncode == 0, done.stderr
    assert quorumquake("check", elsewhere / "tickets" / "latest", cwd=elsewhere).returncode == 0


@pytest.mark.long
def test_an_installed_package_adds_workloads(project, tmp_path_factory):
    metadata = project / "shop-1.0.dist-info"
    metadata.mkdir()
    (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: shop\nVersion: 1.0\n")
    (metadata / "entry_points.txt").write_text("[quorumquake.workloads]\ntickets = shop.tickets:Tickets\n")
    elsewhere = tmp_path_factory.mktemp("elsewhere")
    listed = quorumquake("list", "workloads", "--format", "json", cwd=elsewhere, path=str(project))
    assert json.loads(listed.stdout)["workloads"]["tickets"] == "Sell tickets, each of them once"
    ran = quorumquake("run", "tickets", *RUN, cwd=elsewhere, path=str(project))
    assert ran.returncode == 0, ran.stderr


TWO = "from quorumquake import TxnWorkload\nclass One(TxnWorkload): pass\nclass Two(TxnWorkload): pass"


@pytest.mark.parametrize(
    ("name", "text", "said"),
    [
        ("sett", "", "unknown workload 'sett'; did you mean 'set'?"),
        ("nowhere:Tickets", "", "No module named 'nowhere'"),
        ("mine:Tickets", "", "has no class 'Tickets'"),
        ("mine:Tickets", "Tickets = 5", "is not a workload"),
        ("mine:Tickets", "class Tickets: pass", "is not a workload"),
        ("mine:Tickets", "import nothing_like_that", "mine.py, line 1"),
        ("mine:Tickets", "1 / 0", "ZeroDivisionError"),
        ("mine:Tickets", "raise SystemExit(1)", "SystemExit"),
        ("mine:Tickets", "class", "invalid syntax"),
        ("mine:", "", "has no workload: derive one from quorumquake.TxnWorkload"),
        ("mine.py", "", "has no workload: derive one from quorumquake.TxnWorkload"),
        ("mine.py", TWO, "name the class of the workload in mine.py: use mine:One or mine:Two"),
        ("mine:Three", TWO, "has no class 'Three': use mine:One or mine:Two"),
        (":", "", ":"),
        ("..:x", "", ".."),
    ],
)
def test_a_missing_workload_is_a_usage_error(name, text, said, tmp_path, monkeypatch):
    (tmp_path / "mine.py").write_text(text)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", sys.path.copy())
    monkeypatch.delitem(sys.modules, "mine", raising=False)
    with pytest.raises(UsageError) as caught:
        workload_class(name)
    assert said in str(caught.value)
    assert "\n" not in str(caught.value)
