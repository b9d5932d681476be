"""The name and the note of a run."""

import json

import pytest

from quorumquake.harness.drill.row_files import read_rows
from tests.support.forked import quorumquake

SCENARIO = 'scenario = 1\nworkload = "bank"\nseed = 1\ntime-limit = "2s"\nfaults = []\n'


@pytest.mark.long
def test_names_and_notes_tell_runs_apart_and_change_nothing(tmp_path):
    (tmp_path / "plain.toml").write_text(SCENARIO)
    (tmp_path / "titled.toml").write_text(f'title = "Nothing fails"\nnote = "from the file"\n{SCENARIO}')
    runs = {
        "plain.toml": ("--scenario", "plain.toml"),
        "Nothing fails: from the file": ("--scenario", "titled.toml"),
        "<b>Monday: new disks": ("--scenario", "titled.toml", "--name", "<b>Monday", "--note", "new disks"),
    }
    for number, words in enumerate(runs.values()):
        assert quorumquake("run", *words, "--out", f"runs/{number}", cwd=tmp_path).returncode == 0
    folders = [tmp_path / "runs" / str(number) / "latest" for number in range(3)]
    assert len({json.loads((folder / "results.json").read_text())["history_sha256"] for folder in folders}) == 1

    listing = quorumquake("list", "runs", cwd=tmp_path).stdout
    quorumquake("report", "runs", cwd=tmp_path)
    index = (tmp_path / "runs" / "index.html").read_text()
    for label in runs:
        assert label in listing
        assert label.replace("<b>", "&lt;b&gt;") in index
    assert "new disks" in (folders[2] / "report.html").read_text()
    assert not any("new disks" in file.read_text() for file in folders[2].glob("*.toml"))
    compared = " ".join(quorumquake("compare", "runs/0", "runs/2", cwd=tmp_path).stdout.split())
    assert all(words in compared for words in ("plain.toml", "<b>Monday", "new disks"))
    assert "differ in" not in compared


def test_the_rows_of_a_drill_may_have_different_notes(tmp_path):
    files = [tmp_path / "a.toml", tmp_path / "b.toml"]
    for file in files:
        file.write_text(f'scenario = 1\nnote = "{file.stem}"\nfaults = [{{ kind = "kill", on = "kv1", for = "5s" }}]')
    assert read_rows(files, {"name": "Monday"}).options == {"name": "Monday"}
