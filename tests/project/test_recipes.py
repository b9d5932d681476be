"""CONTRIBUTING.md followed to the letter, in a copy of the tree: what it says must work as written."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ("harness", "workloads", "nemesis", "checkers", "reports", "cluster")

# A block is meant for the file that was named last before it, in the same section.
NAMED = re.compile(r"`([\w./]+\.py)`")
pytestmark = pytest.mark.long


def sections():
    parts = re.split(r"^## ", (ROOT / "CONTRIBUTING.md").read_text(), flags=re.MULTILINE)
    return {part.partition("\n")[0]: part for part in parts}


def steps(section):
    """(file, language, block) of each fenced block."""
    found, at = [], 0
    for block in re.finditer(r"^```(python|diff)\n(.*?)^```$", section, flags=re.MULTILINE | re.DOTALL):
        names = NAMED.findall(section[at : block.start()])
        found.append((names[-1] if names else found[-1][0], block[1], block[2]))
        at = block.end()
    return found


def commands(section):
    return [line.split()[1:] for line in section.splitlines() if line.startswith("    quorumquake ")]


def pytest_commands(section):
    return [shlex.split(line)[1:] for line in section.splitlines() if line.startswith("    .venv/bin/pytest ")]


def patched(text, diff):
    lines = diff.splitlines(keepends=True)
    old = "".join(line[1:] for line in lines if line[0] in " -")
    assert text.count(old) == 1, f"not there, or more than once:\n{old}"
    return text.replace(old, "".join(line[1:] for line in lines if line[0] in " +"))


@pytest.fixture
def tree(tmp_path):
    for package in PACKAGES:
        shutil.copytree(ROOT / package, tmp_path / package)  # with the bytecode, which saves seconds
    shutil.copytree(ROOT / "quorumquake", tmp_path / "quorumquake", symlinks=True)
    shutil.copy(ROOT / "pyproject.toml", tmp_path)
    return tmp_path


def copy(tree, *names):
    for name in names:
        (tree / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(ROOT / name, tree / name)


def follow(tree, section):
    for name, language, block in steps(section):
        path = tree / name
        path.parent.mkdir(parents=True, exist_ok=True)
        if language == "python":
            assert not path.exists(), f"{name} is there already"
            path.write_text(block)
        else:
            path.write_text(patched(path.read_text(), block))


def python(tree, *arguments):
    return subprocess.run(
        [sys.executable, *arguments],
        cwd=tree,
        capture_output=True,
        text=True,
        check=False,
        env={**os.environ, "PYTHONPATH": str(tree)},
    )


def results(done):
    assert done.stdout, done.stderr
    return json.loads(done.stdout)


def quorumquake(tree, arguments):
    extra = [] if "--dry-run" in arguments else ["--format", "json"]
    extra += ["--time-limit", "10"] if arguments[0] == "run" else []  # only saves time
    return python(tree, "-m", "quorumquake", *arguments, *extra)


def test_the_recipe_for_a_workload_works(tree):
    section = sections()["Add a workload"]
    follow(tree, section)
    sound, broken = [quorumquake(tree, command) for command in commands(section)]
    assert sound.returncode == 0, sound.stdout + sound.stderr
    assert {verdict["checker"]: verdict["valid"] for verdict in results(sound)["verdicts"]}["queue"] is True
    assert broken.returncode == 1
    assert "duplicated" in {anomaly["name"] for anomaly in results(broken)["anomalies"]}
    assert (tree / "runs" / "queue" / "latest" / "report.html").is_file()
    _lint(tree, "workloads/queue.py")
    copy(tree, "tests/workloads/saboteurs.py", "tests/workloads/test_saboteurs.py", "docs/reference/workloads.md")
    [command] = pytest_commands(section)
    test = python(tree, "-m", "pytest", "-p", "no:cacheprovider", *command)
    assert "1 passed" in test.stdout, test.stdout + test.stderr
    assert f"| `queue` |{' invalid |' * 6} unknown |" in test.stdout.replace("¹", "")


def test_the_recipe_for_a_fault_works(tree):
    section = sections()["Add a fault"]
    follow(tree, section)
    run, plan = [quorumquake(tree, command) for command in commands(section)]
    assert run.returncode == 0, run.stdout + run.stderr
    assert "bounce" in (tree / "runs" / "bank" / "latest" / "history.jsonl").read_text()
    assert plan.returncode == 0
    assert {"bounce", "partition"} <= set(plan.stdout.split())
    _lint(tree, "nemesis/bounce.py", "harness/history/fault_table.py")

    assert "\n    make docs\n" in section
    [command] = pytest_commands(section)
    copy(tree, *command, "tests/project/reference_tables.py", "docs/reference/faults.md")
    assert python(tree, "-m", "tests.project.reference_tables").returncode == 0
    assert "| `bounce` |" in (tree / "docs/reference/faults.md").read_text()
    test = python(tree, "-m", "pytest", "-v", "-p", "no:cacheprovider", *command)
    assert test.returncode == 0, test.stdout + test.stderr
    assert "sentence_of_its_own[bounce] PASSED" in test.stdout


def test_the_recipe_for_a_checker_works(tree):
    section = sections()["Add a checker"]
    follow(tree, section)
    run, check = [quorumquake(tree, command) for command in commands(section)]
    for done in (run, check):
        assert done.returncode == 0, done.stdout + done.stderr
        assert {verdict["checker"]: verdict["valid"] for verdict in results(done)["verdicts"]}["commit-times"] is True
    test = python(tree, "-m", "pytest", "-q", "-p", "no:cacheprovider", "tests/checkers/test_commit_times.py")
    assert "2 passed" in test.stdout, test.stdout + test.stderr
    _lint(tree, "checkers/commit_times.py", "workloads/bank.py", "tests/checkers/test_commit_times.py")


def test_the_recipe_for_a_planted_bug_works(tree):
    section = sections()["Add a planted bug"]
    follow(tree, section)
    (command,) = commands(section)
    run = quorumquake(tree, command)
    assert run.returncode == 1, run.stdout + run.stderr
    assert "future-read" in {anomaly["name"] for anomaly in results(run)["anomalies"]}
    _lint(tree, "cluster/sim/bugs/reads.py")


def _lint(tree, *files):
    for action in (["check"], ["format", "--check"]):
        done = python(tree, "-m", "ruff", *action, "--no-cache", *files)
        assert done.returncode == 0, done.stdout + done.stderr
