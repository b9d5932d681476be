"""A run with epochs under faults, and what the commands make of its folder."""

import json
import shutil

import msgspec
import pytest

from quorumquake.checkers.run.planned_starts import Pace
from quorumquake.checkers.run.stats import outages
from quorumquake.harness.check.files import judge_file
from quorumquake.harness.check.pace import timing_in
from quorumquake.harness.check.parts import history_of
from quorumquake.harness.check.stored_run import read_spec
from quorumquake.harness.config import epoch_sizes
from quorumquake.harness.core.errors import UsageError
from quorumquake.harness.core.generators import each as from_function
from quorumquake.harness.epochs.feature import Epochs
from quorumquake.harness.history.epoch_folder import epochs_of
from quorumquake.harness.history.faults import faults_of, in_force
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import check_of, judge_run
from quorumquake.reports.statistics.measures import measure
from quorumquake.reports.statistics.overview import overview
from tests.harness.epochs.runs import Run
from tests.support.forked import quorumquake

pytestmark = [pytest.mark.long, pytest.mark.xdist_group("epochs")]


@pytest.fixture(scope="module")
def run(tmp_path_factory):
    options = {"nemesis": "clock,kill,pause", "time_limit": 25, "rate": 40, "epoch_size": 40, "seed": 3}
    run = Run(tmp_path_factory.mktemp("runs"), "append", **options)
    run.folder.write_json(run.folder.results, run.results)
    return run


@pytest.fixture
def copy(run, tmp_path):
    return RunFolder(shutil.copytree(run.folder.path, tmp_path / "copy"))


def test_it_is_valid_and_so_are_all_epochs_as_one_history(run):
    assert run.verdicts() == {}
    assert run.results.warnings == []
    assert json.loads(run.folder.spec.read_text())["schema_version"] == 2
    assert not list(run.folder.path.rglob("history.jsonl"))  # all are compressed
    whole, history = judge_file(run.folder.path, models=["strong-snapshot-isolation"])
    assert whole.valid is True
    assert history.sha256() == run.results.history_sha256
    with pytest.raises(UsageError, match="reads without their writes"):
        judge_file(run.folder.epochs / "common.jsonl")


def test_the_load_and_the_faults_go_on_across_borders(run):
    faults, crossed = faults_of(History.load(run.folder.path)), 0
    epochs = [History.load(epoch.path) for epoch in epochs_of(run.folder)]
    assert len(epochs) > 5
    for history in epochs[:-1]:
        load = [op for op in history.ops() if op.type == "invoke" and not op.is_final]
        assert len(load) == 40
        expected = [(fault.kind, fault.start_ns) for fault in in_force(faults, load[0].time, load[0].time)]
        assert expected == [
            (fault.kind, fault.start_ns) for fault in in_force(faults_of(history), load[0].time, load[0].time)
        ]
        crossed += len(expected)
    assert crossed


def test_the_outline_measures_what_the_whole_history_does(run):
    entries = [op for op in run.entries() if "again" not in (op.ext or {})]
    whole, long = History.from_ops(entries), history_of(check_of(read_spec(run.folder)), run.folder)
    exact, outlined = overview(whole, 10), overview(long, 10)
    assert exact.outages
    assert outlined == msgspec.structs.replace(exact, duration_ns=outlined.duration_ns)
    assert len(outages(whole, [])) == len(exact.outages)
    (of_long, _), (of_whole, _) = (measure(outlined, timing_in(history, Pace(0))) for history in (long, whole))
    assert of_long["answered-p50"] == pytest.approx(of_whole["answered-p50"], rel=0.015)
    assert "n" not in vars(long)  # no epoch was read


@pytest.mark.figures
def test_the_commands_take_its_folder(run, tmp_path):
    converted = quorumquake("convert", run.folder.path, "all.edn", cwd=tmp_path)
    assert converted.returncode == 0, converted.stderr
    assert len(History.load(tmp_path / "all.edn")) == len(run.history) == len(run.entries())
    replayed = quorumquake("replay", run.folder.path, "--out", "again", cwd=tmp_path)
    assert replayed.returncode == 0, replayed.stderr
    assert "the same" in replayed.stderr
    page = (tmp_path / "again" / "latest" / "report.html").read_text()
    assert "two epochs" in page
    compared = quorumquake("compare", run.folder.path, "again", cwd=tmp_path)
    assert "recovery after pause" in compared.stdout, compared.stderr
    assert quorumquake("check", run.folder.epochs / "00002").returncode == 0
    assert "cannot shrink" in quorumquake("shrink", run.folder.path).stderr


@pytest.mark.parametrize(
    ("damage", "why"),
    [
        (lambda epochs: shutil.rmtree(epochs[2].path), "the histories lack"),
        (lambda epochs: shutil.rmtree(epochs[-1].path), "the histories lack"),
        (lambda epochs: epochs[1].compressed.write_bytes(b"no history"), "epoch 1 cannot be judged"),
        (lambda epochs: epochs[1].compressed.write_bytes(epochs[1].compressed.read_bytes()[:2000]), "epoch 1 were not"),
    ],
)
def test_a_damaged_folder_is_not_valid(copy, damage, why):
    damage(epochs_of(copy))
    results, _ = judge_run(copy)
    assert results.valid == "unknown"
    assert why in next(verdict.note for verdict in results.verdicts if verdict.checker == "epochs")
    with pytest.raises(UsageError):
        History.load(copy.path)


def test_a_run_below_the_first_border_has_the_same_history_and_folder(tmp_path, monkeypatch):
    short = Run(tmp_path, epoch_size=None, time_limit=2)
    monkeypatch.setattr(epoch_sizes, "LONG_RUN", 100)
    long = Run(tmp_path, epoch_size=None, time_limit=2)
    assert not short.folder.is_long
    assert json.loads(short.folder.spec.read_text())["schema_version"] == 1
    entries = long.entries()
    border = next(op.index for op in entries if op.f == "set-up")
    assert 100 <= sum(op.type == "invoke" for op in entries[:border]) <= 110
    assert entries[:border] == list(short.history.ops())[:border]
    assert long.results.valid is True
    with pytest.raises(UsageError, match="several epochs of a bank"):
        judge_file(long.folder.path)


def test_epochs_are_refused_where_there_are_none():
    with pytest.raises(UsageError, match="--epoch-size does not work here"):
        plan_run(make_spec("set", epoch_size=100))


def test_only_clients_read_commits_back(tmp_path, monkeypatch):
    """A nemesis with several threads must get none of these operations."""
    threads = set()
    monkeypatch.setattr(Epochs, "readback", lambda *_: from_function(lambda ctx: threads.update(ctx.processes)))
    Run(tmp_path, nemesis="clock,pd", time_limit=10, rate=10)
    assert threads == set(range(10))
