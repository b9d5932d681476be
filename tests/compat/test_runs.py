"""Run folders of every released version open whole: the same verdict, the same fields, a report."""

import json
import shutil
from pathlib import Path

import pytest

from tests.compat.conftest import HERE, call

RUNS = sorted(str(path.parent.relative_to(HERE)) for path in HERE.glob("runs/*/*/*/spec.json"))
OLD = [run for run in RUNS if run.split("/")[1] in ("5c397c9", "1e0c9c4")]
WITH_FIGURES = (RUNS[0], "runs/c967d5a/bank/20261226T000000Z-seed2490996910")  # a simulated run and a real one
# A check of these runs needs no more than they have recorded.
WITHOUT_NOTE = ("tso", "a653719", "fc6b3d7", "c967d5a", "dea329fd", "61a251f0", "fb8234cf", "9445bb34")


def keys_of(value, path=""):
    """Return the names of all fields in a JSON value, except in maps whose names are data."""
    if isinstance(value, list):
        return set().union(*(keys_of(each, path) for each in value))
    if not isinstance(value, dict) or path.endswith(("details", "counts", "models")):
        return {path}
    return {path}.union(*(keys_of(each, f"{path}.{name}") for name, each in value.items()))


def marks_of(run):
    if run in WITH_FIGURES:
        return [pytest.mark.long, pytest.mark.figures]
    return [] if run.endswith("-seed1") else [pytest.mark.long]


def is_simulated(run):
    return json.loads((HERE / run / "spec.json").read_text())["cluster"] == "sim"


def names_of(results):
    return {anomaly["name"] for verdict in results["verdicts"] for anomaly in verdict["anomalies"]}


@pytest.mark.usefixtures("at_home")
@pytest.mark.parametrize("run", [pytest.param(run, marks=marks_of(run)) for run in RUNS])
def test_a_run_folder_opens_whole(run, files):
    folder = files / run
    before = json.loads((folder / "results.json").read_text())
    named = ["--workload", before["workload"]] if ":" in before["workload"] else []
    checked = call("check", folder, "--format", "json", *named)
    assert (checked.code, checked.json["valid"]) == (before["exit_code"], before["valid"]), checked
    after = json.loads((folder / "results.json").read_text())
    assert names_of(after) == names_of(before) or (run in OLD and names_of(after) and names_of(before))
    assert keys_of(before) <= keys_of(after)
    assert {"file", "anomalies", "counts", "run"} <= checked.json.keys()
    notes = [each for each in checked.json["warnings"] if "older version" in each]
    assert len(notes) == (not any(each in run for each in WITHOUT_NOTE)), checked

    reported = call("report", folder)
    assert reported.code == 0, reported
    assert "<html" in Path(reported.out.strip()).read_text()


def test_runs_are_listed(files):
    for version in (files / "runs").iterdir():
        listed = call("list", "runs", "--out", version)
        assert all(Path(run).name in listed.out for run in RUNS if version.name in run), listed


@pytest.mark.long
@pytest.mark.parametrize(
    "run", {run.split("/")[1]: run for run in RUNS if "/bank/" in run and is_simulated(run)}.values()
)
def test_a_run_is_repeated_and_compared(run, files, tmp_path):
    before = json.loads((files / run / "results.json").read_text())
    repeated = call("replay", files / run, "--out", tmp_path)
    same = "The history is the same" in repeated.err
    assert same or "The history differs from before" in repeated.err, repeated
    assert repeated.code == before["exit_code"] or (repeated.code == 3 and not same), repeated
    compared = call("compare", files / run, tmp_path / "bank" / "latest")
    assert compared.code == 3, compared  # one seed is too few to measure a change


@pytest.mark.parametrize("run", OLD)
def test_a_run_is_converted_and_back(run, files, tmp_path):
    assert call("convert", files / run, tmp_path / "history.edn").code == 0
    assert call("convert", tmp_path / "history.edn", tmp_path / "history.jsonl").code == 0
    assert (tmp_path / "history.jsonl").read_bytes() == (files / run / "history.jsonl").read_bytes()


def test_an_old_history_without_its_folder_is_judged_like_the_run(files, tmp_path):
    for run in OLD:
        if "/bank/" in run:
            shutil.copyfile(files / run / "history.jsonl", tmp_path / "history.jsonl")
            checked = call("check", tmp_path / "history.jsonl", "--format", "json")
            assert checked.code == json.loads((files / run / "results.json").read_text())["exit_code"], checked
            assert "older version" in " ".join(checked.json["warnings"])


@pytest.mark.long
def test_an_old_run_with_an_anomaly_shrinks(files, tmp_path):
    [run] = files.glob("runs/5c397c9/bank/*-seed2")
    shrunk = call("shrink", run, "--out", tmp_path)
    assert shrunk.code == 1, shrunk


@pytest.mark.parametrize("number", [3, "1"])
def test_a_newer_format_is_refused_in_one_sentence(number, files, tmp_path):
    folder = shutil.copytree(files / RUNS[0], tmp_path / "run")
    spec = json.loads((folder / "spec.json").read_text())
    (folder / "spec.json").write_text(json.dumps({**spec, "schema_version": number}))
    for command in ("check", "report", "replay", "shrink"):
        refused = call(command, folder)
        assert refused.code == 2, refused
        assert f"has the format {number!r}" in refused.err
        assert refused.err.count("\n") == 1
