"""The recipe for a check with its own record, followed in a copy of the tree."""

import json
import shutil
from types import SimpleNamespace

import pytest

from tests.support.recipes import commands, copy_of_source, follow, lint, python, recipe, steps

pytestmark = pytest.mark.long

SECTION = recipe("recorded-check")
RUN, CHECK, _ = commands(SECTION)
FINDING = "pd-failover"


@pytest.fixture(scope="module")
def made(tmp_path_factory):
    tree = copy_of_source(tmp_path_factory.mktemp("tree"))
    follow(tree, SECTION)
    done = python(tree, "-m", "quorumquake", *RUN, "--time-limit", "30")
    assert done.returncode == 0, done.stdout + done.stderr
    return SimpleNamespace(tree=tree, screen=done.stdout, folder=(tree / CHECK[1]).resolve())


@pytest.fixture
def folder(made, tmp_path):
    return shutil.copytree(made.folder, tmp_path / "run")


def command(made, *words, code):
    done = python(made.tree, "-m", "quorumquake", *map(str, words))
    assert done.returncode == code, done.stdout + done.stderr
    return done.stdout


def test_it_takes_four_files(made):
    files = {name for name, _, _ in steps(SECTION)}
    assert len(files) == 4
    lint(made.tree, *files)


def test_the_screen_and_the_report_have_the_finding(made):
    assert f"{FINDING}; new, and only reported" in made.screen
    page = (made.folder / "report.html").read_text()
    assert all(words in page for words in ('href="#failovers"', 'id="failovers"', "PD changed its leader"))


def test_the_json_has_it_and_it_fails_only_on_request(made, folder):
    reported = json.loads((folder / "results.json").read_text())
    assert {each["name"] for outcome in reported["advisory"] for each in outcome["found"]} == {FINDING}
    failed = json.loads(command(made, "check", folder, *CHECK[2:], "--format", "json", code=1))
    assert {each["name"] for each in failed["anomalies"]} == {FINDING}


def test_a_damaged_record_never_passes_when_it_must_decide(made, folder):
    (folder / "failovers.jsonl").write_text("rubbish\n")
    assert "failovers.jsonl is damaged" in " ".join(command(made, "check", folder, *CHECK[2:], code=3).split())
