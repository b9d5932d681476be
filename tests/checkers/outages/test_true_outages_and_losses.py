"""Holds each published outage and loss of drawn scenarios against what the simulator knows. Times are in seconds.

``QUORUMQUAKE_TRUTH=500`` draws so many scenarios in all.
"""

import json
import os
import random
import re
from copy import replace
from itertools import pairwise

import pytest

from quorumquake.harness.campaigns.trial import RunTrial
from quorumquake.harness.core.errors import ExitCode
from quorumquake.harness.core.op import FAIL, INVOKE, OK
from quorumquake.harness.core.time import SECOND
from quorumquake.harness.drill.plan import PlannedDrill
from quorumquake.harness.gate.limits import GateLimit, limited
from quorumquake.harness.history.faults import faults_of
from quorumquake.harness.records.costs import costs_of
from quorumquake.harness.records.drill.table import table_of
from quorumquake.harness.records.orders import End
from quorumquake.harness.run.plan import plan_run
from quorumquake.harness.run.run import run
from quorumquake.harness.run.scenario import read_scenario
from tests.support.lab import inject, run_lab
from tests.support.properties import SEEDS
from tests.support.truth.commits import STEP_S, watching_commits

pytestmark = pytest.mark.long

SCENARIOS = int(os.environ.get("QUORUMQUAKE_TRUTH", 11 * SEEDS))
STORES = ("kv1", "kv2", "kv3", "kv4", "kv5")
QUICK_ELECTIONS = ["tikv.raftstore.raft-base-tick-interval=300ms", "tikv.raftstore.raft-store-max-leader-lease=2s"]
SMALL_BANK = {"accounts": 40, "regions": 4}
# A client notices that a region is back only after its request has timed out (2 s) and it has backed off (2 s). Then
# it may have to wait for the lock of a transaction that the fault has cut short (3 s).
RETURN_S = 7
ON_THE_WAY_S = 0.3  # a write that began so long before a fault can meet it
SHORTEST_S = 1 + 2 * STEP_S  # a shorter time need not count as an outage


def seeds(share, first=0):
    """Return the seeds of this share of all scenarios."""
    return range(first, first + max(round(share * SCENARIOS), 1))


def draw_faults(draw, *, moves=True):
    """Draw splits, merges and transfers of leaders, and among them one or two faults that stop servers."""
    faults = []
    for number in range(draw.randint(1, 2) if moves else 0):  # the two halves then have different leaders
        key, at = draw.choice([it for it in range(16) if it % 4]), 0.2 + 0.8 * number
        faults += [{"at": at, "kind": "split", "key": key}, {"at": at + 0.4, "kind": "leader-transfer", "key": key}]
    for _ in range(draw.randint(0, 2) if moves else 0):
        kind = draw.choice(("merge", "split", "leader-transfer"))
        faults.append({"at": draw.uniform(2, 9), "kind": kind, "key": draw.choice([it for it in range(16) if it % 4])})
    for target in draw.sample((*STORES, *STORES[:3], "pd-leader"), draw.randint(1, 2)):
        if all(target != fault.get("on") for fault in faults):
            kind = draw.choice(("kill", "pause", "partition"))
            faults.append({"at": draw.uniform(2, 5), "kind": kind, "on": target, "for": draw.uniform(2, 7)})
    return sorted(faults, key=lambda fault: fault["at"])


def written(folder, faults, **options):
    """Write a scenario, and return its path."""

    def toml(value, key=""):
        if isinstance(value, dict):
            return f"{{ {', '.join(f'{key} = {toml(each, key)}' for key, each in value.items())} }}"
        if isinstance(value, list):
            return f"[{', '.join(map(toml, value))}]"
        return json.dumps(f"{round(value * 1000)}ms" if key in ("at", "for") else value)

    lines = {"scenario": 1, **options, "faults": faults}
    (path := folder / "drawn.toml").write_text(
        "".join(f"{key.replace('_', '-')} = {toml(it)}\n" for key, it in lines.items())
    )
    print(path.read_text())  # noqa: T201 (pytest shows it after a failure)
    return path


def trial(folder, faults, **options):
    """Run a scenario as a gate does. Return the truth, the run, and the gate's outcome."""
    finished = []

    class Unreported(RunTrial):
        def run(self, plan):
            finished.append(run(replace(plan, needs_report=lambda *_: False)))
            return finished[0]

    spec = read_scenario(written(folder, faults, set=QUICK_ELECTIONS, **options), {}).spec
    with watching_commits() as truth:
        outcome = Unreported(replace(spec, out=str(folder))).carry_out()
    return truth, finished[0], outcome


def longest(spans):
    return max((end - begin for begin, end in spans), default=0)


def writes_of(truth, history):
    """Return for each key the start and the end of the writes that no conflict or refusal has answered."""
    found = {}
    for op in history.ops():
        if op.type == INVOKE and op.process != "nemesis" and (end := int(history.pair[op.index])) >= 0:
            last = history.op(end)
            if last.type != FAIL or last.error_word in ("timeout", "unavailable"):
                for key in truth.keys_of(op):
                    found.setdefault(key, []).append((op.time / SECOND, last.time / SECOND))
    return found


def must_be_seen(truth, key, writes):
    """Return the longest true outage of a key that three writes have met, from the first until the last gave up."""
    found = []
    for begin, end in truth.down([key]):
        if len(met := [write for write in writes if begin <= write[0] < end - STEP_S - ON_THE_WAY_S]) >= 3:
            found.append((met[0][0], min(end - STEP_S, max(ended for _, ended in met))))
    return longest(span for span in found if span[1] - span[0] > SHORTEST_S)


def without_service(truth, keys, history):
    """Return the longest time in which no key could commit, and no read got by with a lease or an old timestamp."""
    reads = [op.time / SECOND for op in history.ops() if op.type == OK and not truth.keys_of(op)]
    spans = [(begin + ON_THE_WAY_S, end - STEP_S) for begin, end in truth.down(keys, all)]
    return max(longest(it for a, b in spans for it in pairwise([a, *(at for at in reads if a < at < b), b])), 0)


def assert_limit_decides(outcome, measure, least, most):
    """A gate breaks each limit that the truth breaks, and no limit that the clients must have kept."""
    outcome = type(outcome)(ExitCode.VALID, "", "", "", measures=outcome.measures)
    for bound, code in ((least, ExitCode.ANOMALY), (most, ExitCode.VALID)):
        if bound:
            assert limited(outcome, [GateLimit.read(f"{measure} < {bound:.3f}s")]).code == code, (measure, least, most)


@pytest.mark.parametrize("seed", sorted({*seeds(0.55), 10}))  # 0.7.0 misses the outage of seed 10
def test_the_outages_of_a_run_and_the_limits_of_a_gate(tmp_path, seed):
    draw = random.Random(seed)
    workload, options = draw.choice([("register", {"keys": 16}), ("register", {"keys": 16}), ("bank", {})])
    load = draw.choice([{"rate": 25, "concurrency": 60}, {"rate": 25, "concurrency": 60}, {"rate": 25}])
    options = {"workload": workload, "workload_opt": options | {"read_share": 10}, "time_limit": "10s", "seed": seed}
    faults = [it | {"for": min(it["for"], 9.998 - it["at"])} if "for" in it else it for it in draw_faults(draw)]
    truth, finished, outcome = trial(tmp_path, faults, **options, **load)
    assert finished.results.valid is not False
    writes, stats = writes_of(truth, finished.history), finished.results.details_of("stats")
    possible = [(begin - ON_THE_WAY_S, end + RETURN_S) for begin, end in truth.down(writes, gap_s=RETURN_S)]
    least = max(must_be_seen(truth, key, writes[key]) for key in writes)
    assert outcome.measures["write-outage"] >= least
    if outage := stats["write_outage"]:
        begin, end = outage["begin_ns"] / SECOND, outage["end_ns"] / SECOND
        assert any(first <= begin and end <= last for first, last in possible)
    assert_limit_decides(outcome, "write-outage", least, longest(possible) + STEP_S)

    least = without_service(truth, writes, finished.history)
    most = longest(possible) + 1  # at this rate, something succeeds in each second
    assert least <= (stats["longest_outage"]["end_ns"] - stats["longest_outage"]["begin_ns"]) / SECOND <= most
    assert_limit_decides(outcome, "unavailable", least, most)


LOSING = {  # the faults that make each bug lose writes
    "minority-leader": lambda at, draw: {"at": at, "kind": "partition", "on": draw.choice(STORES[:4]), "for": 7},
    "unsynced-log": lambda at, _: {"at": at, "kind": "kill", "on": "stores", "for": 0.5},
    "drop-secondary": lambda at, _: {"at": at, "kind": "leader-transfer", "key": 1},
}


@pytest.mark.parametrize("seed", seeds(0.33))
def test_the_loss_in_a_headline(tmp_path, seed):
    draw = random.Random(seed)
    workload, bug = ("bank", "set", "append", "counter")[seed % 4], draw.choice(sorted(LOSING))
    faults = [LOSING[bug](at, draw) for at in ((1,) if bug == "drop-secondary" else (1, 12))]
    load = {"rate": 10, "concurrency": 20, "time_limit": "20s", "workload_opt": {"read_share": 10}}
    load = load if workload != "append" else load | {"workload_opt": {}}
    truth, finished, outcome = trial(tmp_path, faults, workload=workload, bug=bug, seed=seed, **load)
    lacking = [keys for op in finished.history.ops() if (keys := truth.lacking(op))]
    # If the servers forget both the opening and the closing of a temporary account, no client can see it.
    lasting = set(truth.workload.keys()[: truth.workload.options["accounts"]]) if workload == "bank" else None
    least = sum(lasting is None or not lasting.isdisjoint(keys) for keys in lacking)
    said = re.search(r"(at least )?(\d+) (?:acknowledged )?\w+ [^;:]*?(?:is|are) lost", outcome.headline)
    number = int(said[2]) if said else 0
    assert least <= number <= sum(bool(truth.lacking(op) or truth.has_raced(op)) for op in finished.history.ops()), (
        outcome.headline
    )


def assert_row(truth, row, start, end, *, has_steps):
    """The bounds of ``down`` contain the truth, but for what the clients could not see."""
    spans = [(max(a, start), b) for a, b in truth.down(truth.workload.account_keys()) if b > start and a < end]
    down = row.down
    true = sum(b - a - 2 * STEP_S for a, b in spans if b - a > SHORTEST_S)
    assert longest(spans) - 2 * STEP_S <= max(down.seconds.most, down.unseen + SHORTEST_S)
    assert true <= down.seconds.most + len(spans) * down.unseen
    possible = sum(b - a + RETURN_S + ON_THE_WAY_S for a, b in spans)
    assert down.seconds.least <= (possible if has_steps or not spans else spans[-1][1] + RETURN_S - start)


def assert_lost(truth, history, lost, rows):
    if lost is None:  # the planted bug has spoilt the audit, and no figure is published
        assert not any(row.lost for row in rows)
        return
    true = [op.value for op in history.ops() if op.f == "transfer" and truth.lacking(op)]
    assert (lost.count, lost.money) == (len(true), sum(value["amount"] for value in true))
    assert {number for row in rows for number in row.lost.ids} <= {value["id"] for value in true}


def planted(seed):
    return {"bug": "minority-leader"} if seed % 3 == 1 else {}


@pytest.mark.parametrize("seed", seeds(0.06, first=1))  # seed 1 has a loss
def test_the_row_of_a_drill(tmp_path, seed):
    draw = random.Random(seed)
    faults = draw_faults(draw, moves=False) if not planted(seed) else [LOSING["minority-leader"](0, draw)]
    if seed % 3 == 2:
        faults = [{"at": 0, "kind": "split", "key": 1}, {"at": 1, "kind": "leader-transfer", "key": 1}, *faults]
    options = {"set": QUICK_ELECTIONS, "workload_opt": SMALL_BANK, "payments": 8, "seed": seed, **planted(seed)}
    spec = PlannedDrill({"scenario": [written(tmp_path, faults, **options)]}, ()).first
    with watching_commits() as truth:
        finished = run(replace(plan_run(replace(spec, out=str(tmp_path))), needs_report=lambda *_: False))
    table, injected = table_of(finished.results), faults_of(finished.history)
    (row,) = table.rows
    assert_lost(truth, finished.history, table.lost, [row])
    if not planted(seed):
        assert_row(truth, row, injected[0].start_ns / SECOND, float("inf"), has_steps=len(injected) > 1)


@pytest.mark.parametrize("seed", seeds(0.06))
def test_the_rows_of_a_lab(tmp_path, seed):
    draw = random.Random(seed)
    faults = draw_faults(draw, moves=False) if not planted(seed) else [LOSING["minority-leader"](0, draw)]
    orders = [(20 + it["at"], inject(it["kind"], it["on"], round(it["for"]), confirmed=True)) for it in faults]
    options = {"set": QUICK_ELECTIONS, "workload_opt": SMALL_BANK, "payments": 8, "seed": seed, **planted(seed)}
    with watching_commits() as truth:
        finished = run_lab(tmp_path, [*orders, (50, End())], **options).finished
    costs = costs_of(finished.results)
    assert costs.groups
    assert_lost(truth, finished.history, costs.lost, [group.row for group in costs.groups])
    for group in costs.groups if not planted(seed) else ():
        assert_row(truth, group.row, group.start_ns / SECOND, group.end_ns / SECOND, has_steps=len(group.faults) > 1)
