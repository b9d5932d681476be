"""Files that users have from the release a653719 go on working: histories, scenarios, options, gates, tallies."""

import json

import pytest

from tests.compat.conftest import HERE, call

EXPECTED = json.loads((HERE / "expected.json").read_text())


def judged(*words):
    found = call("check", *words, "--format", "json")
    names = sorted({each["name"] for each in found.json["anomalies"]})
    models = sorted(name for name, holds in found.json["models"].items() if holds is False)
    assert {"verdicts", "counts", "kind", "file"} <= found.json.keys()
    return {"code": found.code, "valid": found.json["valid"], "anomalies": names, "broken models": models}


@pytest.mark.parametrize("words", EXPECTED)
def test_a_history_gets_the_same_verdict(words, at_home):
    assert judged(*words.split()) == EXPECTED[words]


def test_a_converted_history_gets_the_same_verdict(at_home, tmp_path):
    assert call("convert", "histories/append.edn", tmp_path / "history.jsonl.gz").code == 0
    assert judged(tmp_path / "history.jsonl.gz") == EXPECTED["histories/append.edn"]


@pytest.mark.long
@pytest.mark.parametrize(
    ("scenario", "codes"),
    [("recorded-scenario.toml", {1}), ("written-scenario.toml", {0, 3}), ("operations-scenario.toml", {0})],
)
def test_a_scenario_runs(scenario, codes, at_home, tmp_path):
    done = call("run", "--scenario", scenario, "--out", tmp_path)
    assert done.code in codes, done


def test_the_options_in_a_file_are_used(at_home, monkeypatch):
    monkeypatch.chdir("configured")
    plan = call("run", "bank", "--dry-run")
    wanted = ["--seed 7", "--time-limit 20", "--concurrency 12", "--rate 150", "--locks pessimistic", "accounts=12"]
    assert all(each in plan.out for each in wanted), plan


@pytest.mark.long
def test_a_gate_runs(at_home, tmp_path):
    assert call("gate", "gate.toml", "--out", tmp_path).code == 2  # since 0.7.0, a gate must name its cluster
    (config := tmp_path / "config.toml").write_text('cluster = "sim"')
    done = call("gate", "gate.toml", "--config", config, "--out", tmp_path, "--junit", tmp_path / "gate.xml")
    assert done.code == 3, done  # since 0.8.0, operations that never began under its partition leave p99 unknown
    assert all(words in done.out for words in ("p99 < 20s is unknown", "unavailable < 45s holds")), done


@pytest.mark.long
def test_a_tally_goes_on(at_home):
    def runs():
        return sum(each["runs"] for each in json.loads((at_home / "soak.json").read_text()).values())

    before = runs()
    done = call("soak", "--runs", "1", "--tally", "soak.json")
    assert done.code == 0, done
    assert runs() == before + 1
