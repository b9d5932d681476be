"""Each headline gives the whole loss of a run, and not that of one incident."""

import re
from pathlib import Path

import pytest

from quorumquake.checkers.incidents import diagnosis
from quorumquake.harness.check.merge import Merger
from quorumquake.harness.check.stored_run import read_results, read_spec
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import INVOKE, Op
from quorumquake.harness.core.verdict import Anomaly, Incident, Loss, Verdict
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.stored import check_of
from quorumquake.reports.words.verdicts import headline, incident_summary

GATE = """
workloads = ["bank"]
nemesis = ["partition"]
seeds = "1"
[options]
cluster = "sim"
bug = "minority-leader"
"""


@pytest.mark.long
def test_the_run_of_the_tutorial_has_lost_111_transfers_wherever_it_is_shown(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("gate.toml").write_text(GATE)
    assert invoke(["gate", "gate.toml", "--markdown", "gate.md", "--junit", "gate.xml"]) == ExitCode.ANOMALY
    folder = RunFolder(Path("runs/bank/latest"))
    assert invoke(["report", "runs"]) == ExitCode.VALID
    files = (Path("gate.md"), Path("gate.xml"), Path("runs/index.html"), folder.report)
    for text in (file.read_text() for file in files):
        assert re.findall(r"(at least )?(\d+) acknowledged transfers", " ".join(text.split()))[0] == ("", "111")
    assert "111" in folder.report.read_text().partition("<h1")[2].partition("</h1>")[0]

    check, results = check_of(read_spec(folder)), read_results(folder)
    assert sorted(incident.lost for incident in results.incidents) == [29, 39, 43]
    monkeypatch.setattr(diagnosis, "MOST_WEIGHT", 9_000)  # the incidents of a long history come from parts of it
    monkeypatch.setattr(diagnosis, "MOST_INCIDENTS", 1)
    history = History.load(folder.path, check.workload.encoder())
    in_part = check.diagnose(results, history)
    assert (in_part.lost, in_part.warnings) == (results.lost, [])
    monkeypatch.setattr(diagnosis, "MOST_WEIGHT_OF_WRITES", 0)
    assert "at least" in headline(check.diagnose(results, history))


def invalid(incident, loss):
    verdict = Verdict("bank", False, anomalies=[Anomaly("stale-read", [1], "a read was late")])
    return Results(valid=False, verdicts=[verdict], incidents=[incident], lost=loss)


def test_a_loss_comes_before_an_incident_that_has_lost_nothing():
    results = invalid(Incident("stale-reads", "9 reads were late.", count=9, proof=[0]), Loss(4, "add", True))
    assert re.findall(r"\d+", headline(results)) == ["4"]
    assert "9 reads" in incident_summary(results)


def test_the_losses_of_all_epochs_add_up():
    merger = Merger(Results())
    for epoch in range(diagnosis.MOST_INCIDENTS + 5):
        incident = Incident("lost-writes", "2 adds are lost.", count=2, lost=2, proof=[0])
        merger.add(invalid(incident, Loss(2, "add", True)), epoch)
    assert re.findall(r"\d+", headline(merger.results(is_final=True))) == ["50"]


@pytest.mark.parametrize(
    ("name", "verdict"),
    [
        ("lost-row", Verdict("rows", False, counts={"lost-row": 37})),
        ("lost", Verdict("queue", False, counts={"lost": 37})),
        (
            "lost-transfer",
            Verdict("audit", False, counts={"lost-transfer": 30, "half-transfer": 7}, details={"lost": 37}),
        ),
    ],
)
def test_a_loss_that_only_its_checker_has_counted(name, verdict):
    verdict.anomalies = [Anomaly(name, [], "one is gone")]
    results = diagnosis.with_incidents(
        Results(valid=False, verdicts=[verdict]), History.from_ops([Op(0, 0, 0, INVOKE, "add", 1)]), ""
    )
    assert re.findall(r"\d+", headline(results)) == ["37"]
