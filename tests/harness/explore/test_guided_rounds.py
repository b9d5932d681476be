"""What steers a search on real servers: rare states, the share of the bank, and a corpus. And the page of a search."""

from collections import Counter
from pathlib import Path

import pytest

from quorumquake.harness.campaigns.loop import Limits, carry_out
from quorumquake.harness.campaigns.tally import write_tally
from quorumquake.harness.cli.search_folders import write_search_report
from quorumquake.harness.config.small_limits import LIMIT_NAMES
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.core.finding import Finding
from quorumquake.harness.core.verdict import Doubt
from quorumquake.harness.explore.rounds import draw, one_round
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.corpus import Corpus
from quorumquake.harness.explore.rounds.deep_run import DeepRun
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.one_round import RoundResult
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sorts.outage import OUTAGES
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.summary import summarise_search
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.run.clusters import without_engine
from tests.support.rounds import plan_round
from tests.support.scripted_worker import Scripted
from tests.support.searches import rounds_text


def search(folder, rounds, fertile="", *, seed=1, machines=1, corpus=None, tally=None):
    """Search stores on which only rounds with the nemesis ``fertile`` reach states of their own."""

    def answer(order):
        own = [f"{seed} {order.number} {number}" for number in range(5) if fertile in order.recipe.nemeses]
        length_s = 200 if order.recipe.workload == "fuzz" else order.length_s
        return RoundResult(Round(order.number, order.recipe, ExitCode.VALID, [], length_s, states=["start", *own]))

    tally = tally or RoundsTally(seed, None, {}, nemeses=usual_nemeses())
    carry_out(Rounds(folder, tally, None, (), corpus), [Scripted(answer) for _ in range(machines)], Limits(rounds))
    return tally


@pytest.fixture
def few_sorts(monkeypatch):
    """For tests that count rounds: each further sort would put its own rounds between them."""
    names = ("bank", "follow-up", "outage", "programs", "focused", "guided")
    monkeypatch.setattr(draw, "SORTS", tuple(sort for sort in draw.SORTS if sort.name in names))


def rounds_with(nemesis, tally):
    return sum(nemesis in round_.recipe.nemeses for round_ in tally.rounds)


def test_a_search_soon_tries_every_workload(tmp_path):
    assert {round_.recipe.workload for round_ in search(tmp_path, 20).rounds} == {
        "bank",
        "table",
        "weak-reads",
        "register",
        "scans",
        "append",
        "raw",
        "fuzz",
        "single requests",
    }


@pytest.mark.parametrize("seed", range(2))
@pytest.mark.usefixtures("few_sorts")
def test_a_search_soon_tries_raw_with_both_api_versions(tmp_path, seed):
    raw = [round_.recipe for round_ in search(tmp_path, 18, seed=seed).rounds if round_.recipe.workload == "raw"]
    assert {recipe.options["api-version"] for recipe in raw[:2]} == {1, 2}


def test_a_search_that_cannot_draw_the_missing_api_version_goes_on(tmp_path):
    tally = RoundsTally(1, None, {"kv-config": "own.toml"}, nemeses=("kill",))
    tally.rounds.append(Round(1, Recipe("raw", 1, options={"api-version": 1}, sort="guided"), ExitCode.VALID))
    later = [round_.recipe for round_ in search(tmp_path, 24, tally=tally).rounds[1:]]
    assert 1 <= sum(recipe.workload == "raw" for recipe in later) <= 4
    assert not any("api-version" in recipe.options for recipe in later)


@pytest.mark.parametrize(
    ("workload", "doubt", "valid", "is_light"),
    [
        ("bank", Doubt.FEW_OPERATIONS, 18, True),
        ("bank", Doubt.FEW_OPERATIONS, 19, False),
        ("scans", Doubt.FEW_OPERATIONS, 0, False),
        ("bank", Doubt.FAULTS_UNVERIFIED, 0, False),
    ],
)
def test_a_workload_gets_light_rounds_while_it_starves_too_often(tmp_path, workload, doubt, valid, is_light):
    tally = RoundsTally(1, "bank", {}, nemeses=("kill", "raft", "churn"))
    unknown = Round(
        1, Recipe(workload, 1, sort="guided"), ExitCode.UNKNOWN, [Finding("unknown", "coverage", "", doubts=(doubt,))]
    )
    Corpus(tmp_path).save(Path("yesterday"), [unknown])
    tally.rounds += [Round(2, Recipe("bank", 1, sort="guided"), ExitCode.VALID)] * valid
    drawn = [draw_next(tally, corpus=Corpus(tmp_path).rounds) for _ in range(10)]
    loads = {(r.options["replicas"], r.options["change-feed"], r.workload_options["accounts"]) for r in drawn}
    assert (loads == {(3, False, 20)}) == is_light
    assert any(len(recipe.nemeses) == 3 for recipe in drawn) != is_light
    assert {name for recipe in drawn for name in recipe.nemeses} == set(tally.nemeses)


@pytest.mark.long
def test_a_search_soon_tries_nearly_every_nemesis(tmp_path):
    tallies = [search(tmp_path, 30, seed=seed) for seed in range(5)]
    untried = Counter(name for tally in tallies for name in usual_nemeses() if not rounds_with(name, tally))
    assert untried.total() <= 2 * len(tallies)
    assert len(tallies) not in untried.values()


@pytest.mark.parametrize("machines", [1, 8])
def test_the_bank_has_a_quarter_of_the_time_also_on_many_machines(tmp_path, machines):
    rounds = search(tmp_path, 24, machines=machines).rounds
    for end in range(8, 25):
        bank_s = sum(round_.testing_s for round_ in rounds[:end] if round_.recipe.workload == "bank")
        assert (0.25 if machines == 1 else 0.2) <= bank_s / sum(round_.testing_s for round_ in rounds[:end]) < 0.6


@pytest.mark.parametrize("nemeses", [usual_nemeses(), ("kill",)])
@pytest.mark.usefixtures("few_sorts")
def test_outages_leave_the_bank_its_share_and_a_bank_that_cannot_start_leaves_them_theirs(nemeses):
    tally = RoundsTally(1, None, {}, nemeses=(*nemeses, "outage"), themes={"outage": tuple(OUTAGES)})
    for number in range(16):
        recipe = draw_next(tally)
        tally.rounds.append(Round(number, recipe, ExitCode.UNKNOWN, testing_s=90 * (recipe.workload != "bank")))
    assert 4 <= sum(round_.recipe.workload == "bank" for round_ in tally.rounds) <= 10
    assert rounds_with("outage", tally) >= 2


def test_raw_gets_only_faults_that_need_no_transaction(tmp_path, monkeypatch):
    monkeypatch.setattr("quorumquake.cluster.tikv_in_docker.cluster.engine_answers", lambda: False)
    tally = search(tmp_path, 15, tally=RoundsTally(1, "raw", {}, nemeses=usual_nemeses()))
    with without_engine(lambda _: None):
        for round_ in tally.rounds:
            spec = plan_round(RoundOrder(1, round_.recipe, 90, {"client": "client-go"}), str(tmp_path)).spec
            assert "requests" not in spec.nemesis


@pytest.mark.parametrize(("given", "nemeses"), [({"commit": "async"}, ("kill",)), ({}, ("requests",))])
def test_raw_is_not_drawn_for_a_user_who_asks_for_transactions(tmp_path, given, nemeses):
    tally = search(tmp_path, 12, tally=RoundsTally(1, None, given, nemeses=nemeses))
    assert "raw" not in {round_.recipe.workload for round_ in tally.rounds}


def limits_in(tally):
    return {
        name for round_ in tally.rounds for name in round_.recipe.options.get("small-limits", "").split(",") if name
    }


def test_a_search_tries_every_limit_and_programs_with_and_without_faults(tmp_path):
    tally = search(tmp_path, 60)
    assert limits_in(tally) == set(LIMIT_NAMES)
    assert {bool(round_.recipe.nemeses) for round_ in tally.rounds if round_.recipe.workload == "fuzz"} == {False, True}


@pytest.mark.parametrize("given", [{"kv-config": "own.toml"}, {"small-limits": None}])
def test_no_drawn_limit_overrides_the_user(tmp_path, given):
    assert not limits_in(search(tmp_path, 12, tally=RoundsTally(1, None, given, nemeses=("kill",))))


@pytest.mark.parametrize(
    ("has", "given", "draws"), [(True, {}, True), (False, {}, False), (True, {"nemesis": ["kill"]}, False)]
)
def test_a_search_finds_out_that_its_build_has_failpoints(tmp_path, has, given, draws):
    def answer(order):
        return RoundResult(Round(order.number, order.recipe, ExitCode.VALID, [], 90, has_failpoints=has))

    tally = RoundsTally(1, "bank", given, nemeses=("kill",))
    carry_out(Rounds(tmp_path, tally, None, ()), [Scripted(answer)], Limits(4))
    assert bool(rounds_with("failpoints", tally)) == draws

    tally.nemeses = ("kill",)  # --resume surveys the machines again
    Rounds(tmp_path, tally, None, ())
    assert ("failpoints" in tally.nemeses) == draws


def test_a_tally_stops_storing_a_common_state(tmp_path):
    tally = search(tmp_path, 12)
    assert Counter(state for round_ in tally.rounds for state in round_.states) == {"start": 4}


def test_a_corpus_teaches_the_next_search(tmp_path):
    first, second, corpus = (tmp_path / name for name in ("first", "second", "corpus"))
    first.mkdir()
    second.mkdir()
    search(first, 60, "pause", corpus=Corpus(corpus))
    taught = search(second, 10, seed=2, corpus=Corpus(corpus))
    assert rounds_with("pause", taught) >= rounds_with("pause", search(second, 10, seed=2)) + 2
    assert [len(Corpus(corpus, continued).rounds) for continued in (None, first)] == [70, 10]


def test_a_corpus_cannot_name_code_or_options(tmp_path):
    foreign = [
        Recipe(name, 1, ("stale-lease",), {"driver": "./run", "locks": "x"}, sort="guided")
        for name in ("bank", "a.py:B") * 3
    ]
    rounds = [Round(at, recipe, ExitCode.VALID, states=[str(at)]) for at, recipe in enumerate(foreign)]
    Corpus(tmp_path).save(tmp_path / "foreign", rounds)
    drawn = str(search(tmp_path, 20, corpus=Corpus(tmp_path)).rounds)
    assert not [word for word in ("a.py", "driver", "stale-lease", "'x'") if word in drawn]


@pytest.mark.parametrize("content", ["", '{"rounds": [], "schema_version": 99}'])
def test_a_damaged_file_of_a_corpus_is_named_and_kept(tmp_path, capsys, content):
    file = tmp_path / "old.states.json"
    file.write_text(content)
    assert Corpus(tmp_path).rounds == []
    assert file.name in "".join(capsys.readouterr().err.split())
    with pytest.raises(UsageError, match="--corpus needs a writable folder"):
        Corpus(file)
    assert file.read_text() == content


@pytest.mark.parametrize(("last", "words"), [("a", "added nothing to the 2 states"), ("c", "added 1 of 3 states")])
def test_the_page_has_the_findings_and_then_the_new_states(tmp_path, last, words):
    rounds = [
        Round(at, Recipe("bank", 1, sort="guided"), ExitCode.VALID, [], 90, states=[state])
        for at, state in enumerate("abababa" + last, 1)
    ]
    rounds[2].code, rounds[2].findings = ExitCode.ANOMALY, [Finding("stale-read", "", "a read is old")]
    tally = RoundsTally(1, None, {}, rounds=rounds)
    write_tally(tmp_path, tally)
    page = write_search_report(tmp_path).read_text()
    assert page.index("a read is old") < page.index(words)
    assert words in " ".join(rounds_text(summarise_search(tmp_path, tally, ExitCode.ANOMALY), details=True).split())


def test_a_round_keeps_its_finding_and_its_folder_if_its_states_cannot_be_read(tmp_path, monkeypatch, capsys):
    finding = Finding("lost-update", "lost-update", "An update was lost.")

    def run_workload(_sort, order, scratch):
        (folder := Path(scratch, "bank", "20260101T000000Z-seed1")).mkdir(parents=True)
        (folder / "history.jsonl").touch()
        return Round(order.number, order.recipe, ExitCode.ANOMALY, [finding])

    monkeypatch.setattr(DeepRun, "run", run_workload)
    monkeypatch.setattr(one_round, "recorded_states", lambda _: 1 / 0)
    result = one_round.run_round(
        RoundOrder(1, Recipe("bank", 1, ("kill",), sort="guided"), 90, {}, scratch=str(tmp_path))
    )
    assert result.ended.findings == [finding]
    assert b"history.jsonl" in result.archive
    assert "ZeroDivisionError" in capsys.readouterr().err
