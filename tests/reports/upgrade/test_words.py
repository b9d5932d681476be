"""A rolling upgrade in the report: what each step cost, and between which steps an anomaly appeared."""

import functools
import json
import re
from typing import Any

import pytest

from quorumquake.checkers.bank.columns import BANK_ENCODER
from quorumquake.checkers.run.upgrade import upgrade_steps
from quorumquake.harness.core.interfaces import CheckContext
from quorumquake.harness.core.time import MILLISECOND as MS
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.history import History
from quorumquake.harness.records.results import Results
from quorumquake.harness.upgrade.feature import Upgraded
from quorumquake.reports.compare.upgrade_costs import costs_of
from quorumquake.reports.run.results_json import results_json
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.upgrade.words import anomaly_words
from tests.reports import made

STEPS = {"pd1": (8, 11), "kv1": (15, 20), "kv2": (26, 30)}  # the first takes over at once, the second one blocks all


def upgrade(
    bank: made.Bank, number: int, node: str, times: tuple[int, int], error: str | None = None, **measured: Any
) -> None:
    """Add a step, from one second to another."""
    begin, end = times
    plan = {"id": number, "node": node, "from": "v8.5.3", "to": "v8.5.4"}
    evidence = {"verified": error is None, "measured": {"seconds": {"serve": 2.5}, **measured}}
    bank.add(begin * SECOND, "nemesis", "info", "upgrade", plan)
    bank.add(end * SECOND, "nemesis", "info", "upgrade", {**plan, "targets": [node], "evidence": evidence}, error)


@functools.cache
def upgraded_bank(error: str | None = None, **of_kv1: Any) -> History:
    """A run of 40 s. Operations take five times as long in the steps; from 16 to 18 s none succeeds."""
    bank = made.Bank()
    for number, (node, times) in enumerate(STEPS.items(), 1):
        upgrade(bank, number, node, times, error if node == "kv2" else None, **(of_kv1 if node == "kv1" else {}))
    bank.fault("partition", 32 * SECOND, 36 * SECOND, ["kv1"], {"dropped": 12})
    spans = [(begin * SECOND, end * SECOND) for begin, end in STEPS.values()]
    bank.run(16 * SECOND, 20 * MS, lambda at: 5.0 if any(a <= at <= b for a, b in spans) else 1.0)
    for at, process in bank.free:  # all of them wait for the same leader
        read = {"id": 90_000 + process, "via": "scan"}
        bank.add(at, process, "invoke", "read", read)
        bank.add(18 * SECOND + process * MS, process, "fail", "read", read, "unavailable")
    bank.free = [(18 * SECOND + (process + 1) * MS, process) for _, process in bank.free]
    bank.run(40 * SECOND, 20 * MS, lambda at: 5.0 if any(a <= at <= b for a, b in spans) else 1.0)
    return History.from_ops(bank.ops(), BANK_ENCODER)


def judged(history: History, *anomalies: Anomaly) -> Results:
    verdict = Upgraded("v8.5.3", "v8.5.4", len(STEPS)).check(history, CheckContext())
    return made.results(not anomalies, verdicts=[*made.verdicts(*anomalies), verdict])


def plain(text: str) -> str:
    return " ".join(re.sub("<[^>]*>", " ", text).split())


def test_each_step_has_its_cost():
    steps = upgrade_steps(upgraded_bank())
    assert [(step.node, step.start_ns // SECOND, step.end_ns // SECOND) for step in steps] == [
        (node, *times) for node, times in STEPS.items()
    ]
    for step in steps:
        assert step.verified
        assert step.before is not None
        assert step.during is not None
        assert 3 < step.during.p50_ns / step.before.p50_ns < 8  # the latencies are drawn
    assert [step.outage_ns > SECOND for step in steps] == [False, True, False]
    assert 2 * SECOND < steps[1].outage_ns < 3 * SECOND


def test_faults_do_not_count_as_the_time_before():
    bank = made.Bank()
    bank.fault("partition", 2 * SECOND, 9 * SECOND, ["kv1"], {"dropped": 12})
    upgrade(bank, 1, "kv1", (10, 12))
    bank.run(14 * SECOND, 20 * MS, lambda at: 20.0 if 2 * SECOND <= at <= 9 * SECOND else 1.0)
    (step,) = upgrade_steps(History.from_ops(bank.ops(), BANK_ENCODER))
    assert step.before is not None
    assert step.before.p50_ns < 20 * MS


def test_a_client_that_continues_as_another_process_recovers():
    bank = made.Bank(processes=2)
    upgrade(bank, 1, "kv1", (1, 2))
    for at, process, outcome in ((3, 0, "info"), (5, 2, "ok"), (3, 1, "ok")):
        for type_, time in (("invoke", at), (outcome, at + 1)):
            bank.add(time * SECOND, process, type_, "transfer", {"id": at, "from": 0, "to": 1, "amount": 1})
    history = History.from_ops(bank.ops())
    assert [upgrade_steps(history, threads)[0].recovery_ns for threads in (0, 2)] == [None, 4 * SECOND]


def test_a_run_without_operations_or_upgrade_has_no_costs():
    bank = made.Bank()
    upgrade(bank, 1, "kv1", (1, 2))
    (step,) = upgrade_steps(History.from_ops(bank.ops(), BANK_ENCODER))
    assert (step.during, step.before, step.outage_ns, step.recovery_ns) == (None, None, 0, None)
    assert not upgrade_steps(History.from_ops(made.bank_run(2).ops(), BANK_ENCODER))


PLACES = [
    (1, 7, "before the upgrade.", None, 1),
    (12, 14, "between steps 1 (pd1) and 2 (kv1)", 1, 2),
    (31, 38, "after the upgrade.", 3, None),
    (16, 17, "stretch over step 2 (kv1)", 1, 3),
    (12, 27, "stretch over steps 2 (kv1) and 3 (kv2)", 1, None),
]


@pytest.mark.long
@pytest.mark.parametrize(("begin", "end", "words", "after", "before"), PLACES)
def test_an_anomaly_is_placed_between_the_steps(begin: int, end: int, words: str, after: Any, before: Any):
    history = upgraded_bank()
    anomaly = Anomaly("wrong-total", [0], "The total is wrong.", start_ns=begin * SECOND, end_ns=end * SECOND)
    results = judged(history, anomaly)
    assert words in plain(made.details(results, overview(history)))
    assert words in plain(made.page(results, history))
    (found,) = json.loads(results_json(results))["anomalies"]
    assert (found["after_step"], found["before_step"]) == (after, before)


def test_an_anomaly_after_the_last_step_of_a_stopped_upgrade_is_not_after_the_upgrade():
    bank = made.Bank()
    upgrade(bank, 1, "pd1", STEPS["pd1"])
    anomaly = Anomaly("wrong-total", [0], "The total is wrong.", start_ns=12 * SECOND, end_ns=14 * SECOND)
    results = judged(History.from_ops(bank.ops(), BANK_ENCODER), anomaly)
    assert anomaly_words(anomaly, results) == "It appeared after step 1 (pd1) of the upgrade, which did not finish."


@pytest.mark.long
def test_the_steps_are_no_faults_and_are_in_all_formats(monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    history = upgraded_bank()
    results = judged(history)
    text, page = made.details(results, overview(history)), made.page(results, history)
    assert "1 verified fault (1 partition)" in text
    assert "upgrade:    3 nodes from v8.5.3 to v8.5.4 in 22 s" in text
    assert re.search(r"\nkv1 +15 s +5 s +\S+ ms \(\S+ ms\) +2 s +verified\n", text)
    assert max(map(len, text.splitlines())) <= 80
    assert "3 nodes from v8.5.3 to v8.5.4 in 22 s." in page
    assert len(re.findall(r"✓&nbsp;verified", page)) == 4
    (verdict,) = (
        verdict for verdict in json.loads(results_json(results))["verdicts"] if verdict["checker"] == "upgrade"
    )
    assert [step["node"] for step in verdict["details"]["steps"]] == list(STEPS)
    assert verdict["details"]["steps"][0]["from"] == "v8.5.3"


@pytest.mark.long
def test_a_failed_step_says_why():
    history = upgraded_bank("the new server does not serve: it gives up <b>")
    results = judged(history)
    text = made.details(results, overview(history))
    assert re.search(r"kv2 +26 s .*failed\n", text)
    assert "kv2: the new server does not serve" in text
    assert "does not serve: it gives up &lt;b&gt;" in made.page(results, history)


def test_a_store_that_still_led_regions_is_shown_and_its_outage_is_not_charged_to_the_release():
    history = upgraded_bank(leaders_before=7, leaders_left=6, leaders_back=2, unready="some regions lack replicas")
    text = made.details(judged(history), overview(history))
    assert re.search(r"kv1 .* 7 / 6 / 2 +forced\n", text)
    assert "kv1: it still led 6 regions when it was stopped" in text
    assert "kv1: the step ended before the cluster was whole: some regions lack replicas" in plain(text)
    forced, orderly = upgrade_steps(history)[1], upgrade_steps(upgraded_bank(leaders_left=0))[1]
    assert [costs_of(steps)[0].cells[-1] for steps in ([forced], [orderly])] == ["all forced", "2 s"]


def test_results_without_the_steps_are_shown_without_them():
    results = made.results()
    assert "upgrade:" not in made.details(results, overview(upgraded_bank()))
