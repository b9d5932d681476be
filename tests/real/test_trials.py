"""What ``make test-real`` runs, and how it judges a run. The runs here are stored ones of a real TiKV."""

import re

import msgspec
import pytest

from quorumquake.harness.records.reach import ROWS, Reach
from quorumquake.harness.records.results import Results
from tests.real.servers import ROOT
from tests.real.table import FAILED, GONE, NOT_RUN, PASSED, Row, table
from tests.real.trials import TRIALS, Run
from tests.support import manual

RUNS = {name: trial for name, trial in TRIALS.items() if isinstance(trial, Run)}
VALID, STALE, FALSE_FAILURE = "718083286", "2490996910", "632837192"  # seeds
BUILD = re.compile(r" --(?:pd-image|kv-image|version) \S+")  # a trial gets these options from `make test-real`
WITHOUT_TRIAL = ("stale-command-false-failure",)  # its command needs the stand-in


def stored(seed):
    (file,) = ROOT.glob(f"tests/compat/runs/c967d5a/*/*-seed{seed}/results.json")
    return msgspec.json.decode(file.read_bytes(), type=Results)


def commands_in(page):
    text = re.sub(r" \\\n +", " ", (ROOT / page).read_text())
    lines = (line.partition("  #")[0].strip() for line in text.splitlines())
    return [line for line in lines if line.startswith("quorumquake run ") and "--cluster docker" in line]


def test_the_trials_have_the_commands_of_the_readme_and_of_the_findings():
    assert [TRIALS["readme"].command] == [BUILD.sub("", each) for each in commands_in("README.md")]
    pages = [page for page in ROOT.glob("docs/findings/*.md") if page.stem not in WITHOUT_TRIAL]
    findings = [BUILD.sub("", command) for page in pages for command in commands_in(page)]
    trials = [trial.command for trial in RUNS.values() if trial.is_finding and "--scenario" not in trial.command]
    assert sorted(trials) == sorted(set(findings))


def test_the_trials_have_the_commands_and_exit_codes_of_the_tutorial():
    runs = [(BUILD.sub("", line), code) for line, code in manual.docker_runs_of_tutorial()]
    assert runs == [(RUNS[name].command, RUNS[name].code) for name in ("readme", "stale-lease")]


@pytest.mark.parametrize(
    ("trial", "seed", "code", "state", "words"),
    [
        ("disks", VALID, 0, PASSED, "valid (0)"),
        ("disks", VALID, 3, FAILED, "unknown (3) instead of valid (0)"),
        ("disks", FALSE_FAILURE, 1, FAILED, "false-failure (1) instead of valid (0)"),
        ("deep", VALID, 0, FAILED, "valid, but without splits, merges"),
        ("epochs", VALID, 0, FAILED, "valid, but in one epoch"),
        ("stale-lease", STALE, 1, PASSED, "stale-read (1)"),
        ("stale-lease", VALID, 0, FAILED, "valid (0) instead of stale-read (1)"),
        ("stale-lease", FALSE_FAILURE, 1, FAILED, "false-failure (1) instead of stale-read (1)"),
        ("pipelined", FALSE_FAILURE, 1, PASSED, "false-failure (1)"),
        ("pipelined", VALID, 0, GONE, "valid (0)"),
        ("pipelined", VALID, 4, FAILED, "error (4) instead of false-failure (1)"),
        ("pd-power-loss", FALSE_FAILURE, 1, FAILED, "false-failure (1) instead of unreadable-data (1)"),
    ],
)
def test_a_run_must_end_as_its_trial_expects(trial, seed, code, state, words):
    row = TRIALS[trial].judge(trial, code, stored(seed))
    assert (row.state, row.words) == (state, words)


def test_a_row_that_the_stores_cannot_count_is_no_failure():
    results = stored(VALID)
    results.reach = Reach(dict.fromkeys(ROWS, 1) | {"long-values": None})
    assert TRIALS["deep"].judge("deep", 0, results).state == NOT_RUN


def test_the_table():
    rows = [Row("readme", PASSED, "valid (0)", 1479, 95.6), Row("disks", NOT_RUN, "needs root")]
    assert table(rows, {"readme": "8.5.4", "disks": "8.5.4"}).splitlines() == [
        "| versions | trial  | verdict             | operations | time |",
        "| -------- | ------ | ------------------- | ---------- | ---- |",
        "| 8.5.4    | readme | valid (0)           |      1,479 | 1:36 |",
        "| 8.5.4    | disks  | not run: needs root |            |      |",
        "|          | all    |                     |            | 1:36 |",
    ]
