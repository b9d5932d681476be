"""``--watch`` of the commands."""

import contextlib
import json

import pytest

from quorumquake import ExitCode, UsageError
from quorumquake.harness.cli import invoke
from tests.support.forked import quorumquake
from tests.support.labs import http_client, serving, until

RUN = ("run", "bank", "--seed", "1", "--time-limit", "40s")
GATE = 'workloads = ["bank"]\nseeds = "1"\n[options]\ncluster = "sim"\ntime-limit = "40s"\nout = "runs/of-gate"\n'


def views_of(*words):
    """Poll as a page does until the end. Return the views and the exit code."""
    views = []
    with serving(*words, "--watch") as (process, address), http_client(address) as http:
        assert http.post("/api/order", json={"order": "heal"}).status_code == 403
        until(lambda: views.append(http.get("/api/view").json()) or views[-1]["phase"] == "ended")
        process.communicate()
    return views, process.returncode


@pytest.mark.long
def test_a_watched_run_has_the_same_history_and_lists_the_earlier_one(own_labs, tmp_path):
    before = quorumquake(*RUN, "--name", "the first", "--format", "json")
    views, code = views_of(*RUN)
    assert code == views[-1]["exit_code"] == ExitCode.VALID
    assert any(view["running"] for view in views)
    assert views[-1]["result"]["verdict"] == "valid"
    assert [(run["name"], bool(run["report"])) for run in views[-1]["earlier"]] == [("the first", True)]
    assert before.returncode == ExitCode.VALID
    digests = [json.loads(file.read_text())["history_sha256"] for file in tmp_path.glob("runs/bank/2*/results.json")]
    assert len(digests) == 2
    assert digests[0] == digests[1]


@pytest.mark.long
@pytest.mark.parametrize("words", [("gate", "gate.toml"), ("drill", "--only", "store-dies")], ids=" ".join)
def test_the_page_shows_the_runs_of_a_command_with_workers(own_labs, tmp_path, words):
    (tmp_path / "gate.toml").write_text(GATE)
    views, code = views_of(*words)
    assert code == views[-1]["exit_code"] == ExitCode.VALID
    assert any(view["running"] for view in views)
    assert views[-1]["result"] or views[-1]["earlier"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("words", "limit"),
    [
        (("gate", "gate.toml"), "p50 < 1ms"),
        (
            ("drill", "--only", "store-dies", "--failure-time", "10s", "--payments", "5", "--limit", "down < 5s"),
            "down < 5s",
        ),
    ],
    ids=["gate", "drill"],
)
def test_the_page_names_a_broken_limit_and_calls_it_no_anomaly(own_labs, tmp_path, words, limit):
    (tmp_path / "gate.toml").write_text(f'limits = ["{limit}"]\n{GATE}')
    views, code = views_of(*words, *(("--seed", "1") if "drill" in words else ()))
    assert code == views[-1]["exit_code"] == ExitCode.ANOMALY
    assert (limit in views[-1]["step"], "anomaly" in views[-1]["step"], views[-1]["result"]) == (True, False, None)


@pytest.mark.long
def test_the_page_of_a_simulated_search_gets_its_end(own_labs):
    views, code = views_of("explore", "bank", "--runs", "1", "--seed", "1", "--nemesis", "kill", "--concurrency", "2")
    assert code == views[-1]["exit_code"] == ExitCode.VALID
    assert "valid" in views[-1]["step"]


@pytest.mark.parametrize(
    ("words", "said"),
    [
        ("run bank --port 8000", "--watch"),
        ("drill --watch --dry-run", "--dry-run"),
        ("explore bank --watch --scheduler tcp://127.0.0.1:1", "--scheduler"),
        ("gate missing.toml --watch", "missing.toml"),
    ],
)
def test_options_that_a_page_cannot_serve_are_refused(tmp_path, words, said):
    with contextlib.chdir(tmp_path), pytest.raises(UsageError, match=said):
        invoke(words.split())
