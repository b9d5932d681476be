"""A proof says what the faults of single requests did to its operations."""

import json
import re

import pytest

from quorumquake.harness.core.verdict import Anomaly
from quorumquake.harness.history.faults import faults_of, with_faults
from quorumquake.harness.history.history import History
from quorumquake.harness.history.request_notes import count_request_faults
from quorumquake.reports.words.faults import in_force_words


def history_with(tmp_path, notes, measured):
    evidence = {"verified": True, "measured": measured}
    entries = [
        ("nemesis", "info", "requests", {"id": 1}, None),
        (0, "invoke", "transfer", {"id": 17}, None),
        (0, "ok", "transfer", {"id": 17}, {"start_ts": 50, "request_faults": notes}),
        (1, "invoke", "read", {"id": 18}, None),
        (1, "ok", "read", {"id": 18}, {"start_ts": 50}),
        ("nemesis", "info", "requests", {"id": 1, "targets": [], "evidence": evidence}, None),
    ]
    names = ("process", "type", "f", "value", "ext")
    lines = [{"index": at, "time": at + 1, **dict(zip(names, each, strict=True))} for at, each in enumerate(entries)]
    (tmp_path / "history.jsonl").write_text("".join(json.dumps(line) + "\n" for line in lines))
    return History.load(tmp_path / "history.jsonl")


def proof(history):
    return in_force_words(with_faults([Anomaly("wrong-total", [1, 3], "")], history)[0])


def test_it_has_the_faults_before_and_after_the_completion(tmp_path):
    notes = [["delayed", "prewrite", "00000003", 310], ["lost", "lock", '2/"a"', 0]]
    afterwards = [[50, "late", "commit", "00000004/2/", 1200], [51, "lost", "commit", "00000005", 0]]
    counts = {"delayed prewrite": 2, "lost prewrite": 1, "late commit": 1}
    history = history_with(tmp_path, notes, {"counts": counts, "afterwards": afterwards})
    facts = 'T17.*prewrite.*account 3.*310 ms.*lock.*key "a".*lost.*commit.*account 4.*1,200 ms'
    assert re.search(facts, proof(history))
    assert "account 5" not in proof(history)
    assert count_request_faults(faults_of(history)) == {"prewrite": {"delayed": 2, "lost": 1}, "commit": {"late": 1}}


@pytest.mark.parametrize("damaged", [7, "text", [[1]], [["unheard-of", "commit", "", 1]], {"a": None}])
def test_damaged_notes_are_left_out(tmp_path, damaged):
    history = history_with(tmp_path, damaged, {"counts": damaged, "afterwards": damaged})
    assert "T17" not in proof(history)
    assert count_request_faults(faults_of(history)) == {}
