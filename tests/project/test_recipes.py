"""The recipes, followed to the letter in a copy of the tree: what they say must work as written."""

import pytest

from tests.support.recipes import (
    commands,
    copy,
    copy_of_source,
    follow,
    lint,
    pytest_commands,
    python,
    quorumquake,
    recipe,
    results,
    steps,
)

pytestmark = pytest.mark.long


@pytest.fixture
def tree(tmp_path):
    return copy_of_source(tmp_path)


def test_the_recipe_for_a_workload_works(tree):
    section = recipe("workload")
    follow(tree, section)
    sound, broken = [quorumquake(tree, command) for command in commands(section)]
    assert sound.returncode == 0, sound.stdout + sound.stderr
    assert {verdict["checker"]: verdict["valid"] for verdict in results(sound)["verdicts"]}["queue"] is True
    assert broken.returncode == 1
    assert "duplicated" in {anomaly["name"] for anomaly in results(broken)["anomalies"]}
    assert (tree / "runs" / "queue" / "latest" / "report.html").is_file()
    lint(tree, "workloads/queue.py")
    copy(tree, "tests/workloads/saboteurs.py", "tests/workloads/test_saboteurs.py", "tests/workloads/saboteurs.md")
    [command] = pytest_commands(section)
    test = python(tree, "-m", "pytest", "-p", "no:cacheprovider", *command)
    assert "1 passed" in test.stdout, test.stdout + test.stderr
    assert f"| `queue` |{' invalid |' * 6} unknown |" in test.stdout.replace("¹", "")


def test_the_recipe_for_a_fault_works(tree):
    section = recipe("fault")
    follow(tree, section)
    run, plan = [quorumquake(tree, command) for command in commands(section)]
    assert run.returncode == 0, run.stdout + run.stderr
    assert "bounce" in (tree / "runs" / "bank" / "latest" / "history.jsonl").read_text()
    assert plan.returncode == 0
    assert {"bounce", "partition"} <= set(plan.stdout.split())
    lint(tree, "nemesis/bounce.py", "harness/history/fault_table.py")

    assert "\n    make docs\n" in section
    [command] = pytest_commands(section)
    copy(tree, *command, "tests/project/reference_tables.py", "docs/faults.md")
    assert python(tree, "-m", "tests.project.reference_tables").returncode == 0
    assert "\n- `bounce`" in (tree / "docs/faults.md").read_text()
    test = python(tree, "-m", "pytest", "-v", "-p", "no:cacheprovider", *command)
    assert test.returncode == 0, test.stdout + test.stderr
    assert "sentence_of_its_own[bounce] PASSED" in test.stdout


def test_the_recipe_for_a_new_effect_takes_four_files_and_passes_the_tests_of_all_faults(tree):
    section = recipe("effect")
    follow(tree, section)
    files = {name for name, _, _ in steps(section)}
    assert len(files) == 4
    lint(tree, *files)
    [command] = pytest_commands(section)
    copy(tree, *command, "tests/nemesis/any_cluster.py")
    test = python(tree, "-m", "pytest", "-v", "-p", "no:cacheprovider", *command)
    assert test.returncode == 0, test.stdout + test.stderr
    assert "as_the_nemesis_would[small-packets] PASSED" in test.stdout


def test_the_recipe_for_a_checker_works(tree):
    section = recipe("checker")
    follow(tree, section)
    run, check = [quorumquake(tree, command) for command in commands(section)]
    for done in (run, check):
        assert done.returncode == 0, done.stdout + done.stderr
        assert {verdict["checker"]: verdict["valid"] for verdict in results(done)["verdicts"]}["commit-times"] is True
    test = python(tree, "-m", "pytest", "-q", "-p", "no:cacheprovider", "tests/checkers/test_commit_times.py")
    assert "2 passed" in test.stdout, test.stdout + test.stderr
    lint(tree, "checkers/commit_times.py", "workloads/bank.py", "tests/checkers/test_commit_times.py")


def test_the_recipe_for_a_planted_bug_works(tree):
    section = recipe("planted-bug")
    follow(tree, section)
    (command,) = commands(section)
    run = quorumquake(tree, command)
    assert run.returncode == 1, run.stdout + run.stderr
    assert "future-read" in {anomaly["name"] for anomaly in results(run)["anomalies"]}
    lint(tree, "cluster/sim/bugs/reads.py")


def test_the_recipe_for_a_sort_of_round_works(tree):
    section = recipe("round")
    follow(tree, section)
    files = {name for name, _, _ in steps(section)}
    assert len({name for name in files if not name.startswith("tests/")}) == 2
    copy(tree, "tests/support/rounds.py", "tests/support/scripted_worker.py")
    lint(tree, *files)

    [command] = pytest_commands(section)
    test = python(tree, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--basetemp", "searched", *command)
    assert "1 passed" in test.stdout, test.stdout + test.stderr
