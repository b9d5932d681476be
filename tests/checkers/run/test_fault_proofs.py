"""Which unverified faults make a run on real servers unknown, and what the verdict says of the others."""

import dataclasses

import msgspec
import pytest

from quorumquake.checkers.run.coverage import Coverage, Shown
from quorumquake.harness.config.options import RunSpec
from quorumquake.harness.history.faults import ERROR_IN_FORCE, InjectedFault
from quorumquake.harness.records.results import Results
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import check_of
from quorumquake.nemesis.registry import NEMESES
from quorumquake.reports.statistics.overview import overview
from quorumquake.reports.words.verdicts import summary

PLANNED = ("partition", "kill", "pause", "network", "requests")
REAL = {"cluster": "pd://127.0.0.1:1", "client": "client-go", "seed": 1}


def faults(text):
    """Read ``kill network?``: a question mark makes a fault unverified."""
    return [
        InjectedFault(word.rstrip("?"), 0, 1, not word.startswith("requests"), True, ["kv1"], {}, {}, "?" not in word)
        for word in text.split()
    ]


def judged(injected, named, planned=PLANNED):
    kinds = {name: NEMESES[name].kinds for name in planned}
    return Coverage(0, faults=kinds, named=named).judge(Shown(), injected)


@pytest.mark.parametrize(
    ("text", "named", "reason"),
    [
        ("partition kill pause network network? requests", ["all"], ""),
        ("partition kill pause network? requests?", ["all"], ""),
        ("partition kill pause", ["all"], ""),
        ("partition kill pause network? network? network?", ["all"], ""),
        ("partition kill pause network" + " requests?" * 9, ["all"], ""),
        ("partition kill pause network? network? network? network?", ["all"], "most faults are unverified (4 of 7)"),
        ("partition kill pause" + " network?" * 4 + " requests" * 9, ["all"], "most faults are unverified (4 of 7)"),
        ("partition kill pause? network requests", ["all"], "no verified fault of pause (1 tried)"),
        ("kill pause network requests", ["all"], "no verified fault of partition (0 tried)"),
        ("partition kill pause network? requests", ["all", "network"], "no verified fault of network (1 tried)"),
        ("partition kill pause network requests?", PLANNED, "no verified fault of requests (1 tried)"),
        ("partition partition? kill pause network requests", PLANNED, ""),
        ("partition partition? kill pause network requests", None, "nothing proves that the fault partition was"),
    ],
)
def test_the_rule(text, named, reason):
    verdict = judged(faults(text), named)
    assert verdict.valid == ("unknown" if reason else True), verdict.note
    assert reason in verdict.note


def test_all_needs_only_the_core_faults_that_were_planned_but_some_fault():
    assert judged(faults("network"), ["all"], planned=("network", "requests")).valid is True
    assert judged(faults("requests?"), ["all"], planned=("network", "requests")).valid == "unknown"


def test_a_fault_that_broke_down_makes_the_run_unknown():
    injected = faults("partition partition? kill pause network requests")
    injected[1].removal = {ERROR_IN_FORCE: "its lease ended on kv1"}
    verdict = judged(injected, ["all"])
    assert (verdict.valid, "its lease ended on kv1" in verdict.note) == ("unknown", True)


def test_the_summary_names_what_was_never_verified(bank):
    verdict = judged(faults("partition partition? kill pause network? requests"), ["all"])
    assert verdict.note.endswith(": 1 of 2 of partition, 1 of 1 of network")
    results = Results(valid=True, verdicts=[verdict])
    assert "No fault of network was verified" in summary(results, overview(bank.read(0, 1, []).history(), 1))


def test_only_new_runs_on_real_clusters_record_the_names():
    assert make_spec("bank", nemesis="kill").named is None
    spec = make_spec("bank", nemesis="all,requests", **REAL)
    assert spec.named == ("all", "requests")
    assert "--nemesis all,requests " in spec.command_line()

    older = RunSpec.of({key: value for key, value in msgspec.to_builtins(spec).items() if key != "named"})
    older = dataclasses.replace(older, nemesis=("client-kill",))
    injected = faults("client-kill client-kill client-kill?")
    assert check_of(older).coverage({"main": 0}).judge(Shown(), injected).valid == "unknown"
    assert plan_run(older).spec.named == ("client-kill",)  # its replay is a new run
