"""A transaction that shows although client-go denied its commit is an anomaly of the client, and of nothing else."""

import msgspec
import pytest

from quorumquake.harness.core.known import KnownAnomaly
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from quorumquake.harness.history.history import History
from quorumquake.harness.run.plan import make_spec
from quorumquake.harness.run.stored import judge
from quorumquake.reports.words.verdicts import headline
from quorumquake.workloads.parts.registry import make_workload

SAID = {"client_said": {"library": "client-go 1.2.3", "error": "context deadline exceeded"}}
WROTE = {"reads": [], "writer": "0.1", "written": [7]}


def judged(workload, calls, known=(), **options):
    """Judge calls that follow each other: name, outcome, value and notes. The run is too short to be valid."""
    spec = make_spec(workload, cluster="pd://127.0.0.1:1", client="client-go", seed=1, **options)
    ops = []
    for process, (f, outcome, value, notes) in enumerate(calls):
        asked = None if (workload, f) == ("set", "read") else value
        ops += [Op(0, len(ops), process, INVOKE, f, asked), Op(0, len(ops) + 1, process, outcome, f, value, ext=notes)]
    encoder = make_workload(workload, spec.workload_options, "test").encoder()
    results = judge(History.from_ops(ops, encoder), spec, known=known)
    return results, next((each for each in results.verdicts if each.checker == "client-errors"), None)


def added(notes, outcome=INFO, *, seen=True):
    read = ("read", OK, [7] if seen else [], {"reads": [[7, "0.1"]] if seen else [], "scanned": True})
    return [("add", outcome, 7, notes), read]


@pytest.mark.parametrize(("choice", "valid"), [("unknown", "unknown"), ("fail", False), ("ignore", True)])
def test_the_option_decides_on_a_denied_commit_that_shows(choice, valid):
    results, verdict = judged("set", added(WROTE | SAID), client_anomalies=choice)
    assert verdict is not None
    assert verdict.valid == valid
    assert [(each.name, each.ops) for each in results.anomalies()] == [("false-failure", [0, 2])]
    assert "client-go 1.2.3" in verdict.note
    assert "context deadline exceeded" in verdict.anomalies[0].explanation
    if valid is not False:
        alone = msgspec.structs.replace(results, valid=valid, verdicts=[verdict])
        assert headline(alone).endswith("failed commits that took effect")


@pytest.mark.parametrize(
    "calls",
    [
        added(WROTE),  # the client said that it does not know, or never returned
        added(WROTE | SAID, seen=False),
        added(WROTE | SAID | {"reads": [[7, "0.1"]]}, seen=False),  # only its own scan saw the write
    ],
)
def test_other_open_commits_are_no_finding(calls):
    assert judged("set", calls, client_anomalies="fail")[0].anomalies() == []


def test_a_commit_that_no_request_can_have_carried_out_is_still_blamed_on_the_cluster():
    results, verdict = judged("set", added(WROTE, FAIL), client_anomalies="ignore")
    assert (results.valid, verdict) == (False, None)


def test_a_denied_commit_is_found_if_the_operation_tried_again():
    calls = added({"earlier": [WROTE | SAID], "reads": [[7, "0.1"]], "writer": "0.2", "written": [7]}, OK)[:1]
    assert judged("set", calls)[0].counts() == {"false-failure": 1}


def test_a_run_without_readbacks_does_not_blame_the_client():
    results, _ = judged("set", added(WROTE, OK))
    assert headline(msgspec.structs.replace(results, valid=True, verdicts=results.verdicts[-1:])).startswith("Valid: ")
    assert results.verdicts[-1].checker == "client-anomaly"


def test_it_can_be_accepted():
    known = [KnownAnomaly("false-failure", "client-go 1.2.*", "https://example.org/2062", "2099-01-01")]
    results, verdict = judged("set", added(WROTE | SAID), known, client_anomalies="fail")
    assert verdict is not None
    assert (verdict.valid, verdict.note, len(results.accepted())) == (True, "", 1)


@pytest.mark.parametrize("shows", [True, False])
def test_the_records_of_the_bank_name_the_denied_transfer(shows):
    before = [[0, 400, 0, 0, -1], [1, 400, 0, 0, -1]]
    after = [[0, 399, 1, 5, 0], [1, 401, 1, 5, 0]]
    transfer = {"id": 5, "from": 0, "to": 1, "amount": 1, "mode": "optimistic", "read": before, "write": after}
    read = {"id": 6, "via": "batch_get", "read": after if shows else before}
    calls = [("transfer", INFO, transfer, SAID), ("read", OK, read, None)]
    results, _ = judged("bank", calls, workload_options={"accounts": 2})
    assert results.counts() == ({"false-failure": 1} if shows else {})
