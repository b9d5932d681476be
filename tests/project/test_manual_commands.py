"""The pages of the manual, followed in an empty folder, as far as they need no real server.

The quick pages are followed, and the runs of the others are planned. QUORUMQUAKE_SEEDS=2 follows all.
test_docs.py parses every command.

tests/support/manual.py says how a page is read.
"""

import contextlib
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from quorumquake.harness.core.errors import ExitCode
from tests.support import manual
from tests.support.forked import quorumquake
from tests.support.labs import serving
from tests.support.manual import Block, Command
from tests.support.properties import SEEDS

LIMIT_S = 600


def is_program(block: Block) -> bool:
    """Return whether a block is a whole Python program, and not an excerpt."""
    return block.language == "python" and block.text.startswith(("import ", "from "))


def can_run(step: Command | Block) -> bool:
    return step.can_run_alone if isinstance(step, Command) else is_program(step)


PAGES = sorted(page.name for page in manual.DOCS.glob("*.md") if any(map(can_run, manual.steps(page.name))))
FOLLOWED = [
    "backups.md",
    "ci.md",
    "exit-code-4.md",
    "faults.md",
    "kubernetes.md",
    "other-histories.md",
    "own-tests.md",
    "python.md",
    "scenarios.md",
    "tutorial.md",
    "workloads.md",
    "write-a-driver.md",
    "zones.md",
]
SEEDING = {"--seed", "--seeds", "--scenario", "--resume"}
RESULTS = ("runs/", "short.toml", "junit.xml")  # a dry run does not write these


def apply(diff: str, path: Path) -> None:
    old, new = ("".join(line[1:] for line in diff.splitlines(keepends=True) if line[0] == sign) for sign in "-+")
    text = path.read_text()
    assert text.count(old) == 1, f"{path.name} must have this once: {old}"
    path.write_text(text.replace(old, new))


def run_program(source: str, folder: Path) -> None:
    (folder / "test_example.py").write_text(source)
    runner = ["-m", "pytest", "-q", "-p", "no:cacheprovider"] if "def test_" in source else []
    command = [sys.executable, "-B", *runner, "test_example.py"]
    done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False, timeout=LIMIT_S)
    assert done.returncode == 0, f"{source}\n{done.stdout}{done.stderr}"


@contextlib.contextmanager
def lab_of(command: Command) -> Iterator[None]:
    """Run a lab as in a second terminal. A later command of the page must end it."""
    with serving(*command.words, "--seed", "1") as (lab, _):
        yield
        out, err = lab.communicate(timeout=LIMIT_S)
        assert lab.returncode == command.code, out + err


def starts_lab(command: Command) -> bool:
    return command.words[0] == "lab" and all(word.startswith("-") for word in command.words[1:2])


@pytest.mark.long
@pytest.mark.parametrize("page", PAGES if SEEDS > 1 else FOLLOWED)
def test_a_page_works_as_written(page: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (runtime := tmp_path / "runtime").mkdir(0o700)
    monkeypatch.setenv("XDG_RUNTIME_DIR", str(runtime))  # other tests must not find this lab
    monkeypatch.delenv("GITHUB_STEP_SUMMARY", raising=False)
    monkeypatch.chdir(tmp_path)
    output = ""
    with contextlib.ExitStack() as labs:
        for step in manual.steps(page):
            if isinstance(step, Command):
                if step.can_run_alone and starts_lab(step):
                    labs.enter_context(lab_of(step))
                elif step.can_run_alone:
                    done = quorumquake(*step.words, cwd=tmp_path, timeout=LIMIT_S)
                    assert done.returncode == step.code, f"{step.line}\n{done.stdout}{done.stderr}"
                    output = " ".join((done.stdout + done.stderr).split())
            elif step.language == "text" and step.after and step.after.can_run_alone:
                parts = [" ".join(part.split()) for part in step.text.split("\n...\n")]
                assert [part for part in parts if part not in output] == [], output
            elif step.language == "diff":
                apply(step.text, tmp_path / step.file)
            elif step.file:
                (tmp_path / step.file).write_text(step.text)
            elif is_program(step):
                run_program(step.text, tmp_path)


@pytest.mark.long
@pytest.mark.parametrize("page", [page for page in PAGES if page not in FOLLOWED])
def test_the_runs_of_a_page_can_be_planned(page: str, tmp_path: Path) -> None:
    for step in manual.steps(page):
        if isinstance(step, Block):
            if step.file and step.language != "diff":
                (tmp_path / step.file).write_text(step.text)
            if is_program(step):
                compile(step.text, page, "exec")
        elif (
            step.can_run_alone
            and step.words[0] in ("new", "run", "drill", "gate")
            and not any(map(step.line.count, RESULTS))
            and "--seeds" not in step.words  # several runs have no dry run
        ):
            done = quorumquake(*step.words, *(["--dry-run"] if step.words[0] != "new" else []), cwd=tmp_path)
            code = step.code if step.code == ExitCode.ENVIRONMENT else ExitCode.VALID
            assert done.returncode == code, f"{step.line}\n{done.stdout}{done.stderr}"


@pytest.mark.parametrize("page", PAGES)
def test_a_simulated_command_has_a_seed_so_that_each_reader_gets_its_result(page: str) -> None:
    commands = [each for each in manual.commands(page) if each.can_run_alone]
    drawing = [each for each in commands if each.words[0] in ("run", "drill", "explore")]
    assert [each.line for each in drawing if not SEEDING & set(each.words)] == []
