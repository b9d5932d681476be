"""Follows the recipes in tests/recipes/ in a copy of the source."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PACKAGES = ("harness", "workloads", "nemesis", "checkers", "reports", "cluster")
# A `python` block is a new file, and a `diff` block changes one: the file that was named last before the block.
NAMED = re.compile(r"`([\w./]+\.py)`")


def recipe(name):
    return (ROOT / "tests/recipes" / f"{name}.md").read_text()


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


def copy_of_source(tree):
    for package in PACKAGES:
        shutil.copytree(ROOT / package, tree / package)  # with the bytecode, which saves seconds
    shutil.copytree(ROOT / "quorumquake", tree / "quorumquake", symlinks=True)
    shutil.copy(ROOT / "pyproject.toml", tree)
    return tree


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


def lint(tree, *files):
    for action in (["check"], ["format", "--check"]):
        done = python(tree, "-m", "ruff", *action, "--no-cache", *files)
        assert done.returncode == 0, done.stdout + done.stderr
