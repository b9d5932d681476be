"""The command ``drill``, its table in a gate, and ``report`` and ``compare`` on its folders."""

import json
import shutil
import xml.etree.ElementTree as ET

import pytest

from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME
from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.drill import command
from quorumquake.harness.drill.in_gate import Drills
from quorumquake.harness.drill.plan import PlannedDrill
from quorumquake.harness.gate.command import _drills, read_gate, run_gate
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.drill.table import Service, Table
from quorumquake.harness.run.clusters import without_engine
from quorumquake.reports.campaigns.trial import RunOutcome
from tests.harness.drill.cases import repeat, row, run_sides
from tests.support.forked import quorumquake

SHORT = ("--only", "store-dies", "--failure-time", "3s", "--payments", "3")


def cases(file):
    """Return the tags of the problems of each test in a JUnit file."""
    suite = ET.parse(file).findall("testcase")
    return {case.get("name"): [child.tag for child in case if child.get("message")] for case in suite}


@pytest.mark.parametrize(
    ("words", "named"),
    [
        (["--only", "store-die"], "store-dies"),
        (["--only", "none"], "only"),
        (["--limit", "recovery < 3s"], "recovery"),
        (["--limit", "kill: down < 3s"], "limit .* 'kill'"),
        (["--repeat", "0"], "--repeat"),
        (["--tick-ms", "500"], "--cluster docker"),
        (["--dry-run", "--junit", "junit.xml"], "--junit"),
    ],
)
def test_a_mistake_is_refused_before_any_folder_is_made(tmp_path, monkeypatch, words, named):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(UsageError, match=named):
        invoke(["drill", *words])
    assert not list(tmp_path.iterdir())


def test_a_dry_run_names_the_failures_and_a_limit_that_will_be_unknown(tmp_path, capsys):
    assert invoke(["drill", "--dry-run", "--limit", "zone-lost: down < 9s", "--out", str(tmp_path)]) == ExitCode.VALID
    printed = capsys.readouterr()
    assert "store-dies" in printed.out
    assert "zone-lost: down < 9s" in printed.err
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize(
    ("text", "named"),
    [
        ("[drill]\nrepeats = 2", "'repeat'"),
        ("[drill]\nlimits = 'down < 3s'", "list"),
        ("[drill]\nlimits = ['p99 < 3s']", "p99"),
        ("[drill]\nonly = []", "only"),
        ("[drill]\nscenario = 'a.toml'", "list of files"),
        ("[drill]\nscenario = ['missing.toml']", "missing.toml"),
        ("limits = ['p99 < 3s']\n[drill]", r"below \[drill\]"),
        ("seeds = '1'", "workloads"),
    ],
)
def test_a_wrong_table_of_a_gate_is_refused(tmp_path, text, named):
    (tmp_path / "gate.toml").write_text(f"{text}\n[options]\ncluster = 'sim'")
    with pytest.raises(UsageError, match=named):
        run_gate(tmp_path / "gate.toml", {"out": str(tmp_path / "runs")}, None)
    assert not (tmp_path / "runs").exists()


def test_a_gate_has_a_drill_for_each_version_and_one_for_the_upgrade(tmp_path):
    (tmp_path / "gate.toml").write_text("""
        versions = ["v8.5.3", "v8.5.4"]
        upgrade = true
        options = { cluster = "docker", deep = true, tick-ms = 500 }
        drill = { repeat = 2, limits = ["lost <= 0", "pd-dies: down < 9s", "upgrade: down < 9s"] }
    """)
    with without_engine(print):
        drills = _drills(read_gate(tmp_path / "gate.toml"), 4, {})
    assert [(drill.first.out, drill.first.drill, [limit.failure for limit in drill.limits]) for drill in drills] == [
        ("runs/v8.5.3", ("all",), ["", "pd-dies"]),
        ("runs/v8.5.4", ("all",), ["", "pd-dies"]),
        ("runs/v8.5.3-to-v8.5.4", ("upgrade",), ["", "upgrade"]),
    ]
    runs = [(spec.seed, spec.deep, spec.docker.tick_ms) for spec in drills[0].specs.values()]
    assert runs == [(4, False, 500), (5, False, 500)]


def test_a_gate_finds_the_rows_beside_its_file_and_limits_them_for_each_version(tmp_path):
    (tmp_path / "brief.toml").write_text('scenario = 1\nfaults = [{ kind = "kill", on = "kv1", for = "5s" }]')
    (tmp_path / "gate.toml").write_text("""
        versions = ["v8.5.3", "v8.5.4"]
        upgrade = true
        options = { cluster = "docker" }
        drill = { only = ["upgrade"], scenario = ["brief.toml"], limits = ["brief: down < 9s"] }
    """)
    with without_engine(print):
        drills = _drills(read_gate(tmp_path / "gate.toml"), 4, {})
    assert [(drill.first.drill, len(drill.first.rows), len(drill.limits)) for drill in drills] == [
        *[(("brief",), 1, 1)] * 2,
        (("upgrade",), 0, 0),
    ]


def test_a_repeat_with_a_disaster_is_one_repetition_of_a_gate(tmp_path, capsys):
    (tmp_path / "gate.toml").write_text("""
        options = { cluster = "docker" }
        drill = { only = ["store-dies", "majority-lost"], repeat = 2 }
    """)
    with without_engine(lambda _: None):
        drills = _drills(read_gate(tmp_path / "gate.toml"), 4, {})
    part = Drills("gate.toml", drills)
    repetitions = [[(spec.seed, *spec.drill) for spec in specs.values()] for specs in part.repetitions]
    assert repetitions == [[(seed, "store-dies"), (seed, "majority-lost")] for seed in (4, 5)]
    part.announce()
    assert "2 repeats" in " ".join("".join(capsys.readouterr()).split())


def test_repeats_that_an_interruption_prevented_are_no_runs_and_no_pass(tmp_path, monkeypatch):
    monkeypatch.setattr("quorumquake.harness.drill.result.table_of", lambda _: repeat(row()).table)
    planned = PlannedDrill({"repeat": 3, "out": str(tmp_path)}, [])
    valid = RunOutcome(ExitCode.VALID, str(planned.open_folder() / "run"), "", "")
    result = planned.conclude(dict(zip(planned.specs, [valid, INTERRUPTED_OUTCOME, INTERRUPTED_OUTCOME], strict=True)))
    assert (result.code, len(result.repeats), result.rows[0].state) == (ExitCode.INTERRUPTED, 1, "measured")
    assert planned.conclude(dict.fromkeys(planned.specs, INTERRUPTED_OUTCOME)).code == ExitCode.INTERRUPTED


@pytest.mark.long
def test_a_drill_is_repeated_limited_reported_and_compared(tmp_path):
    words = ("--seed", 5, "--repeat", 2, "--limit", "lost <= 0", "--limit", "store-dies: down < 1ms")
    words += ("--markdown", "new/summary.md", "--name", "Monday")
    done = quorumquake("drill", *SHORT, *words, "--format", "json", "--junit", "junit.xml", cwd=tmp_path)
    assert done.returncode == ExitCode.ANOMALY, done.stderr
    result = json.loads(done.stdout)
    assert [(repeat["seed"], repeat["verdict"]) for repeat in result["repeats"]] == [(5, "valid"), (6, "valid")]
    assert [limit["verdict"] for limit in result["limits"]] == ["holds", "broken"]
    assert json.loads((tmp_path / "runs/drill/latest/drill.json").read_text()) == result
    assert cases(tmp_path / "junit.xml")["drill: store-dies"] == ["failure"]
    summary = (tmp_path / "new/summary.md").read_text()
    assert all(words in summary for words in ("Writes down", "is broken, missed by", "simulation", "Name: Monday"))
    assert (result["facts"]["name"], "--name" in result["settings"]) == ("Monday", False)

    moved = shutil.move(tmp_path / result["folder"], tmp_path / "moved")
    (moved / "report.html").unlink()
    assert quorumquake("report", moved).stdout.strip() == str(moved / "report.html")
    assert "down &lt; 1ms" in (moved / "report.html").read_text()
    first, second = (moved / repeat["folder"] for repeat in result["repeats"])
    assert quorumquake("report", first).returncode == ExitCode.VALID
    assert (first / "drill.html").is_file()

    compared = quorumquake("compare", first, second, "--format", "json", "--out", tmp_path / "page.html")
    assert compared.returncode == ExitCode.UNKNOWN
    assert json.loads(compared.stdout)["rows"][0]["columns"]["failed"]["judgement"] == "more-repeats"
    assert (tmp_path / "page.html").is_file()
    for other in (first, tmp_path / "runs"):  # a run of the same drill, and no drill
        assert quorumquake("compare", moved, other).returncode == ExitCode.USAGE


@pytest.mark.long
def test_a_gate_keeps_its_budget_and_its_own_limits_apart_from_the_drill(tmp_path):
    (tmp_path / "gate.toml").write_text("""
        workloads = ["register"]
        nemesis = ["none"]
        budget = "1ms"
        limits = ["p99 < 200ms"]
        options = { cluster = "sim", time-limit = "3s", rate = 30 }
        [drill]
        only = ["store-dies"]
        repeat = 3
        payments = 3
        failure-time = "3s"
        limits = ["pd-dies: down < 1m"]
    """)
    done = quorumquake("gate", "gate.toml", "--junit", "junit.xml", "--markdown", "summary.md", cwd=tmp_path)
    assert done.returncode == ExitCode.UNKNOWN, done.stderr
    for text in (done.stdout, (tmp_path / "summary.md").read_text()):
        assert "s to spare" in text
    assert "store-dies" in done.stdout
    assert "1 of 3 repeats" in done.stdout
    assert cases(tmp_path / "junit.xml") == {
        "register, none, seed 1": [],
        "drill, seed 1": [],
        "budget": ["error"],
        **{f"{run}, seed {seed}": ["skipped"] for run in ("register, none", "drill") for seed in (2, 3)},
        "drill": ["error"],
        "drill: store-dies": [],
    }


@pytest.mark.long
def test_a_dry_run_promises_no_time_for_a_preload(capsys):
    words = ["--cluster", "docker", "--client", "client-go", "--only", "pd-dies", "--preload", "1T,20000-regions"]
    assert invoke(["drill", "--dry-run", *words]) == ExitCode.VALID
    printed = "".join(capsys.readouterr())
    assert "time to preload" in printed
    assert "about 2 min" not in printed


def test_no_run_follows_a_dead_baseline(tmp_path, monkeypatch):
    dead = Table(20, [], Service(600, 598, 0, None, None), is_overloaded=True)
    monkeypatch.setattr(command, "table_of", lambda _: dead)
    planned = PlannedDrill({"cluster": "docker", "client": "client-go", "repeat": 3, "out": str(tmp_path)}, [])
    begun, outcomes = run_sides([planned], lambda _: RunOutcome(ExitCode.UNKNOWN, str(tmp_path), "", ""), monkeypatch)
    assert (len(begun), len(outcomes), outcomes["drill"].code) == (1, 2, ExitCode.UNKNOWN)


def test_real_runs_show_their_own_progress_and_only_the_first_keeps_its_data(tmp_path, monkeypatch, capsys):
    RunFolder(tmp_path).data.mkdir()
    planned = PlannedDrill({"cluster": "docker", "client": "client-go", "repeat": 3, "out": str(tmp_path)}, [])
    begun, _ = run_sides([planned], lambda _: RunOutcome(ExitCode.ANOMALY, str(tmp_path), "", ""), monkeypatch)
    assert [spec.no_keep_data for spec in begun] == [False, True, True]
    assert [line[:13] for line in capsys.readouterr().err.splitlines()] == ["repeat 1 of 3", "repeat 2 of 3"]


@pytest.mark.long
def test_check_takes_a_drill_and_updates_it_after_a_run_has_changed(tmp_path):
    assert quorumquake("drill", *SHORT, "--seed", 5, cwd=tmp_path).returncode == ExitCode.VALID
    folder = tmp_path / "runs/drill/latest"
    checked = quorumquake("check", folder)
    assert checked.returncode == ExitCode.VALID, checked.stderr
    assert "store-dies" in checked.stdout
    run = folder / "payments/latest"
    (run / "drill.jsonl").write_text("damaged\n")
    (run / "results.json").unlink()
    assert quorumquake("check", run, "--save").returncode == ExitCode.UNKNOWN
    assert json.loads((folder / "drill.json").read_text())["code"] == ExitCode.UNKNOWN
    assert "No acknowledged payment was lost" not in (folder / "report.html").read_text()
