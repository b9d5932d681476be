"""Incidents say only what a history proves, change no verdict, and stand first in every output."""

import json
import re
import xml.etree.ElementTree as ET

import pytest

from quorumquake.checkers.incidents import diagnosis
from quorumquake.harness.check.files import judge_file
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.reports.run.file_document import file_text
from quorumquake.reports.run.results_json import results_json

SECOND = 10**9


@pytest.fixture
def judged(tmp_path):
    """Judge a history of another tool: one operation a second, each as ``(f, value)`` and further fields."""

    def judge(operations, **options):
        entries = []
        for number, (f, value, *more) in enumerate(operations):
            common = {"process": number, "f": f, "value": value}
            entries.append({**common, "type": "invoke", "time": number * SECOND})
            entries.append({
                **common,
                "type": "ok",
                "time": number * SECOND + SECOND // 10,
                **(more[0] if more else {}),
            })
        path = tmp_path / "history.jsonl"
        path.write_text("".join(json.dumps({"index": 100 + at, **each}) + "\n" for at, each in enumerate(entries)))
        return judge_file(path, **options)[0]

    return judge


def append(key, element, **more):
    return "txn", [["append", key, element]], more


def read(key, elements, **more):
    return "txn", [["r", key, elements]], more


def figures(incident):
    return re.findall(r"\b\d+(?:\.\d+)?", incident.sentence)


APPENDS = [append("x", element) for element in range(1, 16)]
STRICT = {"models": ["strict-serializable"]}


def test_writes_are_lost_only_if_a_final_read_lacks_them(judged):
    (incident,) = judged([*APPENDS, read("x", [1], **{"final?": True})], **STRICT).incidents
    assert (incident.kind, figures(incident)) == ("lost-writes", ["14", "1.1", "14.1"])
    assert (incident.keys, incident.ops) == (["x"], list(range(102, 130, 2)))
    (incident,) = judged([*APPENDS, read("x", [1])], **STRICT).incidents
    assert (incident.kind, figures(incident)) == ("stale-reads", ["1", "15.1", "13.9"])


def test_a_write_of_unknown_outcome_is_not_lost(judged):
    history = [append("x", 1), append("x", 2, type="info"), append("x", 3), read("x", [1], **{"final?": True})]
    assert [each.ops for each in judged(history, **STRICT).incidents] == [[104]]


def test_reads_are_counted_in_the_history_and_name_their_node(judged):
    results = judged([("write", 1), ("write", 2), *[("read", 1, {"node": "n3"})] * 17, ("read", 2, {"node": "n1"})])
    assert figures(results.incidents[0]) == ["17", "2.1", "18.1", "16.9"]
    assert "n3 answered" in " ".join(file_text("h", results).split())
    assert json.loads(results_json(results))["incidents"][0]["count"] == 17


def test_cases_that_are_far_apart_are_two_incidents(judged):
    calm = [("read", 2)] * 20
    results = judged([("write", 1), ("write", 2), ("read", 1), *calm, ("read", 1), ("read", 1)])
    assert [each.count for each in results.incidents] == [2, 1]


def test_a_history_that_is_read_in_parts_has_the_incidents_of_distant_anomalies(judged, monkeypatch):
    monkeypatch.setattr(diagnosis, "MOST_WEIGHT", 300)
    calm = [read("z", [])] * 40
    stale = {key: [append(key, 1), read(key, []), read(key, [1])] for key in "xy"}
    incidents = judged([*stale["x"], *calm, *stale["y"], *calm], **STRICT).incidents
    assert sorted((each.kind, each.keys) for each in incidents) == [("stale-reads", ["x"]), ("stale-reads", ["y"])]


def test_a_value_that_was_written_twice_proves_nothing_about_its_writer(judged):
    results = judged([("write", 1), ("write", 1), ("write", 2), ("read", 1)])
    assert results.valid is False
    assert {each.count for each in results.incidents} == {None}


def test_a_stale_read_that_the_model_allows_is_no_incident(judged):
    history = [append("x", 1), read("x", []), append("y", 1, type="fail"), read("y", [1])]
    assert [each.kind for each in judged(history, models=["serializable"]).incidents] == ["failed-write-shows"]


def test_accepted_anomalies_form_no_incident(judged):
    history = [append("x", 1), read("x", []), read("x", [1]), append("y", 1, type="fail"), read("y", [1])]
    assert [each.kind for each in judged(history, **STRICT).incidents] == ["failed-write-shows", "stale-reads"]
    known = [KnownAnomaly("G1a", "*", "https://example.org/1", "2999-01-01")]
    assert [each.kind for each in judged(history, known=known, **STRICT).incidents] == ["stale-reads"]


def test_a_diagnosis_that_fails_leaves_the_verdict_and_a_warning(judged, monkeypatch):
    monkeypatch.setattr(diagnosis, "find_groups", lambda *_: 1 / 0)
    results = judged([("write", 1), ("write", 2), ("read", 1)])
    assert (results.valid, results.exit_code, results.incidents) == (False, 1, [])
    assert "ZeroDivisionError" in results.warnings[0]
    results = judged([("write", 1), ("read", 1)])
    assert (results.valid, results.warnings) == (True, [])  # a valid history is not diagnosed


def test_a_hostile_node_stays_text(judged):
    results = judged([("write", 1), ("write", 2), ("read", 1, {"node": "\x1b[2J\n::error::x"})])
    assert "answered 1 read" in results.incidents[0].sentence
    assert not {"\x1b", "\n"} & set(results.incidents[0].sentence)


@pytest.mark.long
def test_the_terminal_junit_and_the_summary_of_a_gate_begin_with_the_same_sentence(tmp_path, monkeypatch, capsys):
    options = "[options]\ncluster = 'sim'\nbug = 'drop-secondary'\ntime-limit = '4s'\n"
    (tmp_path / "gate.toml").write_text(f"workloads = ['bank']\nnemesis = ['none']\nseeds = '1'\n{options}")
    monkeypatch.chdir(tmp_path)
    with monkeypatch.context() as github:
        github.setenv("GITHUB_ACTIONS", "true")
        github.setenv("GITHUB_STEP_SUMMARY", str(tmp_path / "summary.md"))
        invoke(["gate", "gate.toml", "--junit", "junit.xml"])
    run = tmp_path / "runs" / "latest"
    stored = json.loads((run / "results.json").read_text())
    first = f"Anomaly found on a simulated cluster: {stored.pop('incidents')[0]['sentence'].removesuffix('.')}"
    assert "acknowledged transfer" in first
    assert f"seed 1: {first}" in " ".join(capsys.readouterr().out.split())
    assert ET.parse(tmp_path / "junit.xml").find("testcase/failure").get("message") == first
    assert f"seed 1: {first}" in (tmp_path / "summary.md").read_text()

    (run / "results.json").write_text(json.dumps(stored))  # as an earlier release wrote it
    invoke(["report", str(run)])
    assert first in (run / "report.html").read_text()
    capsys.readouterr()
    invoke(["check", str(run)])
    assert " ".join(capsys.readouterr().out.split()).startswith(first)
