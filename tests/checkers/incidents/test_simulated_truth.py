"""The numbers of incidents are those of the simulated servers, which the diagnosis never sees."""

import dataclasses
import re
from collections import Counter
from pathlib import Path

import pytest
from msgspec import UNSET
from msgspec.structs import replace

from quorumquake.checkers.incidents import diagnosis
from quorumquake.cluster.sim import wire
from quorumquake.cluster.sim.bugs.catalogue import BUGS
from quorumquake.cluster.sim.cluster import SimCluster
from quorumquake.cluster.sim.mvcc import Mvcc
from quorumquake.cluster.sim.peer import Peer
from quorumquake.cluster.sim.region_machine import RegionMachine
from quorumquake.harness.run.live import simulate_run
from quorumquake.harness.run.plan import make_spec, plan_run
from quorumquake.harness.run.scenario import read_scenario
from quorumquake.harness.run.stored import check_of, judge
from quorumquake.harness.shrink.simulated import simulate_and_judge
from quorumquake.reports.words.verdicts import headline

TESTS = Path(__file__).parents[2]


def scenario(bug):
    return read_scenario(TESTS / "scenarios" / f"{bug}.toml", {}).spec


def copy_of(data):
    """A server that is stopped forgets what it has not flushed."""
    copy = Mvcc()
    copy.restore(data.snapshot())
    return copy


class Run:
    """A simulated run, with the data that the leaders have at its end and all batch gets that they answered."""

    def __init__(self, spec, monkeypatch):
        self.answers, self.data = [], {}
        plan, stop, read = plan_run(spec), SimCluster.stop, Peer._read
        self.keys = plan.workload.keys()

        async def keep_data(cluster):
            for server in cluster._tikv:
                for region in server.regions():
                    own = [key for key in self.keys if region.contains(key) and server.leads(region.id)]
                    self.data |= dict.fromkeys(own, copy_of(server.peer(region.id).machine.data))
            await stop(cluster)

        def keep_answer(peer, request, reply, confirmed):
            def note(answer):
                if isinstance(request.command, wire.BatchGet) and isinstance(answer, wire.PairsResult):
                    self.answers.append((peer._server.name, request.command, dict(answer.pairs)))
                reply(answer)

            read(peer, request, note, confirmed)

        monkeypatch.setattr(SimCluster, "stop", keep_data)
        monkeypatch.setattr(Peer, "_read", keep_answer)
        monkeypatch.setattr(RegionMachine, "collect_garbage", lambda *_: None)
        self.history = simulate_run(plan)
        self.spec, self.judged = spec, judge(self.history, spec)
        self.results = check_of(spec).diagnose(self.judged, self.history)

    def transfers(self, outcome):
        return [op for op in self.history.ops() if (op.f, op.type) == ("transfer", outcome) and "write" in op.value]

    def stored(self, transfer):
        """The accounts in which the servers have a commit record of this transfer."""
        return {
            account
            for account, *_ in transfer.value["write"]
            for record in self.data[self.keys[account]].write.get(self.keys[account], ())
            if record.start_ts == transfer.ext["start_ts"] and record.kind in ("put", "delete")
        }

    def invocations(self, ops):
        return sorted(int(self.history.pair[op.index]) for op in ops)


@pytest.mark.long
def test_lost_transfers_are_those_that_the_servers_lack(monkeypatch):
    run = Run(make_spec("bank", bug="unsynced-log", seed=3), monkeypatch)
    lacking = {op.index: {row[0] for row in op.value["write"]} - run.stored(op) for op in run.transfers("ok")}
    # If the servers forget both the opening and the closing of a temporary account, no client can see it.
    lasting = set(range(run.spec.workload_options["accounts"]))
    lost = [op for op in run.transfers("ok") if lacking[op.index] & lasting]
    off = Counter()
    for op in lost:
        for side, sign in (("from", 1), ("to", -1)):
            off[op.value[side]] += sign * op.value["amount"] * (op.value[side] in lacking[op.index] & lasting)
    (incident,) = run.results.incidents
    assert (incident.kind, incident.count, sorted(incident.ops)) == ("lost-writes", len(lost), run.invocations(lost))
    assert f": {len(lost)} acknowledged transfers between" in headline(run.results)
    money = " ".join(incident.details)
    assert f"add up to {sum(op.value['amount'] for op in lost)};" in money
    assert re.findall(r"account (\d+) has (\d+) too (\w+)", money) == [
        (str(account), str(abs(amount)), "much" if amount > 0 else "little")
        for account, amount in sorted(off.items())
        if amount
    ]
    assert "killed at" in incident.coincides[0]
    assert "killed" not in incident.sentence
    assert replace(run.results, incidents=[], lost=UNSET) == run.judged


def test_stale_reads_are_those_that_the_deposed_leader_answered(monkeypatch):
    spec = scenario("wall-clock-lease")
    *others, read = spec.operations
    again = [
        replace(read, start=read.start + n * 40_000_000, value={"id": 4000 + n, "via": "batch_get"}) for n in range(5)
    ]
    run = Run(dataclasses.replace(spec, operations=(*others, *again)), monkeypatch)
    wrong = [
        (store, get.ts)
        for store, get, pairs in run.answers
        if any(pairs.get(key) != run.data[key].value(key, get.ts) for key in get.keys)
    ]
    (store,) = {store for store, _ in wrong}
    incident = run.results.incidents[0]
    assert (incident.kind, incident.count) == ("stale-reads", len(wrong))
    assert len(wrong) > 1
    assert f"{store} took part in each, while it was cut off" in headline(run.results)
    named = next(incident.named for incident in run.results.incidents if incident.named)
    assert (named.stores, named.are_suspects, store in named.sentence_without) == ([store], True, False)


@pytest.mark.long
def test_partial_commits_are_those_that_lack_a_commit_record(monkeypatch):
    run = Run(make_spec("bank", bug="drop-secondary", seed=1, time_limit=8, nemesis="none"), monkeypatch)
    partial = run.invocations(op for op in run.transfers("ok") if len(run.stored(op)) == 1)
    incident = run.results.incidents[0]
    assert (incident.kind, sorted(incident.ops)) == ("partial-commit", partial)

    monkeypatch.setattr(diagnosis, "MOST_WEIGHT", 3_000)
    in_part = check_of(run.spec).diagnose(run.judged, run.history).incidents[0]
    assert in_part.sentence.startswith(f"At least {in_part.count} acknowledged")
    assert set() < set(in_part.ops) < set(partial)


@pytest.mark.long
def test_failed_transfers_that_show_are_those_with_a_commit_record(monkeypatch):
    options = BUGS["conflict-with-itself"].options
    run = Run(make_spec("bank", bug="conflict-with-itself", seed=1, time_limit=12, **options), monkeypatch)
    shown = run.invocations(op for op in run.transfers("fail") if run.stored(op))
    incident = run.results.incidents[0]
    assert (incident.kind, sorted(incident.ops)) == ("failed-write-shows", shown)


@pytest.mark.parametrize(
    ("bug", "kind"),
    [
        ("skip-write-conflict", "lost-update"),
        ("commit-reported-failed", "failed-write-shows"),
        ("safe-ts-before-data", "stale-reads"),
        ("tso-without-sync", "timestamps-out-of-order"),
        pytest.param("async-locks-stay", "no-recovery", marks=pytest.mark.long),
    ],
)
def test_the_shortest_run_of_a_bug_has_its_kind(bug, kind):
    spec = scenario(bug)
    assert check_of(spec).diagnose(*simulate_and_judge(spec)).incidents[0].kind == kind
