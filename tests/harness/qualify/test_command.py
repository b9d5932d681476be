"""``qualify``: its plan, its budget, its decision and its page."""

import json
import re
import tomllib
from functools import partial
from pathlib import Path

import pytest

from quorumquake.harness.cli import guarded, invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.records.results import AcceptedAnomaly
from quorumquake.harness.records.shipped import shipped_findings
from tests.support.qualification import Machine

pytestmark = pytest.mark.long

EXAMPLES = Path(__file__).parents[3] / "examples"
TOPOLOGY = ("--topology", str(EXAMPLES / "three-zones.yaml"), "--version", "v8.5.8")
LATEST = Path("runs/qualify/latest")
SHORT = {"guarantees": '["deductions"]', "rows": '["pd-cut-off"]', "past-bugs": "[]", "more-seeds": "1"}
LOST = {"code": ExitCode.ANOMALY, "headline": "Invalid", "summary": "3 transfers were lost"}


@pytest.fixture
def call(tmp_path, monkeypatch, capsys):
    def command(*words):
        code = guarded(lambda: invoke(list(words)))
        return code, *capsys.readouterr()

    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("GITHUB_ACTIONS", raising=False)
    return command


@pytest.fixture
def machine(monkeypatch, virtual_clock, assumed_engine):
    return Machine(monkeypatch, virtual_clock)


@pytest.fixture
def gate(call):
    """Carry out the plan that ``new`` writes, with few further steps and these other values."""

    def with_keys(*words, options=TOPOLOGY, **keys):
        path = Path("qualification.toml")
        path.unlink(missing_ok=True)
        assert call("new", "qualification", *options)[0] == ExitCode.VALID
        text = path.read_text().replace('["schema"]', "[]")
        for key, value in (SHORT | keys).items():
            text = re.sub(rf"(?m)^{key} = .*", f"{key} = {value}", text, count=1)
        path.write_text(text)
        return call("gate", str(path), *words)

    return with_keys


def stored():
    return json.loads((LATEST / "qualification.json").read_text())


def states():
    return {check["topic"]: check["state"] for check in stored()["checks"]}


def first_page():
    return (LATEST / "qualification.html").read_text().partition("<body>")[2].partition('id="steps"')[0]


def doubt(results, **fields):
    results["verdicts"][0] |= {"valid": "unknown", "note": "something", **fields}
    results["exit_code"] = ExitCode.UNKNOWN
    return {"code": ExitCode.UNKNOWN, "headline": "Unknown", "summary": "something"}


@pytest.mark.usefixtures("assumed_engine")
def test_the_dry_run_has_the_core_first_and_keeps_the_lease_of_the_user(call):
    words = ("--from", "v8.5.4", "--budget", "40m", "--limit", "pd-cut-off: down < 20s", "--format", "json")
    code, out, err = call("qualify", *TOPOLOGY, *words, "--dry-run")
    steps = json.loads(out)
    assert code == ExitCode.VALID
    assert [step["topic"] for step in steps if step["is_required"]] == ["deep", "run", "drill", "upgrade"]
    assert all(row in steps[2]["name"] for row in ("store-dies", "pd-dies", "zone-lost", "pd-cut-off"))
    assert {"present", "guarantee", "rows", "past bug", "seed"} <= {step["topic"] for step in steps[4:]}
    assert [step["why_not"] for step in steps if step["name"].startswith("schema")] == [""]
    assert 30 * 60 < sum(step["seconds"] for step in steps if step["fits"]) < 40 * 60
    assert "clock-drift" in err
    assert "added to" not in "".join(line for line in err.splitlines() if "lease" in line)
    assert not Path("runs").exists()


def test_a_release_passes_with_a_page_whose_links_lead_somewhere(gate, machine):
    code, out, _ = gate(**{"from": '"v8.5.4"'})
    assert (code, stored()["decision"], set(states().values())) == (ExitCode.VALID, "passed", {"passed"})
    assert "v8.5.8 passed" in out
    runs = [(spec.workload, spec.docker.tidb, spec.releases) for spec in machine.specs[:5]]
    new, old = ("v8.5.8",), ("v8.5.4",)
    assert runs == [
        ("bank", 0, new),
        ("bank", 2, new),
        ("payments", 2, new),
        ("payments", 2, old + new),
        ("payments", 2, old),
    ]
    page = (LATEST / "qualification.html").read_text()
    assert set(re.findall('href="#([^"]+)"', page)) <= set(re.findall(' id="([^"]+)"', page))
    assert str(EXAMPLES) not in page
    for words in ("sha256:2a66e2885500", "A store dies", "down on v8.5.4", "one machine", "Deploy v8.5.8"):
        assert words in first_page()
    assert "deleted keys back" in first_page()
    assert "TiDB: an old snapshot reads through a new index" in first_page()
    assert "declares sync" not in first_page()
    assert "declares sync" in page
    assert "A store dies" in (LATEST / "qualification.md").read_text()


def test_the_differences_from_the_topology_come_first(gate, machine):
    text = (EXAMPLES / "topology.yaml").read_text().replace("global:", "global:\n  enable_tls: true")
    Path("own.yaml").write_text(text + "cdc_servers:\n  - host: 192.0.2.10\n")
    gate(options=("--topology", "own.yaml"), budget='"1s"')
    differences = first_page().partition("What was tested")[0]
    for words in ("TLS", "TiCDC", "6 stores instead of 9", "storage.block-cache.capacity"):
        assert words in differences
    assert "stale old value" in first_page()


@pytest.mark.parametrize(("minutes", "slowness"), [(5, 1), (16, 1), (16, 3), (24, 1.5), (60, 30)])
def test_the_budget_is_kept_on_any_machine_and_the_result_says_what_ran(gate, machine, minutes, slowness):
    usual = machine.seconds
    machine.seconds = lambda spec: slowness * usual(spec)
    code, _, _ = gate(budget=f'"{minutes}m"')
    checks = stored()["checks"]
    assert machine.clock.now_s <= 60 * minutes
    assert sum(len(check["runs"]) for check in checks) == len(machine.specs)
    assert all(check["needs_s"] > 0 for check in checks if check["state"] != "passed")
    has_core = all(check["state"] == "passed" for check in checks if check["is_required"])
    assert has_core == (slowness < 3 and minutes > 5)
    assert (code, stored()["decision"]) == ((0, "passed") if has_core else (3, "not enough evidence"))
    assert "--resume" in first_page()
    assert ("For a decision" in first_page()) != has_core


def test_a_resumed_qualification_repeats_only_what_has_no_verdict(gate, machine):
    machine.changes = lambda spec, _: {"code": ExitCode.INTERRUPTED} if spec.drill else None
    gate = partial(gate, **{"past-bugs": '["tikv-12046"]'})  # a scenario without a seed
    assert gate()[0] == ExitCode.INTERRUPTED
    machine.changes, machine.specs = lambda *_: None, []
    assert gate("--resume", str(LATEST))[0] == ExitCode.VALID
    assert [spec.workload for spec in machine.specs] == ["payments", "payments"]
    assert set(states().values()) == {"passed"}
    machine.specs = []
    assert gate("--resume", str(LATEST))[0] == ExitCode.VALID
    assert not machine.specs
    assert "A store dies" in first_page()


def test_resuming_neither_forgets_a_failure_nor_mixes_two_releases(gate, machine):
    machine.changes = lambda spec, _: LOST if spec.workload == "withdraw" else None
    assert (gate()[0], machine.specs[-1].workload, states()["seed"]) == (ExitCode.ANOMALY, "withdraw", "not tested")
    machine.changes = lambda *_: None
    assert (gate("--resume", str(LATEST), "--only-new")[0], states()["seed"]) == (ExitCode.ANOMALY, "passed")
    assert "3 transfers were lost" in first_page()
    code, _, err = gate("--resume", str(LATEST), options=(*TOPOLOGY[:3], "v8.5.7"))
    assert (code, "other options" in err) == (ExitCode.USAGE, True)
    (LATEST / "progress.json").write_text("{")
    assert gate("--resume", str(LATEST))[0] == ExitCode.USAGE


def test_an_anomaly_counts_even_if_the_budget_cuts_its_run_off(gate, machine):
    machine.seconds, machine.changes = lambda _: 10_000, lambda *_: LOST
    assert gate(budget='"5m"')[0] == ExitCode.ANOMALY


@pytest.mark.parametrize(
    ("workload", "fields", "expected"),
    [
        ("withdraw", {"shortfall": True}, (ExitCode.VALID, "not tested")),
        ("withdraw", {"checker": "scenario"}, (ExitCode.VALID, "not tested")),
        ("withdraw", {}, (ExitCode.UNKNOWN, "unknown")),
        ("bank", {"shortfall": True}, (ExitCode.UNKNOWN, "passed")),
    ],
)
def test_only_a_further_run_that_did_too_little_is_forgiven(gate, machine, workload, fields, expected):
    machine.changes = lambda spec, results: doubt(results, **fields) if spec.workload == workload else None
    assert (gate()[0], states()["guarantee"]) == expected


@pytest.mark.parametrize(("fields", "runs", "code"), [({"shortfall": True}, 2, 0), ({}, 1, 3)])
def test_a_required_run_is_repeated_at_once_unless_it_saw_something(gate, machine, fields, runs, code):
    machine.changes = lambda _, results: None if machine.specs[1:] else doubt(results, **fields)
    assert gate()[0] == code
    assert [spec.deep for spec in machine.specs[: runs + 1]] == [True] * runs + [False]


def test_the_present_release_decides_nothing_and_a_broken_limit_does(gate, machine):
    machine.changes = lambda spec, _: LOST if spec.releases == ("v8.5.4",) else None
    assert (gate(**{"from": '"v8.5.4"'})[0], states()["present"]) == (ExitCode.VALID, "failed")
    path = Path("qualification.toml")
    path.write_text(path.read_text().replace('"lost <= 0"', '"store-dies: down < 10s"'))
    assert invoke(["gate", str(path), "--resume", str(LATEST)]) == ExitCode.ANOMALY
    assert "down &lt; 10s is broken" in first_page()


def test_a_known_bug_is_named_when_it_fails_and_when_it_is_accepted(gate, machine):
    match = shipped_findings()["read-index-panic"].match(["v8.5.8"])
    found = {**LOST, "findings": [Finding("server-crash", "", "kv1 crashed", recognised=match)]}
    accepted = {"known": [AcceptedAnomaly("server-crash", match.title, match.link, "", count=1)]}
    machine.changes = lambda spec, _: (accepted if spec.only_new else found) if spec.deep else None
    assert gate()[0] == ExitCode.ANOMALY
    assert all(
        words in first_page().partition("differs")[0] for words in ("failed for a known bug", match.title, "--only-new")
    )
    machine.changes, changes = lambda *_: None, machine.changes  # the next attempt does not meet the bug
    code, out, _ = gate("--only-new", "--resume", str(LATEST))
    assert (code, "1 accepted bug" in out) == (ExitCode.VALID, True)
    machine.changes = changes
    code, out, _ = gate("--only-new")
    assert (code, "1 accepted bug" in out) == (ExitCode.VALID, True)
    assert match.title in first_page().partition("differs")[0]


def test_the_files_have_no_command_of_the_user(gate, machine):
    said = "your --verify command (./check --password hunter2) failed"
    machine.changes = lambda spec, _: {**LOST, "summary": said} if spec.verify else None
    assert gate("--verify", "./check --password hunter2")[0] == ExitCode.ANOMALY
    assert [bool(spec.verify) for spec in machine.specs[:3]] == [False, True]
    assert "--verify" in first_page()
    assert not [file for file in LATEST.glob("*.*") if "hunter2" in file.read_text()]


def test_the_page_says_that_an_edited_plan_requires_less(gate, machine):
    assert gate(only='["pd-dies"]', deep="[]")[0] == ExitCode.VALID
    assert all(words in first_page().partition("differs")[0] for words in ("Edited", "zone-lost", "a deep run"))


@pytest.mark.usefixtures("assumed_engine")
@pytest.mark.parametrize(
    ("keys", "named"),
    [
        ({"guarantees": '["deduction"]'}, "deductions"),
        ({"more-seeds": "-1"}, "more-seeds"),
        ({"deep": "[]\ndep = []"}, "dep"),
        ({"seeds": '"1"\nversions = ["v8.5.4"]'}, "version"),
        ({"from": '"a b"'}, "from"),
    ],
)
def test_a_wrong_key_is_refused(gate, keys, named):
    code, _, err = gate("--dry-run", **keys)
    assert (code, named in err) == (ExitCode.USAGE, True)


def test_new_writes_the_options_and_replaces_nothing(call):
    assert call("new", "qualification", "--from", "v8.5.4", "--budget", "40m", *TOPOLOGY)[0] == ExitCode.VALID
    plan = tomllib.loads(Path("qualification.toml").read_text())
    assert (plan["budget"], plan["qualify"]["from"], plan["options"]["version"]) == ("40m", "v8.5.4", "v8.5.8")
    assert call("new", "qualification")[0] == ExitCode.USAGE


@pytest.mark.usefixtures("runs_here")
def test_a_simulation_fails_for_a_planted_bug_and_says_first_that_it_tested_no_tikv(call):
    Path("gate.toml").write_text("""
        workloads = ["bank"]
        nemesis = ["none"]
        options = { cluster = "sim", time-limit = "5s", bug = "skip-write-conflict" }
        qualify = {}
    """)
    code, out, _ = call("gate", "gate.toml", "--junit", "junit.xml")
    assert code == ExitCode.ANOMALY
    assert out.startswith("No TiKV was tested")
    assert "<h1>No TiKV was tested" in first_page()
    assert "Deploy" not in first_page()
    assert "<failure" in Path("junit.xml").read_text()
