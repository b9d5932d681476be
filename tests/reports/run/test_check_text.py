"""What ``check`` says of a history to a person."""

import re

import pytest

from quorumquake.checkers.anomalies import rules_out
from quorumquake.checkers.models import CAUSAL, EVENTUAL, LINEARIZABLE, OF_REGISTERS, SEQUENTIAL
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.verdict import Anomaly, Verdict
from quorumquake.harness.records.results import Reading, Results
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.run.file_document import file_text
from quorumquake.reports.words.verdicts import headline
from tests.support.suites import runs_details, runs_junit


def judged(kind, *names, **changes):
    found = [Anomaly(name, [0], f"{name}: so it was.", rules_out=rules_out(name)) for name in names]
    counts = dict.fromkeys(names, 1)
    verdict = Verdict("it", not names, found, counts, note=changes.pop("note", ""))
    code = {True: 0, False: 1, "unknown": 3}
    valid = changes.pop("valid", not names)
    return Results(kind=kind, valid=valid, exit_code=code[valid], verdicts=[verdict], **changes)


def first(results):
    """The headline, which may take two lines."""
    return re.findall(r"^.*?\(exit code \d\)", " ".join(file_text("a.edn", results).split()))[0]


def test_the_first_line_is_the_verdict():
    asked = {"asked": [LINEARIZABLE], "models": {LINEARIZABLE: True}}
    assert first(judged("register", **asked)) == "a.edn: register history, linearizable (exit code 0)"
    assert first(judged("set")) == "a.edn: set history, no anomaly found (exit code 0)"
    assert first(judged("register", valid="unknown", asked=[LINEARIZABLE])) == (
        "a.edn: register history, linearizable: unknown (exit code 3)"
    )


def test_what_a_valid_verdict_assumes_stands_in_its_headlines():
    results = judged("set", reading=Reading("JSON", 2, ["gaps in the indices", "ok assumed"], ["ok assumed"]))
    results.verdicts[0].assumed = ["no final read"]
    assert first(results) == "a.edn: set history, no anomaly found; ok assumed; no final read (exit code 0)"
    assert headline(results) == "Valid: no anomaly found; ok assumed; no final read"
    outcomes = {"a": RunOutcome(ExitCode.VALID, "", headline(results), "", assumed=results.assumptions())}
    assert b"<system-out>Valid: no anomaly found; ok assumed; no final read<" in runs_junit(outcomes)
    assert "in 1 valid run: no final read" in " ".join(runs_details(outcomes).split())
    results.valid = "unknown"
    assert "assumed" not in first(results) + headline(results)


def test_each_anomaly_is_named_once():
    asked = {"asked": [LINEARIZABLE], "models": {LINEARIZABLE: False}}
    assert first(judged("register", "non-linearizable", **asked)) == (
        "a.edn: register history, not linearizable (exit code 1)"
    )
    assert first(judged("register", "double-cas", **asked)) == (
        "a.edn: register history, not linearizable: double cas (exit code 1)"
    )
    assert first(judged("set", "duplicated", "unexpected", "lost")) == (
        "a.edn: set history, anomalies found: duplicated element, unexpected element and lost element (exit code 1)"
    )


def test_broken_models_are_named_even_if_not_requested():
    models = dict.fromkeys(OF_REGISTERS, True) | {LINEARIZABLE: False}
    results = judged("register", "non-linearizable", valid=True, asked=[SEQUENTIAL, CAUSAL], models=models)
    assert first(results) == "a.edn: register history, sequential and causal, but not linearizable (exit code 0)"
    models |= {SEQUENTIAL: False, CAUSAL: False}
    results = judged("register", "ThinAirRead", asked=[SEQUENTIAL, CAUSAL], models=models)
    assert first(results).startswith("a.edn: register history, not sequential or causal: value out of thin air")


def test_all_anomalies_name_their_operations():
    found = [
        *(Anomaly("lost", [at, at + 1], "lost: it was.") for at in range(10, 70, 10)),
        Anomaly("unexpected", list(range(100, 120)), "unexpected: it was."),
    ]
    verdict = Verdict("it", valid=False, anomalies=found, counts={"lost": 1234, "unexpected": 1})
    lines = file_text("a.edn", Results(kind="set", valid=False, exit_code=1, verdicts=[verdict])).splitlines()
    assert "- 1,234 lost: 10 11; 20 21; 30 31; 40 41; and 1,230 more" in lines
    assert "- 1 unexpected: 100 101 102 103 104 105 106 107 and 12 more" in lines
    assert "checkers:   anomaly: it" in lines


def test_many_unknown_models_are_only_in_the_table():
    open_ones = dict.fromkeys(OF_REGISTERS, "unknown") | {LINEARIZABLE: False}
    text = file_text("a.edn", judged("kv", "non-linearizable", asked=[LINEARIZABLE], models=open_ones))
    assert "unknown:    7 models\n" in text
    text = file_text("a.edn", judged("kv", models={LINEARIZABLE: True, EVENTUAL: "unknown"}))
    assert "unknown:    eventual\n" in text


@pytest.mark.parametrize("length", range(20, 80))
def test_the_exit_code_is_not_wrapped(length):
    results = judged("register", "double-cas", asked=[LINEARIZABLE], models={LINEARIZABLE: False})
    text = file_text("x" * length, results)
    assert "(exit code 1)\n" in text
    assert max(map(len, text.splitlines())) <= 80


def test_lines_have_at_most_80_columns_and_whole_names():
    names = ["non-monotonic-read", "non-monotonic-write", "stale-final-read", "own-write-missed", "WriteCOInitRead"]
    text = file_text("a.edn", judged("register", *names, note="a long note " * 20))
    assert max(map(len, text.splitlines())) <= 80
    assert not any(line.endswith("-") for line in text.splitlines())
