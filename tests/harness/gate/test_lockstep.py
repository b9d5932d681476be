"""A gate sends the same single requests to two versions, and ``compare`` lists what has changed."""

import contextlib
import json
import re
import xml.etree.ElementTree as ET
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

import pytest

from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.compare import command as compare
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.gate.command import ATTEMPTS
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.plan import make_spec
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.compare.result import ComparedRun, Side
from quorumquake.reports.words.known import draft_entry
from tests.support.request_results import BROKEN, BROKEN_BY_OTHER, CHANGED, made_up_searches
from tests.support.suites import PROCESSES

GATE = """
workloads = ["bank"]
nemesis = ["none"]
versions = ["v8.1.2", "v8.5.3", "v8.5.4"]
seeds = "4-5"
[options]
cluster = "docker"
"""
SIGNATURE = "change in KvGet ttl"

pytestmark = pytest.mark.usefixtures("assumed_engine")


def crashes(*nodes):
    """Return the fields of a search in which these servers had the same panic."""
    facts = [Facts.of_crash(node, '[FATAL] ["no lock"]') for node in nodes]
    return {"crashes": [f"{node} crashed" for node in nodes], "crash_facts": facts}


@pytest.fixture(autouse=True)
def _valid_runs(tmp_path, monkeypatch):
    """Replace the runs, so that only the search in lockstep decides a verdict."""

    def run(trial):
        folder = RunFolder.create(Path(trial.spec.out), "bank", f"seed{trial.spec.seed}")
        folder.spec.write_text("{}")
        return RunOutcome(ExitCode.VALID, str(folder.path), "Valid", "")

    def read_spec(folder):
        return make_spec("bank", cluster="docker", nemesis="none", version=folder.path.parent.parent.name)

    def read_side(path, *_):
        return Side(path, {}, [ComparedRun("", "bank", seed, "valid", [], {"p50": 1.0}, "") for seed in range(9)])

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(RunTrial, "carry_out", run)
    monkeypatch.setattr(PROCESSES, lambda **_: contextlib.nullcontext(ThreadPoolExecutor(1)))
    monkeypatch.setattr(compare, "read_spec", read_spec)
    monkeypatch.setattr(compare, "_read_side", read_side)
    entry = draft_entry("change", SIGNATURE).replace('link = ""', 'link = "https://example.org/1"')
    Path("known.toml").write_text(entry.replace('until = ""', "until = 2999-01-01"))


@pytest.fixture
def call(capsys):
    """Run a command in this process; return its exit code, and its output with single spaces."""

    def command(*words):
        code = guarded(partial(invoke, list(words)))
        out, err = capsys.readouterr()
        return code, " ".join((out or err).split())

    return command


@pytest.fixture
def run_gate(call):
    def with_table(table="", *words, text=GATE):
        Path("gate.toml").write_text(f"{text}\n[lockstep]\n{table}")
        return call("gate", "gate.toml", *words)

    return with_table


def compared(call, *words):
    code, text = call("compare", "runs/v8.1.2", "runs/v8.5.4", "--format", "json", *words)
    return code, json.loads(text)


def test_the_last_version_meets_the_first_once_with_the_servers_of_the_runs(monkeypatch, run_gate):
    specs = made_up_searches(monkeypatch)
    options = 'kv-image = "my/tikv"\ntime-limit = "3m"\nsmall-limits = "all"\napi-version = 2\nreplicas = 3'
    code, text = run_gate('time-limit = "20s"', "--format", "json", text=GATE + options)
    *runs, search = json.loads(text)
    assert (code, len(runs), search["name"]) == (ExitCode.VALID, 6, "lockstep, v8.5.4 against v8.1.2")
    [spec] = specs
    assert (spec.seed, spec.time_limit_s, spec.out, spec.keyspace) == (4, 20, "runs/v8.5.4", "DEFAULT")
    assert (spec.docker.kv_image, spec.docker.pd, spec.docker.kv, spec.docker.small_limits) == ("my/tikv", 1, 3, None)


def test_a_gate_without_the_table_has_no_search(monkeypatch, call):
    specs = made_up_searches(monkeypatch)
    Path("gate.toml").write_text(GATE)
    assert (call("gate", "gate.toml")[0], specs) == (ExitCode.VALID, [])
    assert compared(call)[1]["lockstep"] is None


@pytest.mark.parametrize(
    ("table", "text", "named"),
    [
        ("", GATE.replace('"v8.1.2", "v8.5.3", ', ""), "versions"),
        ("", GATE.replace("v8.1.2", "v8.5.4"), "versions"),
        ("", GATE.replace('"docker"', '"sim"'), "docker"),
        ("", GATE + 'subnet = "198.18.0.0/29"\npd = 1\nkv = 3', "subnet"),
        ('chnages = "fail"', GATE, "changes"),
        ('changes = "never"', GATE, "report"),
        ('time-limit = "soon"', GATE, "time-limit"),
        ('without = ["flashbak"]', GATE, "flashback"),
        ('with = ["get"]', GATE, "get"),
        ('keyspace = "a b"', GATE, "keyspace"),
    ],
)
def test_a_mistake_is_refused_before_the_first_run(run_gate, table, text, named):
    code, said = run_gate(table, text=text)
    assert code == ExitCode.USAGE
    assert "gate.toml" in said
    assert named in said
    assert not Path("runs").exists()


@pytest.mark.parametrize(
    ("found", "table", "words", "code", "tags"),
    [
        (CHANGED, "", (), ExitCode.VALID, ["system-out", "skipped"]),
        (CHANGED, 'changes = "fail"', (), ExitCode.ANOMALY, ["failure"]),
        (CHANGED, 'changes = "fail"', ("--known", "known.toml"), ExitCode.VALID, ["skipped"]),
        (BROKEN, "", (), ExitCode.ANOMALY, ["failure"]),
    ],
)
def test_a_change_fails_the_gate_only_on_request(monkeypatch, run_gate, *, found, table, words, code, tags):
    made_up_searches(monkeypatch, [found])
    ended, text = run_gate(table, "--junit", "junit.xml", *words)
    assert (ended, [element.tag for element in ET.parse("junit.xml").iterfind("testcase/*")]) == (code, tags)
    assert ("accepted" if words else SIGNATURE if found is CHANGED else found.rule) in text
    assert "broken rule" not in Path("junit.xml").read_text()


def test_a_search_whose_environment_fails_is_repeated_and_decides_nothing(monkeypatch, run_gate, call):
    specs = made_up_searches(monkeypatch, failure="no space left")
    assert (run_gate()[0], len(specs)) == (ExitCode.ENVIRONMENT, ATTEMPTS)
    code, comparison = compared(call)
    assert code == ExitCode.UNKNOWN
    assert "no space left" in comparison["undecided"][0]


def test_the_index_of_the_gate_has_the_search(monkeypatch, run_gate, call):
    made_up_searches(monkeypatch, [CHANGED])
    run_gate('changes = "fail"')
    page = Path(call("report", "runs")[1]).read_text()
    assert "1 of 7 runs" in page
    assert (Path("runs") / re.search(r'href="(v8.5.4/fuzz/.*?)"', page)[1]).is_file()


def test_compare_lists_a_change_with_a_link_to_its_table(monkeypatch, run_gate, call):
    made_up_searches(monkeypatch, [CHANGED])
    run_gate()
    run_gate()
    code, text = call("compare", "runs/v8.1.2", "runs/v8.5.4", "--out", "page.html")
    page = Path("page.html").read_text()
    assert code == ExitCode.VALID
    for shown in (text, page):
        assert [shown.count(fact) for fact in (SIGNATURE, "1 in A", "2 in B", "80 programs")] == [1] * 4
    report, anchor = re.search(r'href="\./(runs/v8.5.4/fuzz/.*?)#(.*?)"', page).groups()
    assert f'id="{anchor}"' in Path(report).read_text()


@pytest.mark.parametrize(
    ("search", "table", "broken_by", "is_worse"),
    [
        ({"violations": [CHANGED]}, "", "", False),
        ({"violations": [CHANGED]}, 'changes = "fail"', "", True),
        ({"violations": [BROKEN]}, "", "B", True),
        ({"violations": [BROKEN], "in_both": True}, "", "A and B", False),
        ({"violations": [BROKEN_BY_OTHER]}, "", "A", False),
        (crashes("kv1"), "", "B", True),
        (crashes("kv1 of --against"), "", "A", False),
        (crashes("kv1", "kv1 of --against"), "", "A and B", False),
    ],
)
def test_b_is_worse_only_for_its_own_faults(monkeypatch, run_gate, call, *, search, table, broken_by, is_worse):
    made_up_searches(monkeypatch, **search)
    run_gate(table)
    code, comparison = compared(call)
    [finding] = comparison["lockstep"]["findings"]
    assert (finding["broken_by"], finding["is_worse"], code) == (broken_by, is_worse, int(is_worse))


def test_b_does_not_pass_because_a_crashed_at_once(monkeypatch, run_gate, call):
    made_up_searches(monkeypatch, judged=2, **crashes("kv1 of --against"))
    run_gate()
    assert compared(call)[0] == ExitCode.UNKNOWN


def test_compare_accepts_a_change_afterwards(monkeypatch, run_gate, call):
    made_up_searches(monkeypatch, [CHANGED])
    run_gate('changes = "fail"')
    code, comparison = compared(call, "--known", "known.toml")
    assert (code, [finding["accepted"] for finding in comparison["lockstep"]["findings"]]) == (ExitCode.VALID, [True])


def test_compare_leaves_out_a_search_against_another_release(monkeypatch, run_gate, call):
    made_up_searches(monkeypatch, [BROKEN])
    run_gate()
    code, text = call("compare", "runs/v8.5.3", "runs/v8.5.4")
    assert code == ExitCode.VALID
    assert "against pingcap/tikv:v8.1.2" in text
