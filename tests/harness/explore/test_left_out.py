"""A search with ``--only-new`` proves each known bug that it can draw, or leaves its trigger out and says so."""

import json
from types import SimpleNamespace

import msgspec
import pytest

from quorumquake.checkers.shipped.programs import PROVABLE
from quorumquake.checkers.shipped.runs import acceptable_findings
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.facts import Facts
from quorumquake.harness.explore.rounds import one_round
from quorumquake.harness.explore.rounds.choices import usual_nemeses
from quorumquake.harness.explore.rounds.draw import draw_next
from quorumquake.harness.explore.rounds.left_out import TRIGGERS, leave_out_triggers, without_triggers
from quorumquake.harness.explore.rounds.order import RoundOrder
from quorumquake.harness.explore.rounds.sorts.outage import OUTAGES
from quorumquake.harness.explore.rounds.sorts.programs import FUZZ
from quorumquake.harness.explore.rounds.source import Rounds
from quorumquake.harness.explore.rounds.summary import summarise_search
from quorumquake.harness.explore.rounds.tally import Recipe, Round, RoundsTally
from quorumquake.harness.fuzz.trial import ProgramTrial
from quorumquake.harness.records.drill.disasters import DISASTERS
from quorumquake.harness.records.fuzz.steps import KINDS
from quorumquake.harness.records.shipped import shipped_findings
from quorumquake.reports.fuzz.result import FuzzResult
from quorumquake.reports.terminal.console import as_json
from tests.support.searches import rounds_page, rounds_text


@pytest.mark.parametrize("finding", shipped_findings().values(), ids=shipped_findings())
def test_each_bug_that_a_search_can_draw_has_a_proof_or_is_left_out(finding):
    assert bool(finding.drawn_in) != bool(finding.not_drawn), "say where a search can draw it, or why it cannot"
    proved = {"runs": acceptable_findings(), "programs": PROVABLE}
    left_out = {trials for trigger in TRIGGERS if trigger.finding == finding.id for trials in trigger.trials}
    assert [trials for trials in finding.drawn_in if finding.id not in proved[trials] and trials not in left_out] == []


def test_triggers_name_what_exists():
    for trigger in TRIGGERS:
        assert set(trigger.trials) <= set(shipped_findings()[trigger.finding].drawn_in)
        assert set(trigger.steps) <= KINDS
        assert trigger.theme in ("", "backups", *OUTAGES, *DISASTERS)


def search(version, workload=None, rounds=60, **given):
    """Return the tally of a search whose rounds were all valid, and its first sentences."""
    given = {"version": version, "only-new": True} | {name.replace("_", "-"): value for name, value in given.items()}
    tally = RoundsTally(3, workload, given, nemeses=usual_nemeses(), themes={"outage": tuple(OUTAGES)})
    said = leave_out_triggers(tally)
    for number in range(1, rounds + 1):
        tally.rounds.append(Round(number, without_triggers(draw_next(tally), tally), ExitCode.VALID, testing_s=90))
    return tally, " ".join(said)


def drawn(tally, *options, workload=None):
    recipes = [round_.recipe for round_ in tally.rounds if workload in (None, round_.recipe.workload)]
    return {tuple((recipe.options | tally.given).get(name) for name in options) for recipe in recipes}


def test_the_default_release_keeps_all_that_has_a_proof():
    tally, said = search("v8.5.4")
    assert {omission.finding for omission in tally.left_out} == {"read-index-panic", "hidden-lock", "pd-leader-hangs"}
    assert (True,) in drawn(tally, "change-feed", workload=FUZZ)
    assert "pd#10746" in said
    assert {locks for feed, locks in drawn(tally, "change-feed", "locks") if feed} & {"pessimistic", "fair", "mixed"}
    assert {("pessimistic",), ("fair",)} <= drawn(tally, "locks")
    assert drawn(tally, workload="weak-reads")
    assert (2,) in drawn(tally, "api-version")
    assert set(OUTAGES) - set(tally.themes["outage"]) == {"PD's disk hangs"}
    for round_ in tally.rounds:
        assert round_.recipe.without == (("read-committed-follower",) if round_.recipe.workload == FUZZ else ())


def test_without_the_option_the_draw_is_unchanged():
    tally, said = search("v7.5.0", only_new=False, rounds=20)
    plain = RoundsTally(3, None, tally.given, nemeses=usual_nemeses(), themes={"outage": tuple(OUTAGES)})
    for round_ in tally.rounds:
        assert draw_next(plain) == round_.recipe
        plain.rounds.append(round_)
    assert (said, tally.left_out) == ("", [])


@pytest.mark.parametrize(
    ("having", "lacking", "workload", "option", "values"),
    [
        ("v8.1.2", "v8.5.2", "weak-reads", "commit", {"one-phase", "mixed"}),
        ("v7.5.1", "v7.5.2", "bank", "locks", {"optimistic", "mixed"}),
        ("v8.5.3", "v8.5.4", "bank", "change-feed", {True}),
        ("v7.5.5", "v7.5.6", "bank", "change-feed", {True}),
    ],
)
def test_only_a_release_with_the_bug_loses_its_trigger(having, lacking, workload, option, values):
    def triggers(version):
        return {value for (value,) in drawn(search(version, workload, 20)[0], option)} & values

    assert not triggers(having)
    assert triggers(lacking)


@pytest.mark.parametrize(("version", "has_backups"), [("v7.5.1", False), ("v7.5.2", True), ("v8.5.4", True)])
def test_a_release_whose_checkpoints_run_ahead_gets_no_round_with_backups(version, has_backups):
    tally, _ = search(version, rounds=0)
    tally.themes = {"backups": ("backups",)}
    said = " ".join(leave_out_triggers(tally))
    assert (bool(tally.themes["backups"]), "tikv#16809" not in said) == (has_backups, has_backups)


def test_a_search_with_backups_on_such_a_release_keeps_them_and_warns():
    tally, said = search("v7.5.1", "bank", 3, backups=True)
    assert drawn(tally, "backups") == {(True,)}
    assert "tikv#16809" in said


@pytest.mark.parametrize(
    ("version", "leaks", "has_feed"),
    [("v8.1.2", "fail", False), ("v8.1.2", None, False), ("v8.1.2", "report", True), ("v8.5.4", "fail", True)],
)
def test_a_release_that_keeps_subscriptions_loses_the_feed_only_if_leaks_fail(version, leaks, has_feed):
    tally, said = search(version, "bank", 20, leaks=leaks)
    assert ((True,) in drawn(tally, "change-feed"), "tikv#18245" not in said) == (has_feed, has_feed)


def test_master_keeps_api_version_2():
    assert (2,) in drawn(search("nightly", "raw", 20)[0], "api-version")


def test_a_limit_is_left_out_only_of_programs():
    tally, _ = search("v8.5.4", rounds=0)
    both = {"small-limits": "caches,memory-locks"}
    assert without_triggers(Recipe(FUZZ, 1, sort="programs", options=both), tally).options == {"small-limits": "caches"}
    assert without_triggers(Recipe("bank", 1, sort="guided", options=both), tally).options == both


@pytest.mark.parametrize(("given", "is_untested"), [({}, True), ({"change_feed": True}, False)])
def test_a_trigger_that_the_user_asks_for_stays_and_is_not_called_untested(given, is_untested):
    tally, said = search("v8.5.3", "bank", 15, **given)
    assert ("feed-stale-lock-panic" in {omission.finding for omission in tally.left_out}) == is_untested
    assert ("can fail the search" in said, drawn(tally, "change-feed")) == (not is_untested, {(not is_untested,)})


def test_programs_do_not_get_the_steps_that_are_left_out(monkeypatch, tmp_path):
    asked = []
    monkeypatch.setattr(ProgramTrial, "carry_out", lambda trial: asked.append(trial.options) or 1 / 0)
    recipe = without_triggers(Recipe(FUZZ, 1, sort="programs"), search("v8.5.4", rounds=0)[0])
    one_round.run_round(RoundOrder(1, recipe, 10, {}, scratch=str(tmp_path)))
    assert {"read-committed-follower", "open-reverse-scan"} <= set(asked[0]["without"])


def test_terminal_report_and_json_name_what_is_untested(tmp_path):
    tally = msgspec.json.decode(msgspec.json.encode(search("v8.1.2", rounds=2)[0]), type=RoundsTally)
    summary = summarise_search(tmp_path, tally, ExitCode.VALID)
    for text in (rounds_text(summary, details=True), rounds_page(summary)):
        assert all(fact in text.partition("not tested")[2] for fact in ("tikv#18117", "v7.5.6", "v8.5.2"))
    entries = {omission["finding"]: omission for omission in json.loads(as_json(summary))["left_out"]}
    assert entries["skipped-one-phase-lock"]["fixed_in"] == ["v7.5.6", "v8.5.2"]


@pytest.mark.parametrize(("version", "name"), [("8.5.4", "read-index-panic"), ("8.1.1", None)])
def test_a_crash_beside_programs_resembles_a_bug_of_that_release(version, name):
    facts = Facts.of_crash("kv1", '[FATAL] ["assertion failed: read.read_index.is_some()"]')
    result = FuzzResult("docker", 1, "", "ignore", [], versions=[version], crashes=["kv1 crashed"], crash_facts=[facts])
    (listed,) = result.listed()
    assert (listed.finding.recognised and listed.finding.recognised.id, listed.status) == (name, "new")


def test_the_rounds_that_go_to_a_machine_lack_the_triggers(tmp_path):
    tally, _ = search("v8.5.3", "bank", 0)
    source = Rounds(tmp_path, tally, 90, ())
    orders = [source.draw(SimpleNamespace(address="")).args[0] for _ in range(15)]
    assert not any(order.recipe.options["change-feed"] for order in orders)
