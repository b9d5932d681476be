"""The longest outage of writes to one region. Times are in seconds."""

import bisect
import itertools
import re

import msgspec
import numpy as np
import pytest

from quorumquake.checkers.outages.writes import Layout
from quorumquake.checkers.run.write_outages import WRITE_OUTAGE, write_outage_details, write_outage_in, writes_by_region
from quorumquake.harness.cli import invoke
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import FAIL, INFO, INVOKE, OK, Op
from quorumquake.harness.core.rng import Stream
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.gate.limits import GateLimit, limited
from quorumquake.harness.history.history import History
from quorumquake.harness.history.run_folder import RunFolder
from quorumquake.harness.records.borders import BorderChange
from quorumquake.harness.records.results import Results
from quorumquake.reports.campaigns.trial import RunOutcome
from quorumquake.reports.statistics.measures import measure_writes
from quorumquake.workloads.parts.registry import make_workload, workload_options
from tests.checkers.drill.saboteur import sabotage

REGISTER = make_workload("register", workload_options("register", {}), "test")
LAYOUT = Layout(REGISTER.keys_to_write, REGISTER.stored_key, REGISTER.split_keys())
PROCESSES = itertools.count()


def calls(begin, end, key=1, outcome=OK, *, error=None, took=0.01, every=0.25, f="write"):
    """The keys 1 and 5 share a region."""
    found = []
    for start in np.arange(begin, end, every).tolist():
        invocation = Op(0, round(start * SECOND), next(PROCESSES), INVOKE, f, [key, 1])
        found += [invocation, invocation.replace(time=round((start + took) * SECOND), type=outcome, error=error)]
    return found


def history_of(ops):
    return History.from_ops(sorted(ops, key=lambda op: op.time))


def longest(writes):
    found = write_outage_details(writes)[WRITE_OUTAGE]
    return found and (round(found["begin_ns"] / SECOND), round(found["end_ns"] / SECOND), found["key"])


AROUND = [*calls(0, 10), *calls(30, 40), *calls(0, 40, key=2), *calls(0, 40, f="read")]
UNAVAILABLE = {"outcome": FAIL, "error": ["unavailable", "no leader"], "every": 0.1}


@pytest.mark.parametrize(
    ("ops", "outage"),
    [
        (calls(10, 30, **UNAVAILABLE), (10, 30, 1)),
        (calls(10, 11, outcome=INFO, error="timeout", took=25), (10, 30, 1)),
        (calls(10, 11, took=12), (10, 23, 1)),
        (calls(10, 10.1, took=12), None),  # one write may wait for a lock
        ([*calls(10, 30, **UNAVAILABLE), *calls(18, 18.1, key=5)], (10, 30, 1)),  # a lone success
        ([*calls(10, 30, **UNAVAILABLE), *calls(18.01, 18.06, key=5, every=0.02)], (18, 30, 1)),
        ([*calls(10, 14, **UNAVAILABLE), *calls(24, 30, **UNAVAILABLE)], (24, 30, 1)),
        ([], None),
        (calls(10, 30, outcome=FAIL, error="write-conflict", took=3), None),
        (calls(10, 30, outcome=FAIL, error="unexpected-value", f="cas"), None),
        (calls(10, 30, f="read", **UNAVAILABLE), None),
        (calls(5, 5.1, outcome=INFO, error="timeout", took=20), None),  # later writes have overtaken it
    ],
)
def test_only_writes_that_lacked_service_make_an_outage(ops, outage):
    assert longest(writes_by_region(history_of([*AROUND, *ops]), LAYOUT)) == outage


KEY_5 = REGISTER.stored_key(5, 0)
SPLIT = BorderChange(4 * SECOND, 5 * SECOND, [KEY_5], [])


@pytest.mark.long
@pytest.mark.parametrize(
    ("changes", "outage"),
    [
        ([], None),
        ([SPLIT], (10, 30, 1)),
        ([BorderChange(14 * SECOND, 15 * SECOND, [KEY_5], [])], (14, 30, 1)),
        ([SPLIT, BorderChange(19 * SECOND, 20 * SECOND, [], [KEY_5])], (10, 20, 1)),
        ([SPLIT, BorderChange(6 * SECOND, 7 * SECOND, [], [KEY_5])], None),
    ],
)
def test_a_success_ends_an_outage_only_of_keys_that_are_in_its_region_then(changes, outage):
    ops = [*AROUND, *calls(10, 30, **UNAVAILABLE), *calls(0, 40, key=5, every=0.02)]
    assert longest(writes_by_region(history_of(ops), LAYOUT, changes)) == outage


def test_few_attempts_show_the_whole_outage():
    ops = [*calls(0, 12, every=3), *calls(12, 30, **UNAVAILABLE | {"every": 3}), *calls(30, 40, every=3)]
    assert longest(writes_by_region(history_of([*ops, *calls(0, 40, key=2)]), LAYOUT)) == (12, 27, 1)


def test_writes_without_known_keys_count_for_all_regions_together():
    layout = LAYOUT._replace(keys_to_write=lambda op: [op.value[0]] if op.type == OK and op.f == "write" else [])
    ops = [*calls(0, 10), *calls(10, 20, **UNAVAILABLE), *calls(20, 30), *calls(0, 30, f="read")]
    assert longest(writes_by_region(history_of(ops), layout)) == (10, 20, None)
    assert write_outage_details(writes_by_region(history_of(calls(0, 5, f="read")), layout)) == {}


@pytest.mark.parametrize(
    ("later", "outage"), [([*calls(20, 30, **UNAVAILABLE), *calls(30, 31)], (10, 30, 1)), (calls(15, 30), (10, 15, 1))]
)
def test_epochs_prolong_and_end_each_others_outages(later, outage):
    epochs = [[*calls(0, 10), *calls(0, 30, key=2), *calls(10, 11, outcome=INFO, error="timeout", took=10)], later]
    assert longest([it for ops in epochs for it in writes_by_region(history_of(ops), LAYOUT, is_whole=False)]) == outage


@pytest.mark.parametrize(
    "name", ["bank", "register", "append", "rw-register", "set", "counter", "raw", "scans", "weak-reads", "recovery"]
)
def test_the_invocation_of_a_write_names_its_region(name):
    workload = make_workload(name, workload_options(name, {}), "test")
    layout = Layout(workload.keys_to_write, workload.stored_key, workload.split_keys())
    draw = Stream(1)
    writes = [Op(0, 0, 0, INVOKE, *workload.next_write(draw)) for _ in range(40)]
    assert all(map(layout.keys_of, writes))
    assert len({bisect.bisect(layout.split_keys, key) for op in writes for key in layout.keys_of(op)}) > 1


SCENARIO = """
scenario = 1
workload = "register"
workload-opt = { keys = 40 }
time-limit = "25s"
rate = 20
concurrency = 30
seed = 1
faults = [
  { at = "3s", for = "10s", kind = "disk-latency", on = "kv1" },
  { at = "17s", for = "3s", kind = "pause", on = "all" },
]
"""


@pytest.mark.long
@pytest.mark.parametrize("options", [[], ["--epoch-size", "150"]], ids=["short", "in epochs"])
def test_a_run_names_the_fault_under_which_reads_hid_an_outage_of_writes(tmp_path, capsys, options):
    scenario = tmp_path / "two-failures.toml"
    scenario.write_text(SCENARIO)
    with sabotage("start-disk-latency", blocks=(0, 9)):
        assert invoke(["run", "--scenario", str(scenario), "--out", str(tmp_path), *options]) == ExitCode.VALID
    folder = RunFolder(tmp_path / "register" / "latest")
    results = msgspec.json.decode(folder.results.read_bytes(), type=Results)
    outage = write_outage_in(results)
    of_all = results.details_of("stats")["longest_outage"]
    assert 2 * SECOND < of_all["end_ns"] - of_all["begin_ns"] < outage.length
    assert (outage.length / SECOND, outage.key % 4) == (pytest.approx(9, abs=1), 0)
    for text in (capsys.readouterr().out, folder.report.read_text()):
        assert re.search(r"longest outage (of writes )?took [89]\S* s under disk-latency of kv1", text)
    outcome = RunOutcome(ExitCode.VALID, "", "", "", measures=measure_writes(results))
    codes = [limited(outcome, [GateLimit.read(f"write-outage < {bound}")]).code for bound in ("7s", "11s")]
    assert codes == [ExitCode.ANOMALY, ExitCode.VALID]


def test_a_limit_on_writes_that_were_not_measured_is_unknown():
    outcome = RunOutcome(ExitCode.VALID, "", "", "")
    assert limited(outcome, [GateLimit.read("write-outage < 5s")]).code == ExitCode.UNKNOWN
