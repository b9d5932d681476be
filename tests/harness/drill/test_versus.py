"""``drill --versus``: its plan, its two folders, and its comparison."""

import json
import xml.etree.ElementTree as ET

import pytest

from quorumquake.harness.campaigns.trial import INTERRUPTED_OUTCOME
from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.drill.command import Sides
from quorumquake.harness.drill.in_gate import Drills
from quorumquake.harness.drill.limits import DrillLimit
from quorumquake.harness.drill.versus import conclude_drills, plan_sides
from quorumquake.harness.gate.command import _drills, read_gate
from quorumquake.harness.run.clusters import without_engine
from quorumquake.reports.campaigns.trial import RunOutcome
from tests.harness.drill.cases import repeat, row, run_sides
from tests.support.forked import quorumquake
from tests.support.suites import document_of, runs_junit

TICKS = "tikv.raftstore.raft-election-timeout-ticks"
QUICKER = "pd.lease=2"


def sides(limits=(), **options):
    given = {"only": ("store-dies",), "versus": (QUICKER,), "seed": 1} | options
    return plan_sides(given, [DrillLimit.read(text) for text in limits])


@pytest.mark.parametrize(
    ("words", "named"),
    [
        (["--versus", "lease=2"], "--versus"),
        (["--versus", f"{TICKS}=3"], "side B"),  # the lease would outlast the election
        (["--versus", QUICKER, "--cluster", "docker:kept"], "--versus"),
        (["--versus", QUICKER, "--cluster", "pd://127.0.0.1:1"], "--versus"),
        (["--versus", QUICKER, "--judge", "dwon"], "down"),
    ],
)
def test_a_mistake_in_either_side_is_refused_before_any_folder_is_made(tmp_path, monkeypatch, words, named):
    monkeypatch.chdir(tmp_path)
    with pytest.raises(UsageError, match=named):
        invoke(["drill", "--only", "store-dies", *words])
    assert not list(tmp_path.iterdir())


def test_the_sides_alternate_with_seeds_of_their_own_and_b_adds_to_the_settings_of_a():
    runs = [trial.spec for trial in Sides(sides(set=(f"{TICKS}=10", "pd.lease=3"), repeat=2)).trials.values()]
    of_a, of_b = (f"{TICKS}=10", "pd.lease=3"), (f"{TICKS}=10", QUICKER)
    assert [(spec.seed, spec.set) for spec in runs] == [(1, of_a), (3, of_b), (2, of_a), (4, of_b)]


def test_slower_timers_of_one_side_prolong_the_failures_of_both():
    a, b = sides(versus=(f"{TICKS}=20",), repeat=1)
    assert a.first.failure_time_s == b.first.failure_time_s > 45
    assert sides(repeat=1)[1].first.failure_time_s is None


@pytest.mark.parametrize(("words", "fewest"), [([], 6), (["--judge", "down"], 4)])
def test_the_plan_takes_the_fewest_repeats_for_a_judgement_and_names_them_if_it_has_fewer(capsys, words, fewest):
    def said(*more):
        assert invoke(["drill", "--dry-run", "--only", "store-dies", "--versus", QUICKER, *words, *more]) == 0
        return " ".join(capsys.readouterr().err.split())

    assert f"{fewest} repeats of each side" in (usual := said())
    assert "too few" not in usual
    assert f"--repeat {fewest}" in said("--repeat", str(fewest - 1))


def test_a_file_keeps_its_own_lengths_and_can_bring_no_kept_cluster(tmp_path):
    file = tmp_path / "long.toml"
    file.write_text('scenario = 1\nfaults = [{ kind = "kill", on = "kv1", for = "500s" }]')
    slower = {"scenario": (file,), "versus": (f"{TICKS}=20",), "repeat": 1}
    assert sides(**slower, only=())[0].first.failure_time_s is None
    assert 45 < sides(**slower)[0].first.failure_time_s < 500
    file.write_text(f'cluster = "docker:kept"\n{file.read_text()}')
    with pytest.raises(UsageError, match=r"--versus|--cluster"):
        sides(**slower)


def test_equal_sides_get_a_note():
    assert any("same settings" in note for note in sides(set=(QUICKER,), repeat=1)[1].notes)
    assert not any("same settings" in note for note in sides(repeat=1)[1].notes)


@pytest.fixture
def concluded(tmp_path, monkeypatch):
    """Return the entries of two sides whose made-up runs were down for these seconds. Only ``ended`` runs end."""

    def conclude(down_a, down_b, limits=(), ended=8):
        planned = sides(limits, judge=("down",), out=str(tmp_path))
        tables, outcomes = {}, {}
        for side, down in zip(planned, (down_a, down_b), strict=True):
            folder = side.open_folder()
            for name in side.specs:
                tables[folder / name] = repeat(row(down=(down, down + 1))).table
                outcomes[name] = RunOutcome(ExitCode.VALID, str(folder / name), "", "")
        outcomes |= dict.fromkeys(list(Sides(planned).trials)[ended:], INTERRUPTED_OUTCOME)
        monkeypatch.setattr("quorumquake.harness.drill.result.read_results", lambda run: run.path)
        monkeypatch.setattr("quorumquake.harness.drill.result.table_of", tables.get)
        return conclude_drills(planned, outcomes)

    return conclude


@pytest.mark.parametrize(
    ("case", "code", "words"),
    [
        ((18, 7), ExitCode.VALID, "B is better in store-dies (down)"),
        ((7, 18), ExitCode.ANOMALY, "B is worse in store-dies (down)"),
        ((18, 7, ["down < 10s"]), ExitCode.ANOMALY, "Side A: A limit was broken"),
        ((18, 7, (), 3), ExitCode.INTERRUPTED, "interrupted"),
        ((18, 7, (), 1), ExitCode.INTERRUPTED, "interrupted"),
    ],
)
def test_the_worst_of_both_sides_and_their_comparison_decides(concluded, case, code, words):
    entries = concluded(*case)
    entry = entries["drill, B against A"]
    assert (entry.code, words in entry.headline) == (code, True)
    assert entry.verdict != "anomaly"
    assert document_of(entries).headline.startswith("0 runs")
    assert entry.clause() in entry.headline
    assert "Unknown: " not in entry.headline
    is_worse = ET.fromstring(runs_junit(entries)).find("testcase[@classname='quorumquake.versus']/failure") is not None
    assert is_worse == ("worse" in words)


@pytest.mark.long
@pytest.mark.parametrize("code", [ExitCode.USAGE, ExitCode.ENVIRONMENT])
def test_no_run_follows_a_setting_that_only_a_started_server_refuses(tmp_path, monkeypatch, code):
    with without_engine(lambda _: None):
        planned = sides(cluster="docker", client="client-go", out=str(tmp_path))
    begun, _ = run_sides(
        planned, lambda spec: RunOutcome(code if spec.set else ExitCode.VALID, "", "", ""), monkeypatch
    )
    assert [spec.seed for spec in begun] == [1, 7]


def test_a_gate_has_both_sides_in_each_repetition(tmp_path):
    (tmp_path / "gate.toml").write_text(f"""
        options = {{ cluster = "sim" }}
        drill = {{ only = ["store-dies"], versus = ["{QUICKER}"], judge = ["down"] }}
    """)
    rounds = Drills("gate.toml", _drills(read_gate(tmp_path / "gate.toml"), 1, {})).repetitions
    assert [[spec.set for spec in specs.values()] for specs in rounds] == [[(), (QUICKER,)]] * 4


@pytest.mark.long
def test_a_quicker_election_is_better_and_compare_says_the_same(tmp_path):
    words = ("--only", "store-dies", "--failure-time", "10s", "--payments", "2", "--judge", "down", "--seed", 1)
    settings = ("--versus", f"{TICKS}=3", "--versus", "tikv.raftstore.raft-store-max-leader-lease=2s")
    done = quorumquake("drill", *words, *settings, "--junit", "junit.xml", cwd=tmp_path)
    assert (done.returncode, done.stdout[:11]) == (ExitCode.VALID, "B is better"), done.stdout + done.stderr
    a, b = (tmp_path / f"runs/{side}/drill/latest" for side in "ab")
    assert "B is better" in (b / "comparison.html").read_text()
    judgement = ET.parse(tmp_path / "junit.xml").find("testcase[@classname='quorumquake.versus']//*[@name='down']")
    assert judgement.get("value") == "better"
    again = json.loads(quorumquake("compare", a, b, "--format", "json").stdout)
    assert again["rows"] == json.loads((b / "comparison.json").read_text())["rows"]
