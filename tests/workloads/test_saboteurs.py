"""Every workload against every saboteur. The table in saboteurs.md has the verdict of each cell.

A new workload is tested before it has a row there: it must notice every saboteur that finds something to strike.
One with a row meets three saboteurs, and all of them if ``QUORUMQUAKE_SEEDS`` is above 1.
"""

import os
from pathlib import Path
from unittest import mock

import pytest

from quorumquake.checkers.anomalies import ANOMALIES
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.tikv.pd.placement import Placed
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.history.history import History
from quorumquake.harness.run.live import record_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.stored import judge
from quorumquake.workloads import placement, replicas
from quorumquake.workloads.parts import base
from quorumquake.workloads.parts.registry import WORKLOADS
from tests.workloads import saboteurs

WITH_OWN_TESTS = ("raw", "schema", "storm", "table", "weak-reads")
SIMULATED = [name for name in WORKLOADS if name not in WITH_OWN_TESTS]
SABOTEURS = {
    "drops": saboteurs.DropsWrites,
    "loses": saboteurs.LosesLastSecond,
    "part": saboteurs.AppliesAPart,
    "denies": saboteurs.DeniesCommits,
    "old": saboteurs.AnswersFromThePast,
    "absent": saboteurs.AnswersAbsent,
    "no reads": saboteurs.FailsFinalReads,
}
SHORT = {"seed": 1, "nemesis": "none", "time_limit": 2, "rate": 50, "nodes": 3}
FINAL_NS = 5 * SECOND  # then the final phase gives up
NOTHING_TO_STRIKE = {"one key": {"part"}, "no keys": {"drops", "part", "denies", "absent"}}  # and in which columns
HARMLESS = {("http", "denies"): "retries"}  # the only cells that are valid although the saboteur has struck
NOTICED = ("invalid", "unknown")
OPTIONS = {
    "http": {
        "time_limit": 5,
        "rate": 20,
        "target": "asgi:examples.payments.app:app",
        "mapping": "examples/payments/payments.toml",
    },
    "levels": {"staleness": "200ms"},
    "payments": {"workload_options": {"accounts": 200, "regions": 4}},
    "ingest": {"workload_options": {"rows": 4}},
    "recovery": {"nemesis": "pd", "time_limit": 6, "rate": 20, "workload_options": {"max_recovery": 10}},
}


def documented():
    """Return the cells of the table, by workload and saboteur."""
    page = Path(__file__).with_name("saboteurs.md").read_text(encoding="utf-8")
    table = page[page.index("| workload | drops |") :].partition("\n\n")[0]
    (_, *columns), _, *rows = ([cell.strip(" `") for cell in line.split("|")[1:-1]] for line in table.splitlines())
    return {workload: dict(zip(columns, cells, strict=True)) for workload, *cells in rows}


async def _spread(_):
    return [Placed(1, "", (1, 1), ["zone-0", "zone-1", "zone-2"])]


def run(workload, saboteur, **options):
    """Return the results and the history of a short run whose stores the saboteur wraps."""
    connect = SimCluster.store
    orders = dict.fromkeys(placement.ORDERS, mock.AsyncMock(return_value=None))
    rules = {"PdApi": lambda _: mock.AsyncMock(), "spread_over_zones": mock.AsyncMock(), "find_replicas": _spread}
    with (
        mock.patch.object(SimCluster, "store", lambda *args: saboteurs.SabotagedStore(connect(*args), saboteur)),
        mock.patch.object(base, "FINAL_NS", FINAL_NS),
        mock.patch.object(replicas, "FINAL_NS", FINAL_NS),
        mock.patch.object(placement.Placement, "needs", ()),  # the simulated PD has no placement rules
        mock.patch.multiple(placement, ORDERS=orders, **rules),
    ):
        plan = plan_run(make_spec(workload, **SHORT | OPTIONS.get(workload, {}) | options))
        live = record_run(plan, None, saboteur)
    history = History.recorded(live.recorder)
    return judge(history, plan.spec), history


def cell_of(workload, column):
    """Run a cell, and return what the table must say of it."""
    saboteur = SABOTEURS[column]()
    results, history = run(workload, saboteur)
    notes = [verdict.note for verdict in results.verdicts if verdict.note]
    assert not [note for note in notes if "crashed:" in note or "could not carry out" in note]
    assert not [op for op in history.ops() if str(op.error_word).endswith("Error")]
    if not saboteur.strikes:
        assert results.valid is True, notes
        reason = "one key" if saboteur.written else "no keys"
        assert column in NOTHING_TO_STRIKE[reason], "the saboteur has not struck"
        return reason
    if (workload, column) in HARMLESS:
        assert results.valid is True, notes
        return HARMLESS[workload, column]
    if column == "no reads":
        assert results.valid == "unknown"
        return "unknown"
    assert results.valid is False, notes
    found = {(name, verdict.checker) for verdict in results.verdicts for name in verdict.counts}
    if workload != "levels":  # its checkers have the names of its reads
        assert all(name not in ANOMALIES or checker in ANOMALIES[name].checkers.split(", ") for name, checker in found)
    return "invalid¹" if {checker for _, checker in found} == {"snapshots"} else "invalid"


def columns_for(workload):
    """The saboteurs take turns among the workloads. Each workload meets the one that fails its final reads."""
    table = documented()
    if workload not in table or os.environ.get("QUORUMQUAKE_SEEDS", "1") != "1":  # a recipe runs this file alone
        return list(SABOTEURS)
    *noticed, last = (column for column, cell in table[workload].items() if cell.startswith(NOTICED))
    turn = list(table).index(workload)
    return [noticed[turn % len(noticed)], noticed[(turn + len(noticed) // 2) % len(noticed)], last]


@pytest.mark.long
@pytest.mark.parametrize("workload", SIMULATED)
def test_a_workload_notices_its_saboteurs(workload):
    results, _ = run(workload, saboteurs.Saboteur())
    assert results.valid is True, results.verdicts
    row = {column: cell_of(workload, column) for column in columns_for(workload)}
    print(f"| `{workload}` | {' | '.join(row.values())} |")  # noqa: T201 (for the table)
    assert row.items() <= documented().get(workload, row).items()


def test_every_saboteur_is_noticed_in_one_of_these_runs():
    table = documented()
    met = [(column, row[column]) for workload, row in table.items() for column in columns_for(workload)]
    assert {column for column, cell in met if cell.startswith(NOTICED)} == SABOTEURS.keys()


def test_the_table_has_every_workload():
    assert sorted(documented()) == sorted(SIMULATED), "the test above prints the row of a new workload if you give -s"
