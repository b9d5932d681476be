"""Scenarios as the rows of a drill."""

import json
from pathlib import Path

import pytest
from msgspec.structs import replace

from quorumquake.cluster.tikv_in_docker import cluster as tikv_in_docker
from quorumquake.harness.cli.parser import invoke
from quorumquake.harness.core.errors import ExitCode, UsageError
from quorumquake.harness.drill.compare import comparison_of
from quorumquake.harness.drill.folder import read_drill
from quorumquake.harness.drill.plan import PlannedDrill
from quorumquake.harness.run.clusters import without_engine
from quorumquake.harness.run.plan import plan_run
from tests.harness.drill.cases import drill, repeat, row
from tests.support.forked import quorumquake

KILL = 'faults = [{ kind = "kill", on = "most-leaders", for = "5s" }]'


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def written(**texts):
    paths = [Path(f"{name}.toml") for name in texts]
    for path, text in zip(paths, texts.values(), strict=True):
        path.parent.mkdir(exist_ok=True)
        path.write_text(f"scenario = 1\n{text}\n")
    return paths


def planned(paths, **options):
    return PlannedDrill({"scenario": paths, **options}, ())


def rows_of(paths, **options):
    return plan_run(planned(paths, **options).first).schedule.drill.rows


@pytest.mark.parametrize(
    ("texts", "options", "words"),
    [
        ({"a": f'workload = "bank"\n{KILL}'}, {}, "a.toml: .* not bank"),
        ({"a": "faults = []"}, {}, "at least one fault"),
        ({"a b": KILL}, {}, "letters"),
        ({"upgrade": KILL}, {}, "rename"),
        ({"a": KILL, "other/a": KILL}, {}, "two rows"),
        ({"store-dies": KILL}, {"only": ("all",)}, "two rows"),
        ({"a": f'cluster = "docker"\n{KILL}'}, {"cluster": "sim"}, "contradicts the drill's --cluster"),
        ({"a": f"kv = 4\n{KILL}"}, {"nodes": 3}, "contradicts the drill's --nodes"),
        ({"a": f"payments = 4\n{KILL}", "b": f"payments = 5\n{KILL}"}, {}, "a.toml and b.toml disagree on payments"),
        ({"a": KILL.replace("most-leaders", "kv9")}, {}, "a.toml: line 2.*kv9"),
    ],
)
def test_refusals(texts, options, words):
    with pytest.raises(UsageError, match=words):
        rows_of(written(**texts), **options)


def test_the_options_of_a_file_become_the_drills():
    text = f'kv = 4\npayments = 7\nread-from = "stale"\ncommit = "async"\ntick-ms = 500\n{KILL}'
    found = planned(written(a=text, b=KILL), commit="one-phase")
    spec = found.first
    assert (spec.nodes, spec.payments, spec.read_from, spec.commit) == (4, 7, "stale", "one-phase")
    assert spec.drill == ("a", "b")
    assert ["tick-ms" in note for note in found.notes] == [True]
    assert [row.name for row in rows_of(written(a=KILL), only=("pd-dies",))] == ["pd-dies", "a"]


def test_a_row_that_new_writes_is_our_row_until_it_is_edited():
    invoke(["new", "scenario", "store-dies"])
    path = Path("store-dies.toml")
    [ours], [copy] = rows_of([], only=("store-dies",)), rows_of([path])
    assert replace(copy, lines=(), faults=()) == replace(ours, faults=())
    assert [fault.plan for fault in copy.faults] == [fault.plan for fault in ours.faults]
    path.write_text(path.read_text().replace('"kill"', '"pause"'))
    assert rows_of([path])[0].digest != ours.digest
    with pytest.raises(UsageError, match="exists already"):
        invoke(["new", "scenario", "store-dies"])


def test_the_cluster_gets_only_what_the_faults_need(monkeypatch):
    monkeypatch.setattr(tikv_in_docker, "engine_answers", lambda: False)
    texts = {"plain": KILL, "cut": KILL.replace("kill", "client-partition")}
    with without_engine(lambda _: None):
        plain, cut = (
            plan_run(planned([path], cluster="docker", client="client-go").first) for path in written(**texts)
        )
    assert (plain.cluster.client_links.proxy, bool(cut.cluster.client_links.proxy)) == (None, True)
    assert not cut.schedule.drill.rows[0].why_not


def test_rows_with_one_name_and_other_steps_are_not_judged():
    a, b = (drill(*[repeat(row(digest=digest))] * 8) for digest in ("", "edited"))
    comparison = comparison_of(a, b, ("a", "b"))
    assert comparison.code == ExitCode.UNKNOWN
    assert comparison.rows[0].columns["down"].judgement == "unknown"
    assert any("steps of store-dies differ" in note for note in comparison.notes)


@pytest.mark.long
def test_files_are_rows_that_stay_readable_without_them(tmp_path):
    paths = written(
        both='title = "<b>Two</b> die"\nfaults = [{ kind = "kill", on = ["kv1", "kv2"], for = "6s" }]',
        late="""faults = [
          { name = "first", kind = "delay", on = "kv1", for = "1s" },
          { after = "first", wait_for = { state = "leaders-left", on = "stores", limit = "2s" }, kind = "kill", on = "kv2", for = "1s" },
        ]""",  # noqa: E501 (TOML has no shorter way)
        instant='faults = [{ kind = "leader-transfer", key = 0 }]',
    )
    words = [word for path in paths for word in ("--scenario", str(path))]
    options = ("--nodes", "3", "--payments", "2", "--seed", "1", "--failure-time", "10s")
    done = quorumquake("drill", *words, *options, "--limit", "both: down < 60s", cwd=tmp_path)
    assert done.returncode == ExitCode.UNKNOWN, done.stderr
    assert "forced by the faults" in " ".join(done.stdout.split())
    for path in paths:
        path.unlink()
    assert quorumquake("check", "runs/drill/latest", cwd=tmp_path).returncode == ExitCode.UNKNOWN
    result = read_drill(Path("runs/drill/latest"))
    both, late, instant = result.repeats[0].table.rows
    assert (both.down.state, both.nodes, result.limits[0].verdict) == ("forced", ["kv1", "kv2"], "holds")
    assert (late.state, instant.state) == ("unknown", "measured")
    assert "never began" in late.why
    assert "2 s" in late.why
    page = Path(result.page).read_text()
    assert "&lt;b&gt;Two" in page
    assert "<b>Two" not in page
    assert json.loads(Path(result.folder, "drill.json").read_text())["rows"][0]["title"] == "<b>Two</b> die"
